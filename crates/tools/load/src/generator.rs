//! One thread of a load: connections in closed loops over one poller.
//!
//! Each connection sends a batch of P commands, waits for its P replies, and sends the next batch.
//! The latency of a batch, from its first byte sent to its last reply, counts for each of its
//! commands. A loop iteration reads all replies before it sends, so the server is woken less often.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tessera_client::reason;
use tessera_platform::poll::{EventFlags, Events, Poller};

use super::follow::{Detour, Map};
use super::keys::Keys;
use super::nodes::Node;
use super::replies::ReplyCounter;
use super::requests::Batch;
use super::wire::Wire;
use super::{Common, Load, LoadError, News, Pace};

/// How long the generator waits for any reply before it gives up.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Bytes read at a time.
const READ_BUFFER: usize = 256 * 1024;

/// Longest latency that the histogram tells apart, in nanoseconds.
const LATENCY_MAX: u64 = 60_000_000_000;

/// The measurements of one thread.
#[derive(Debug)]
pub(super) struct Measurements {
    pub(super) started: Instant,
    pub(super) last_reply: Instant,
    pub(super) latencies: Histogram<u64>,
    pub(super) response_times: Histogram<u64>,
    /// As [`super::Outcome::batches`].
    pub(super) batches: Vec<u32>,
    pub(super) nulls: u64,
    pub(super) sent_again: u64,
    pub(super) own_cpu: Duration,
}

/// An empty histogram of latencies.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX, 3).expect("these are good bounds")
}

/// Makes the part of the load that is due to one thread of several: the place of both is `share`.
/// With `news` the load follows its cluster, whose map is renewed when slots have moved.
pub(super) fn run(
    load: &Load,
    common: &Common,
    share: (usize, usize),
    news: Option<Sender<News>>,
) -> Result<Measurements, LoadError> {
    let mut generator = Generator::new(load, common, share, news)?;
    generator.run()?;
    Ok(generator.measurements())
}

/// CPU time of this thread so far.
fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

pub(super) struct Connection {
    /// Its place among those of all threads.
    pub(super) number: usize,
    pub(super) node: Arc<Node>,
    pub(super) wire: Wire,
    /// The version of the map by which it was made; 0: it is not where it belongs.
    pub(super) version: u64,
    pub(super) batch: Batch,
    keys: Keys,
    pub(super) counter: ReplyCounter,
    /// It has not said all that comes before the first batch, or has no reply to it yet.
    pub(super) is_greeting: bool,
    /// Bytes of the batch, or of the greeting, that are sent.
    pub(super) sent: usize,
    /// Commands of the batch at hand; 0 when there is none.
    pub(super) in_flight: usize,
    /// The commands of the batch that must be sent again.
    pub(super) detour: Detour,
    /// Batches that have been completed.
    batches: usize,
    /// The count of replies at which the batch is completed.
    pub(super) complete_at: u64,
    started: Instant,
    /// With a fixed pace: how much later than `started` the batch at hand was sent.
    late_by: Option<Duration>,
    /// When the next batch of a paced load is due.
    due: Instant,
    /// Whether the connection waits to be writable.
    wants_write: bool,
}

impl Connection {
    /// Sends what the socket takes; whether it must take more before anything else happens.
    fn send(&mut self, greeting: &[u8]) -> Result<bool, LoadError> {
        let batch = || self.detour.bytes().unwrap_or_else(|| self.batch.first(self.in_flight));
        let bytes = if self.is_greeting { greeting } else { batch() };
        loop {
            let sent = match self.wire.send(&bytes[self.sent..]) {
                Ok(sent) => sent,
                Err(error) => return Err(failure(&self.node, self.is_greeting, &error)),
            };
            self.sent += sent;
            if sent == 0 || self.sent == bytes.len() {
                return Ok(self.wire.is_full(self.sent < bytes.len()));
            }
        }
    }

    /// Reads what has arrived. `follows`: errors are looked at when the batch is completed.
    fn receive(
        &mut self,
        buffer: &mut [u8],
        is_ending: bool,
        follows: bool,
    ) -> Result<(), LoadError> {
        let counter = &mut self.counter;
        let take = |bytes: &[u8]| Ok::<_, LoadError>(counter.feed(bytes)?);
        let is_open = match self.wire.receive(buffer, is_ending, take) {
            Err(LoadError::Io(error)) => {
                return Err(failure(&self.node, self.is_greeting, &error));
            }
            other => other?,
        };
        match self.counter.first_error() {
            Some(error) if !follows || self.is_greeting => {
                Err(LoadError::Refused(error.to_owned()))
            }
            _ if !is_open => Err(LoadError::Closed),
            _ => Ok(()),
        }
    }
}

/// The error to report for a broken connection.
fn failure(node: &Node, is_new: bool, error: &std::io::Error) -> LoadError {
    match is_new {
        true => LoadError::Unreachable(node.to_string(), reason(error)),
        false => LoadError::Closed,
    }
}

pub(super) struct Generator<'a> {
    load: &'a Load,
    pub(super) common: &'a Common,
    pub(super) map: Arc<Map>,
    pub(super) news: Option<Sender<News>>,
    pub(super) poller: Poller,
    pub(super) connections: Vec<Connection>,
    /// Connections of all threads.
    pub(super) total: usize,
    latencies: Histogram<u64>,
    response_times: Histogram<u64>,
    batches: Vec<u32>,
    nulls: u64,
    /// Commands that were sent to another node, since the first did not take them.
    pub(super) sent_again: u64,
    started: Instant,
    last_reply: Instant,
    pub(super) deadline: Option<Instant>,
    cpu_before: Duration,
    /// Connections that have not greeted yet.
    pub(super) greeting: usize,
    /// Whether all have greeted once.
    pub(super) is_started: bool,
    /// Connections with a batch in flight.
    busy: usize,
    /// The time between two batches of a connection, if the load is paced.
    interval: Option<Duration>,
    /// Connections whose batch was completed in this loop iteration.
    replied: VecDeque<usize>,
    /// Connections whose next batch is not due yet.
    resting: BinaryHeap<Reverse<(Instant, usize)>>,
    /// Commands and their latencies, which `common` does not know of yet.
    unreported: (u64, u64),
}

impl<'a> Generator<'a> {
    fn new(
        load: &'a Load,
        common: &'a Common,
        (thread, threads): (usize, usize),
        news: Option<Sender<News>>,
    ) -> Result<Generator<'a>, LoadError> {
        let now = Instant::now();
        let map = common.map();
        let per_node = load.connections.div_ceil(map.nodes.len().max(1)).max(1);
        let mut generator = Generator {
            load,
            common,
            news,
            poller: Poller::new().map_err(std::io::Error::from)?,
            connections: Vec::new(),
            total: per_node * map.nodes.len(),
            latencies: histogram(),
            response_times: histogram(),
            batches: Vec::new(),
            nulls: 0,
            sent_again: 0,
            started: now,
            last_reply: now,
            deadline: None,
            cpu_before: thread_cpu_time(),
            greeting: 0,
            is_started: false,
            busy: 0,
            interval: None,
            replied: VecDeque::new(),
            resting: BinaryHeap::new(),
            unreported: (0, 0),
            map: Arc::clone(&map),
        };
        let all = map.nodes.iter().flat_map(|node| (0..per_node).map(move |at| (node, at)));
        for (number, (node, at)) in all.enumerate().skip(thread).step_by(threads) {
            generator.greeting += 1;
            let wire = generator.open(node, generator.connections.len())?;
            let seed = load.seed ^ (u64::from(node.address.port()) << 32) ^ (at as u64 + 1);
            let keys = Keys::new(load.order, seed, &common.turns);
            let seed = load.seed.wrapping_add(number as u64) << 20;
            generator.connections.push(Connection {
                number,
                node: Arc::clone(node),
                wire,
                version: map.version,
                batch: Batch::new(&common.recipe, node.slots.as_ref(), seed),
                keys: keys.share(at as u64, per_node as u64),
                counter: ReplyCounter::default(),
                is_greeting: true,
                sent: 0,
                in_flight: 0,
                detour: Detour::default(),
                batches: 0,
                complete_at: 0,
                started: now,
                late_by: None,
                due: now,
                wants_write: true,
            });
        }
        Ok(generator)
    }

    /// Begins to connect. The socket tells when it is there: by taking bytes.
    fn open(&self, node: &Node, at: usize) -> Result<Wire, LoadError> {
        let wire = Wire::open(node).map_err(|error| failure(node, true, &error))?;
        self.poller
            .add(wire.descriptor(), at as u64, wire.input_events() | EventFlags::OUT)
            .map_err(std::io::Error::from)?;
        Ok(wire)
    }

    fn run(&mut self) -> Result<(), LoadError> {
        let mut buffer = vec![0; READ_BUFFER];
        let mut events = Events::with_capacity(self.connections.len());
        // Without commands the connections are all that is wanted.
        let is_idle = self.load.templates.is_empty();
        while self.greeting + self.busy + self.resting.len() > 0 || is_idle {
            if self.common.is_over.load(Relaxed) {
                break;
            }
            self.look_at_map();
            match self.poller.wait(&mut events, self.until_due()) {
                Ok(()) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(std::io::Error::from(error).into()),
            }
            let is_waiting = events.iter().len() == 0 && self.busy + self.greeting > 0;
            if is_waiting && self.last_reply.elapsed() > SILENCE_MAX {
                return Err(LoadError::Silent(SILENCE_MAX));
            }
            for event in events.iter() {
                self.ready(event.token as usize, event.flags, &mut buffer)?;
            }
            while let Some(at) = self.replied.pop_front() {
                self.go_on(at, Instant::now())?;
            }
            self.wake()?;
            self.report();
        }
        Ok(())
    }

    /// Starts the batches that are due by now.
    fn wake(&mut self) -> Result<(), LoadError> {
        while let Some(&Reverse((due, at))) = self.resting.peek() {
            let now = Instant::now();
            if due > now {
                break;
            }
            self.resting.pop();
            self.go_on(at, now)?;
        }
        Ok(())
    }

    /// Lets the others know how far this thread is.
    fn report(&mut self) {
        let (commands, latency) = std::mem::take(&mut self.unreported);
        if commands > 0 {
            self.common.commands.fetch_add(commands, Relaxed);
            self.common.latency.fetch_add(latency, Relaxed);
        }
    }

    /// How long to wait for replies at most.
    fn until_due(&self) -> Duration {
        // Often enough to see that the load is over.
        let longest = Duration::from_millis(100);
        let due = self.resting.peek().map(|Reverse((due, _))| *due);
        let wait = due.map_or(longest, |due| due.saturating_duration_since(Instant::now()));
        wait.min(longest)
    }

    fn ready(&mut self, at: usize, flags: EventFlags, buffer: &mut [u8]) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        let is_ending = flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
        if (is_ending || flags.contains(EventFlags::IN))
            && let Err(error) = connection.receive(buffer, is_ending, self.news.is_some())
        {
            return self.broken(at, error);
        }
        if connection.wants_write || connection.wire.is_full(false) {
            self.send(at)?;
        }
        let connection = &mut self.connections[at];
        if connection.is_greeting {
            let greeting = &self.load.greeting;
            let is_done = connection.sent == greeting.bytes.len()
                && connection.counter.replies >= greeting.replies
                && !connection.wire.is_handshaking();
            return if is_done { self.greeted(at) } else { Ok(()) };
        }
        if connection.in_flight == 0 || connection.counter.replies < connection.complete_at {
            return Ok(());
        }
        if self.is_sent_on(at)? {
            return Ok(());
        }
        let now = Instant::now();
        self.replied(at, now);
        if self.load.reconnects && self.common.left.load(Relaxed) > 0 {
            return self.reconnect(at);
        }
        self.replied.push_back(at);
        Ok(())
    }

    /// A connection is ready for batches. The first ones are sent when all are.
    fn greeted(&mut self, at: usize) -> Result<(), LoadError> {
        self.connections[at].is_greeting = false;
        self.greeting -= 1;
        let now = Instant::now();
        if self.is_started {
            return if self.sends_again(at)? { Ok(()) } else { self.go_on(at, now) };
        }
        self.common.connections.fetch_add(1, Relaxed);
        if self.greeting > 0 {
            return Ok(());
        }
        self.is_started = true;
        (self.started, self.last_reply) = (now, now);
        self.deadline = self.load.duration.map(|duration| now + duration);
        self.cpu_before = thread_cpu_time();
        let count = self.connections.len();
        if let Some(Pace::Fixed(pace) | Pace::AtMost(pace)) = self.load.pace {
            let commands = (self.total * self.load.pipeline) as f64;
            let interval = Duration::from_secs_f64(commands / pace.max(1e-3));
            self.interval = Some(interval);
            for (at, connection) in self.connections.iter_mut().enumerate() {
                // They take turns.
                connection.due = now + interval.mul_f64(at as f64 / count as f64);
            }
        }
        (0..count).try_for_each(|at| self.go_on(at, now))
    }

    /// Makes a new connection for the next batch, to the node that is noted.
    pub(super) fn reconnect(&mut self, at: usize) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        self.nulls += connection.counter.nulls;
        connection.counter = ReplyCounter::default();
        (connection.is_greeting, connection.wants_write, connection.sent) = (true, true, 0);
        self.greeting += 1;
        let node = Arc::clone(&connection.node);
        match self.open(&node, at) {
            Ok(wire) => {
                self.connections[at].wire = wire;
                Ok(())
            }
            Err(error) => self.broken(at, error),
        }
    }

    /// Starts the next batch of a connection, now or when it is due; none after the deadline.
    fn go_on(&mut self, at: usize, now: Instant) -> Result<(), LoadError> {
        if self.goes_again(at)? || !self.is_home(at, now)? {
            return Ok(());
        }
        let due = self.connections[at].due;
        let Some(interval) = self.interval else {
            return match self.deadline {
                Some(deadline) if now >= deadline => Ok(()),
                _ => self.start_batch(at, now),
            };
        };
        let is_fixed = matches!(self.load.pace, Some(Pace::Fixed(_)));
        let next = if is_fixed { due } else { due.max(now) };
        if self.deadline.is_some_and(|deadline| next >= deadline) {
            return Ok(());
        }
        if due > now {
            self.rest_until(due, at);
            return Ok(());
        }
        // Only a fixed pace makes up for all that is late.
        let later = due + interval;
        self.connections[at].due = if is_fixed { later } else { later.max(now) };
        self.connections[at].late_by = is_fixed.then(|| now - due);
        self.start_batch(at, next)
    }

    /// Has a connection go on at this moment.
    pub(super) fn rest_until(&mut self, due: Instant, at: usize) {
        self.resting.push(Reverse((due, at)));
    }

    fn replied(&mut self, at: usize, now: Instant) {
        let connections = self.connections.len();
        let connection = &mut self.connections[at];
        let latency = now.saturating_duration_since(connection.started).as_nanos();
        let latency = u64::try_from(latency).unwrap_or(LATENCY_MAX).clamp(1, LATENCY_MAX);
        let commands = connection.in_flight as u64;
        self.latencies.saturating_record_n(latency, commands);
        if let Some(late_by) = connection.late_by {
            let response_time = latency.saturating_sub(late_by.as_nanos() as u64);
            self.response_times.saturating_record_n(response_time, commands);
        }
        self.unreported.0 += commands;
        self.unreported.1 += latency * commands;
        if self.load.keep {
            let place = connection.batches * connections + at;
            if place >= self.batches.len() {
                self.batches.resize(place + connections, 0);
            }
            self.batches[place] = u32::try_from(latency / 1000).unwrap_or(u32::MAX);
        }
        connection.batches += 1;
        connection.in_flight = 0;
        self.last_reply = now;
        self.busy -= 1;
    }

    fn start_batch(&mut self, at: usize, started: Instant) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        let wanted = self.common.take(self.load.pipeline);
        let filled = connection.batch.fill(&mut connection.keys, wanted);
        connection.in_flight = filled.map_err(|_| LoadError::NoKey(connection.node.to_string()))?;
        if connection.in_flight == 0 {
            return Ok(());
        }
        connection.complete_at = connection.counter.replies + connection.in_flight as u64;
        (connection.sent, connection.started) = (0, started);
        self.busy += 1;
        self.send(at)
    }

    /// Sends, and asks for writability exactly while the socket is full.
    pub(super) fn send(&mut self, at: usize) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        let wanted = match connection.send(&self.load.greeting.bytes) {
            Ok(wanted) => wanted,
            Err(error) => return self.broken(at, error),
        };
        if wanted != connection.wants_write {
            connection.wants_write = wanted;
            let mut flags = connection.wire.input_events();
            flags.set(EventFlags::OUT, wanted);
            self.poller
                .modify(connection.wire.descriptor(), at as u64, flags)
                .map_err(std::io::Error::from)?;
        }
        Ok(())
    }

    fn measurements(self) -> Measurements {
        let nulls: u64 = self.connections.iter().map(|one| one.counter.nulls).sum();
        Measurements {
            started: self.started,
            last_reply: self.last_reply,
            latencies: self.latencies,
            response_times: self.response_times,
            batches: self.batches,
            nulls: self.nulls + nulls,
            sent_again: self.sent_again,
            own_cpu: thread_cpu_time().saturating_sub(self.cpu_before),
        }
    }
}
