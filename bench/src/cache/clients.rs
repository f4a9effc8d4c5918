//! The clients of a cache: connections in closed loops over one poller.
//!
//! Unlike in `tessera_load`, a batch depends on the previous replies. It begins with a SET for
//! each of the connection's misses, and is filled up with the next requests of the trace.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::slice::Iter;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};
use tessera_platform::poll::{EventFlags, Events, Pollable, Poller};

use super::protocol::{Protocol, Reply};
use super::trace::Request;

/// How long a server may take to read or to reply.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes read at a time.
const READ_BUFFER: usize = 256 << 10;

/// The clients' measurements.
pub(super) struct Tally {
    pub(super) hits: u64,
    pub(super) misses: u64,
    pub(super) sets: u64,
    /// Nanoseconds from sending a batch to its last reply, once for each command.
    pub(super) latencies: Histogram<u64>,
    pub(super) elapsed: Duration,
    /// The generator's CPU time.
    pub(super) own_cpu: Duration,
}

impl Default for Tally {
    fn default() -> Tally {
        Tally {
            hits: 0,
            misses: 0,
            sets: 0,
            latencies: Histogram::new(3).expect("three digits are supported"),
            elapsed: Duration::ZERO,
            own_cpu: Duration::ZERO,
        }
    }
}

/// All connections to one server. They stay open, because their buffers are part of its memory.
pub(super) struct Clients {
    poller: Poller,
    connections: Vec<Connection>,
    pipeline: usize,
    pub(super) tally: Tally,
}

impl Clients {
    pub(super) fn connect(
        address: SocketAddr,
        protocol: Protocol,
        count: usize,
        pipeline: usize,
    ) -> Result<Clients> {
        let poller = Poller::new()?;
        let mut connections = Vec::new();
        for at in 0..count as u64 {
            let connection = Connection::open(address, protocol)?;
            poller.add(&connection.stream, at, EventFlags::IN)?;
            connections.push(connection);
        }
        Ok(Clients { poller, connections, pipeline, tally: Tally::default() })
    }

    /// Sends the requests and a SET for each miss, and waits for all replies.
    pub(super) fn run(&mut self, requests: &[Request]) -> Result<()> {
        let mut requests = requests.iter();
        let mut input = vec![0; READ_BUFFER];
        let mut output = Vec::new();
        let mut events = Events::with_capacity(self.connections.len());
        let mut idle: Vec<usize> = (0..self.connections.len()).collect();
        let mut busy = 0;
        let started = Instant::now();
        let cpu_before = clock_gettime(ClockId::ThreadCPUTime);
        loop {
            for at in idle.drain(..) {
                if self.connections[at].send(&mut requests, self.pipeline, &mut output)? {
                    busy += 1;
                }
            }
            if busy == 0 {
                break;
            }
            rustix::io::retry_on_intr(|| self.poller.wait(&mut events, TIMEOUT))?;
            ensure!(events.iter().len() > 0, "no reply for {TIMEOUT:?}");
            for event in events.iter() {
                let at = event.token as usize;
                if self.connections[at].receive(&mut input, &mut self.tally)? {
                    idle.push(at);
                    busy -= 1;
                }
            }
        }
        let cpu = clock_gettime(ClockId::ThreadCPUTime) - cpu_before;
        self.tally.own_cpu += Duration::try_from(cpu)?;
        self.tally.elapsed += started.elapsed();
        Ok(())
    }
}

struct Connection {
    stream: Pollable<TcpStream>,
    protocol: Protocol,
    in_flight: VecDeque<Request>,
    /// The SETs for the misses of the current batch.
    refills: Vec<Request>,
    /// The beginning of an incomplete reply.
    partial: Vec<u8>,
    batch_size: u64,
    sent_at: Instant,
}

impl Connection {
    fn open(address: SocketAddr, protocol: Protocol) -> Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Connection {
            stream: Pollable::new(stream),
            protocol,
            in_flight: VecDeque::new(),
            refills: Vec::new(),
            partial: Vec::new(),
            batch_size: 0,
            sent_at: Instant::now(),
        })
    }

    /// Sends the next batch. Returns false if there is nothing left to send.
    fn send(
        &mut self,
        requests: &mut Iter<'_, Request>,
        pipeline: usize,
        output: &mut Vec<u8>,
    ) -> Result<bool> {
        output.clear();
        for request in self.refills.drain(..).chain(requests.copied()).take(pipeline) {
            self.protocol.encode(request, output);
            self.in_flight.push_back(request);
        }
        self.batch_size = self.in_flight.len() as u64;
        self.sent_at = Instant::now();
        self.stream.write_all(output)?;
        Ok(self.batch_size > 0)
    }

    /// Reads once. Returns whether the batch is complete.
    fn receive(&mut self, buffer: &mut [u8], tally: &mut Tally) -> Result<bool> {
        let kept = self.partial.len();
        buffer[..kept].copy_from_slice(&self.partial);
        let read = self.stream.read(&mut buffer[kept..])?;
        ensure!(read > 0, "the server closed a connection");
        let mut input = &buffer[..kept + read];
        while let Some((reply, length)) = self.protocol.decode(input)? {
            input = &input[length..];
            match (self.in_flight.pop_front(), reply) {
                (Some(Request::Get(item)), Reply::Hit { size }) if size == item.size => {
                    tally.hits += 1;
                }
                (Some(Request::Get(item)), Reply::Miss) => {
                    tally.misses += 1;
                    self.refills.push(Request::Set(item));
                }
                (Some(Request::Set(_)), Reply::Stored) => tally.sets += 1,
                (request, _) => bail!("the server replies {reply:?} to {request:?}"),
            }
        }
        input.clone_into(&mut self.partial);
        if !self.in_flight.is_empty() {
            return Ok(false);
        }
        ensure!(input.is_empty(), "the server sends more than its replies");
        tally.latencies.record_n(self.sent_at.elapsed().as_nanos() as u64, self.batch_size)?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::cache::trace::Item;

    #[test]
    fn a_miss_is_followed_by_a_set_of_its_key() {
        let dialogue = [
            (
                "get key:000000000001\r\nget key:000000000002\r\n",
                "VALUE k 0 1\r\nx\r\nEND\r\nEND\r\n",
            ),
            ("set key:000000000002 0 5 1\r\nx\r\nget key:000000000003\r\n", "STORED\r\nEND\r\n"),
            ("set key:000000000003 0 5 1\r\nx\r\n", "STORED\r\n"),
        ];
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            for (expected, replies) in dialogue {
                let mut batch = vec![0; expected.len()];
                stream.read_exact(&mut batch).expect("a batch");
                assert_eq!(String::from_utf8_lossy(&batch), expected);
                stream.write_all(replies.as_bytes()).expect("the client reads");
            }
        });
        let mut clients = Clients::connect(address, Protocol::Memcached, 1, 2).expect("it listens");
        let reads = [1, 2, 3].map(|key| Request::Get(Item { key, size: 1, ttl: Some(5) }));
        clients.run(&reads).expect("all replies match");
        server.join().expect("the batches are as expected");
        let Tally { hits, misses, sets, latencies, .. } = clients.tally;
        assert_eq!((hits, misses, sets, latencies.len()), (1, 2, 2, 5));
    }
}
