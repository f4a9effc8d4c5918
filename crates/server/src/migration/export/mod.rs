//! Slots on their way to another node as a whole: the source's side.
//!
//! Each migration has a thread. It sends a snapshot of the slots as commands, and then what the
//! replication log tells of them. When the target has nearly everything, writes to the slots are
//! held back for a moment. The target gets the rest, and the cluster core hands the slots over.
//!
//! [`SlotSource`] decides when messages are sent, and when writes are paused and resumed. This
//! thread carries its orders out.
//!
//! If the target cannot take writes as fast as they come, a brake holds them back for a part of the
//! time (`brake.rs`), so that a migration comes to its end.
//!
//! Not here: what the target does (`tessera_engine`), who owns a slot (`tessera_cluster`).

mod brake;
mod handshake;
mod wire;

use crate::io::Mailbox;
use crate::net::output_limit::Excess;
use crate::persistence::snapshots::Pipe;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use crate::system::uncounted::Uncounted;
use brake::Brake;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_dataset::{LoadOptions, Observer, Progress, Purpose, translate};
use tessera_engine::{
    Departure, Holder, Operation, Phase, SlotFilter, SlotHold, SlotMigration, SlotSource,
    SourceEnd, SourceEvent, SourceOrder, SourceView, may_lack,
};
use tessera_log::{Reader, encode_command};
use tessera_replication::{Payload as _, PayloadPiece};
use tessera_slot::{Millis, NodeId, Offset};
use wire::Wire;

/// The most migrations from this node at a time.
const MOST: usize = 64;
/// Bytes that wait for the system to take them, beyond which nothing more is read.
const AHEAD: usize = 1 << 20;
/// How long the thread sleeps when there is nothing to send.
const NAP: Duration = Duration::from_millis(1);
/// The time between two iterations while the snapshot flows, in milliseconds. A loop iteration
/// looks at all slots.
const ITERATE_EVERY: u64 = 10;

/// The migration is over: [`Export::end`] says how.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Over;

/// Sends the slots of a migration, on a thread of its own.
///
/// # Errors
/// If there can be none.
pub(crate) fn start(server: &Arc<Server>, job: &Arc<SlotMigration>) -> io::Result<()> {
    if server.engine.migration.slots.active(Operation::Export).len() > MOST {
        return Err(io::Error::other("too many slot migrations at a time"));
    }
    let (server, job) = (Arc::clone(server), Arc::clone(job));
    let run = move || run(&server, &job);
    std::thread::Builder::new().name("export".to_owned()).spawn(run).map(drop)
}

fn run(server: &Arc<Server>, job: &Arc<SlotMigration>) {
    let target = job.target;
    tracing::info!("Slot migration {} begins: {} to node {target}", job.name, job.ranges());
    let began = time::monotonic();
    server.engine.announce_departure(Departure::Export(job.name), &job.slots);
    if let Some(cluster) = &server.cluster {
        cluster.offer_slots(job);
    }
    let end = match handshake::agree(server, job) {
        Ok((wire, news)) => Export::new(server, job, wire, news).run(),
        Err(end) => end,
    };
    server.engine.announce_end(Departure::Export(job.name));
    server.wake_waiting();
    let took = time::monotonic().since(began);
    let (phase, why) = end.phase();
    match phase {
        Phase::Success => tracing::info!("Slot migration {} is done in {took} ms", job.name),
        _ => tracing::warn!("Slot migration {} has ended after {took} ms: {why}", job.name),
    }
    job.enter_with(phase, why, time::unix());
}

fn failed(why: impl Into<String>) -> SourceEnd {
    SourceEnd::Failed(why.into())
}

/// The connection has ended, or said something that makes no sense.
fn lost(_: &io::Error) -> SourceEnd {
    failed(DISCONNECTED)
}

const DISCONNECTED: &str = "Connection lost to target";

/// A migration under way.
struct Export<'a> {
    server: &'a Arc<Server>,
    job: &'a Arc<SlotMigration>,
    source: SlotSource,
    /// Its orders that are still to be carried out.
    orders: VecDeque<SourceOrder>,
    end: Option<SourceEnd>,
    /// `None`: the connection has ended.
    wire: Option<Wire>,
    /// The time of the last iteration, by the monotonic clock.
    turned_at: Millis,
    /// The snapshot's thread wakes this one by it.
    news: Arc<Mailbox>,
    /// The replication log from the snapshot's moment on, and what of it concerns the slots.
    log: Option<(Reader, SlotFilter)>,
    /// The part of the replication log that was read and not given to the connection yet.
    writes: Vec<u8>,
    excess: Excess,
    /// `None` once writes are held back for the cutover.
    brake: Option<Brake<'a>>,
    /// Writes are held back since then, in microseconds, and the replication log has to be sent up
    /// to here.
    hold: Option<(SlotHold, u64)>,
    drains_to: Option<Offset>,
    /// The last field, so that it is dropped after the buffers.
    uncounted: Uncounted<'a>,
}

impl<'a> Export<'a> {
    fn new(
        server: &'a Arc<Server>,
        job: &'a Arc<SlotMigration>,
        wire: Wire,
        news: Arc<Mailbox>,
    ) -> Export<'a> {
        let mut orders = Vec::new();
        let source = SlotSource::new(time::monotonic(), &mut orders);
        Export {
            server,
            job,
            source,
            orders: orders.into(),
            end: None,
            wire: Some(wire),
            turned_at: time::monotonic(),
            news,
            log: None,
            writes: Vec::new(),
            excess: Excess::default(),
            brake: Some(Brake::new(&server.engine, job)),
            hold: None,
            drains_to: None,
            uncounted: Uncounted::new(&server.engine.command_buffers),
        }
    }

    /// Sends everything, and hands the slots over.
    fn run(mut self) -> SourceEnd {
        let snapshots = &self.server.snapshots;
        let pipe = snapshots.request_slots(
            &self.server.engine,
            self.job.slots.clone(),
            Arc::clone(&self.news),
        );
        let sent = self.send_snapshot(&pipe);
        pipe.close();
        let mut went_on = sent.and_then(|()| self.handle(SourceEvent::SnapshotSent));
        while went_on.is_ok() {
            went_on = self.send_writes();
        }
        self.end.unwrap_or_else(|| failed(DISCONNECTED))
    }

    /// Tells the source what happens, and carries out what it wants.
    fn handle(&mut self, event: SourceEvent) -> Result<(), Over> {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut orders = Vec::new();
            self.source.handle(event, &self.view(), &mut orders);
            self.orders.extend(orders);
            while let Some(order) = self.orders.pop_front() {
                events.extend(self.carry_out(order));
            }
        }
        if self.end.is_some() { Err(Over) } else { Ok(()) }
    }

    /// Carries out an order. Gives what comes of it at once.
    fn carry_out(&mut self, order: SourceOrder) -> Option<SourceEvent> {
        let engine = &self.server.engine;
        match order {
            SourceOrder::Say(word) => {
                let words = ["CLUSTER", "SYNCSLOTS"].into_iter().chain(word.split(' '));
                let mut command = Vec::new();
                encode_command(&mut command, &words.map(str::as_bytes).collect::<Vec<_>>());
                self.queue(&command);
            }
            SourceOrder::Enter(phase) => {
                self.job.enter(phase, time::unix());
            }
            SourceOrder::Release => {
                return Some(SourceEvent::Release(
                    self.server.cluster.as_ref()?.release_slots(self.job),
                ));
            }
            SourceOrder::Grant => self.server.cluster.as_ref()?.grant_slots(self.job),
            SourceOrder::Hold => {
                self.brake = None;
                let hold = SlotHold::new(engine, self.job.name, &self.job.slots);
                self.hold = Some((hold, time::monotonic_us()));
                self.await_writers();
            }
            SourceOrder::Ask => {
                if let Some(cluster) = &self.server.cluster {
                    cluster.ask(self.job.target);
                }
            }
            SourceOrder::AskVoters => self.server.cluster.as_ref()?.ask_voters(),
            SourceOrder::Reclaim => {
                let cluster = self.server.cluster.as_ref()?;
                return cluster.reclaim_slots(self.job).is_ok().then(|| {
                    limited!(
                        warn,
                        "Node {} was allowed to claim slots, and has not: they stay here",
                        self.job.target
                    );
                    SourceEvent::Reclaimed
                });
            }
            SourceOrder::End(end) => self.finish(end),
        }
        None
    }

    /// Finds the end of the writes to the held slots, once no transaction pins them.
    fn await_writers(&mut self) {
        let end = self.hold.as_mut().and_then(|(hold, _)| hold.take_end());
        self.drains_to = end.or(self.drains_to);
    }

    /// Lets writes go on.
    fn finish(&mut self, end: SourceEnd) {
        self.brake = None;
        if let Some((hold, since)) = self.hold.take() {
            drop(hold);
            let paused = (time::monotonic_us() - since) as f64 / 1000.0;
            self.job.set_paused(paused.ceil() as u64);
            tracing::info!("Slot migration {}: writes waited for {paused:.1} ms", self.job.name);
        }
        self.end = Some(end);
    }

    /// The current state that the source bases its decisions on.
    fn view(&self) -> SourceView {
        let (server, config) = (self.server, self.server.engine.config());
        let cluster = server.cluster.as_ref();
        let routing = cluster.and_then(|cluster| cluster.routing());
        // Only then does it matter what the cluster core knows, which has a mutex.
        let in_doubt = cluster.filter(|_| !self.source.is_sending());
        let asking = cluster.filter(|_| self.source.is_asking_voters());
        SourceView {
            now: time::monotonic(),
            holder: routing.map_or(Holder::Here, |view| self.job.holder(&view)),
            is_committed: self.hold.as_ref().is_some_and(|(hold, _)| hold.is_committed()),
            release: in_doubt.map(|cluster| cluster.release_progress(self.job)),
            is_cancelled: self.job.is_cancelled(),
            lag: self.lag(),
            may_pause: !server.engine.migration.slots.prevents_pause.load(Relaxed),
            replied: in_doubt.and_then(|cluster| cluster.replied_at(self.job.target)),
            majority_replied: asking.and_then(|cluster| cluster.majority_replied_at()),
            silence: u64::from(config.replication.repl_timeout) * 1000,
            may_lack: may_lack(config.cluster.slot_migration_max_failover_repl_bytes),
            longest_hold: u64::from(config.cluster.manual_failover_timeout),
            node_timeout: config.cluster.node_timeout,
        }
    }

    /// After CLUSTER FORGET this node would not hear the target's claim, and writes would wait.
    fn has_forgotten_target(&self) -> bool {
        let routing = self.server.cluster.as_ref().and_then(|cluster| cluster.routing());
        routing.is_some_and(|view| view.node(self.job.target).is_none())
    }

    /// One iteration of the connection. Waits at most this long if there is nothing to do.
    fn iterate(&mut self, wait: Duration) -> Result<(), Over> {
        self.turned_at = time::monotonic();
        if self.source.is_sending() && self.has_forgotten_target() {
            self.fail("The target is no longer a node of this cluster")?;
        }
        self.handle(SourceEvent::Tick)?;
        let Some(wire) = &mut self.wire else {
            std::thread::sleep(wait.max(NAP));
            return Ok(());
        };
        let mut heard = Vec::new();
        let turned = wire.iterate(&self.news, wait).and_then(|()| {
            while let Some(word) = wire.next()? {
                heard.push(word);
            }
            Ok(())
        });
        self.job.set_sent(wire.total);
        for word in heard {
            self.job.acknowledge(time::unix());
            self.handle(SourceEvent::Heard(word))?;
        }
        match turned {
            Ok(()) => Ok(()),
            Err(_) => {
                self.wire = None;
                self.handle(SourceEvent::Failed(DISCONNECTED.to_owned()))
            }
        }
    }

    /// Sends the slots as they were at one moment, as commands.
    fn send_snapshot(&mut self, pipe: &Pipe) -> Result<(), Over> {
        // The source's first orders name the phase before the snapshot, so they must come first.
        self.handle(SourceEvent::Tick)?;
        let start = loop {
            match pipe.take_start() {
                Some(Ok(start)) => break start,
                Some(Err(())) => return self.fail("No snapshot can be taken"),
                None => self.iterate(Duration::from_millis(100))?,
            }
        };
        let reader = start.reader.expect("a stream follows the snapshot of a migration");
        self.log = Some((reader, SlotFilter::new(self.job.slots.clone())));
        self.job.enter(Phase::Snapshotting, time::unix());
        let options = LoadOptions::of(
            &self.server.engine.config(),
            tessera_engine::modules::loaders(),
            time::unix(),
        );
        let job = self.job;
        let uncounted = Uncounted::new(&self.server.engine.command_buffers);
        let shared = RefCell::new(self);
        let payload = Payload { pipe, export: &shared, chunk: Arc::default(), taken: 0 };
        let mut write = |bytes: &[u8]| shared.borrow_mut().send(bytes).map_err(stopped);
        let mut sent = Sent { job, all: job.status().keys.1, uncounted };
        let translated = translate(payload, &mut write, &options, Purpose::Migration, &mut sent);
        let export = shared.into_inner();
        match translated {
            Ok(keys) => {
                job.set_keys(keys, keys);
                Ok(())
            }
            Err(_) if export.end.is_some() => Err(Over),
            Err(error) => export.fail(&format!("The snapshot has failed: {error}")),
        }
    }

    fn fail(&mut self, why: &str) -> Result<(), Over> {
        self.handle(SourceEvent::Failed(why.to_owned()))
    }

    /// Sends bytes of the snapshot as fast as the target takes them.
    fn send(&mut self, bytes: &[u8]) -> Result<(), Over> {
        while self.unsent() > AHEAD {
            self.iterate(NAP)?;
            self.read_log()?;
        }
        self.queue(bytes);
        if let Some(wire) = &mut self.wire {
            // The next iteration finds a broken connection.
            let _ = wire.send();
        }
        if time::monotonic().since(self.turned_at) >= ITERATE_EVERY {
            self.iterate(Duration::ZERO)?;
        }
        self.read_log()
    }

    /// Gives the connection whole commands.
    fn queue(&mut self, commands: &[u8]) {
        if let Some(wire) = &mut self.wire {
            let out = wire.out();
            self.uncounted.reserve(out, commands.len());
            out.extend_from_slice(commands);
        }
    }

    /// Reads what was written meanwhile, so that of the replication log little is kept for this
    /// migration.
    fn read_log(&mut self) -> Result<(), Over> {
        match self.take_log() {
            Ok(()) => Ok(()),
            Err(why) => self.fail(&why),
        }
    }

    fn take_log(&mut self) -> Result<(), String> {
        let Some((reader, filter)) = &mut self.log else { return Ok(()) };
        let before = self.writes.len();
        while self.writes.len() - before < AHEAD {
            let bytes = reader.peek().map_err(|_| "The history was replaced")?;
            if bytes.is_empty() {
                break;
            }
            let len = bytes.len();
            self.uncounted.reserve(&mut self.writes, filter.most_output(len));
            filter.take(bytes, &mut self.writes).map_err(|why| why.to_string())?;
            reader.advance(len);
        }
        let pending = self.writes.len() as u64 + reader.lag();
        self.uncounted.set(self.writes.capacity() + self.wire.as_ref().map_or(0, Wire::room));
        self.job.set_remaining(self.lag());
        self.restrain(pending)
    }

    /// Keeps the `pending` bytes of writes within their limit. The brake does that as long as the
    /// target takes anything. After that writers go on, and the limit ends the migration.
    fn restrain(&mut self, pending: u64) -> Result<(), String> {
        let (config, now, lag) = (self.server.engine.config(), time::monotonic(), self.lag());
        let limit = config.network.client_output_buffer_limit.replica;
        let timeout = u64::from(config.cluster.manual_failover_timeout);
        let is_stalled = self.full_since().is_some_and(|since| now.since(since) > timeout);
        if let Some(brake) = &mut self.brake {
            let is_due = self.source.is_catching_up() && brake.is_due(lag);
            let room = brake::room(&limit, self.job.status().keys);
            brake.set((is_due || pending > room) && !is_stalled);
        }
        if self.excess.is_too_much(pending, &limit, now) && is_stalled {
            return Err("Connection lost to target: it lacks more writes than \
                        client-output-buffer-limit allows for replicas"
                .to_owned());
        }
        Ok(())
    }

    /// Since when the connection has taken nothing.
    fn full_since(&self) -> Option<Millis> {
        self.wire.as_ref()?.full_since
    }

    /// Bytes that the system has not taken yet.
    fn unsent(&self) -> usize {
        self.wire.as_ref().map_or(0, Wire::unsent)
    }

    /// Bytes of the replication log that the target still lacks.
    fn lag(&self) -> u64 {
        let unread = self.log.as_ref().map_or(0, |(reader, _)| reader.lag());
        unread + (self.writes.len() + self.unsent()) as u64
    }

    /// Gives the connection what was read of the replication log.
    fn pass_on(&mut self) {
        if let Some(wire) = self.wire.as_mut().filter(|wire| wire.unsent() < AHEAD) {
            let out = wire.out();
            // The writes of a whole snapshot's time are megabytes. A copy of them would take new
            // pages, which holds the core for milliseconds. So their buffer becomes the wire's.
            if self.writes.len() > out.capacity() {
                self.uncounted.reserve(&mut self.writes, out.len());
                self.writes.splice(..0, out.drain(..));
                std::mem::swap(out, &mut self.writes);
            } else {
                self.uncounted.reserve(out, self.writes.len());
                out.append(&mut self.writes);
            }
        }
    }

    /// Sends what was written since the snapshot, for as long as the target needs it.
    fn send_writes(&mut self) -> Result<(), Over> {
        if self.source.is_sending() {
            self.await_writers();
            self.read_log()?;
            if self.source.is_drained() {
                self.writes.clear();
            }
            self.pass_on();
            let is_read = |end| self.log.as_ref().is_none_or(|(from, _)| from.offset() >= end);
            if self.drains_to.is_some_and(is_read) && self.writes.is_empty() {
                self.drains_to = None;
                self.handle(SourceEvent::Drained)?;
            }
        } else {
            // Nothing is kept for a target that has everything.
            self.log = None;
        }
        // A full connection ends the wait as soon as it has room.
        let has_work = self.lag() > 0 && self.full_since().is_none();
        self.iterate(if has_work { Duration::ZERO } else { NAP })
    }
}

/// The error that ends the translation of a snapshot.
fn stopped(_: Over) -> io::Error {
    io::ErrorKind::Other.into()
}

fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

/// Where a node takes such connections.
pub(crate) fn address_of(server: &Server, node: NodeId, tls: bool) -> Option<SocketAddr> {
    let view = server.cluster.as_ref()?.routing()?;
    let node = view.node(node)?;
    Some(SocketAddr::new(node.ip?, node.client_port(tls)))
}

/// Notes how much was sent, and the memory that the translation holds.
struct Sent<'a> {
    job: &'a SlotMigration,
    all: u64,
    uncounted: Uncounted<'a>,
}

impl Observer for Sent<'_> {
    fn progress(&mut self, progress: Progress) -> ControlFlow<()> {
        self.job.set_keys(progress.keys, self.all);
        ControlFlow::Continue(())
    }

    fn note_buffers(&mut self, bytes: usize) {
        self.uncounted.set(bytes);
    }
}

/// The snapshot, as it is translated into commands. While there is nothing to read the connection
/// goes on.
struct Payload<'p, 'e, 's> {
    pipe: &'p Pipe,
    export: &'p RefCell<&'e mut Export<'s>>,
    chunk: Arc<Vec<u8>>,
    taken: usize,
}

impl Read for Payload<'_, '_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.chunk.len() {
            match self.pipe.next() {
                PayloadPiece::Chunk(chunk) => (self.chunk, self.taken) = (chunk, 0),
                PayloadPiece::End => return Ok(0),
                PayloadPiece::Failed => return Err(io::ErrorKind::UnexpectedEof.into()),
                PayloadPiece::Empty => {
                    let export = &mut *self.export.borrow_mut();
                    let waited = export.iterate(NAP);
                    waited.and_then(|()| export.read_log()).map_err(stopped)?;
                }
            }
        }
        let count = out.len().min(self.chunk.len() - self.taken);
        out[..count].copy_from_slice(&self.chunk[self.taken..][..count]);
        self.taken += count;
        Ok(count)
    }
}
