//! Slots on their way to another node as a whole: the source's I/O.
//!
//! Each migration has a thread. It connects to the target (`handshake.rs`), translates a snapshot
//! of the slots into commands, and moves bytes between [`SlotExport`] and the connection.
//!
//! Not here: any decision, and what the target does (`tessera_engine`); who owns a slot
//! (`tessera_cluster`).

mod handshake;
mod wire;

use crate::persistence::snapshots::Pipe;
use crate::server::Server;
use crate::server::mailbox::Mailbox;
use crate::system::logging::limited;
use crate::system::time;
use handshake::Connection;
use std::cell::RefCell;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tessera_cluster::{Cluster, Now, RoutingView};
use tessera_dataset::{Destination, LoadOptions, Observer, Progress, translate};
use tessera_engine::{Departure, Operation, Phase, SlotMigration, Transfer, TransferId};
use tessera_replication::{Payload as _, PayloadPiece};
use tessera_slot::{Millis, NodeId, TransferKind, TransferMeter};
use tessera_transfer::{DISCONNECTED, ExportHost, ExportLimits, ExportNews, SlotExport, SourceEnd};
use wire::Wire;

/// The most migrations from this node at a time.
const MOST: usize = 64;
/// How long the thread sleeps when there is nothing to send.
const NAP: Duration = Duration::from_millis(1);
/// The time between two iterations while the snapshot flows, in milliseconds. A loop iteration
/// looks at all slots.
const ITERATE_EVERY: u64 = 10;
/// The time between two reports of the progress, in milliseconds.
const REPORT_EVERY: u64 = 250;

/// The migration is over: [`SlotExport::end`] says how.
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
        Ok(connection) => Export::new(server, job, connection).run(),
        Err(end) => end,
    };
    server.engine.transfers.remove(TransferId::Migration(job.name));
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

/// The server, as an export needs it.
struct Host<'a> {
    server: &'a Arc<Server>,
    job: &'a Arc<SlotMigration>,
    /// When the cutover began, in microseconds.
    paused_at: Option<u64>,
}

impl ExportHost for Host<'_> {
    fn now(&self) -> Millis {
        time::monotonic()
    }

    fn unix(&self) -> Millis {
        time::unix()
    }

    fn routing(&self) -> Option<Arc<RoutingView>> {
        self.server.cluster.as_ref()?.routing()
    }

    fn limits(&self) -> ExportLimits {
        let engine = &self.server.engine;
        ExportLimits::of(&engine.config(), engine.log.spill_limit())
    }

    fn with_core<T>(&self, act: impl FnOnce(&mut Cluster, Now) -> T) -> Option<T> {
        Some(self.server.cluster.as_ref()?.change(act))
    }

    fn note(&mut self, news: ExportNews) {
        match news {
            ExportNews::Paused => self.paused_at = Some(time::monotonic_us()),
            ExportNews::Granted => {}
            ExportNews::Reclaimed => limited!(
                warn,
                "Node {} was allowed to claim slots, and has not: they stay here",
                self.job.target
            ),
        }
    }
}

/// A migration under way.
struct Export<'a> {
    machine: SlotExport,
    /// `None`: the connection has ended.
    wire: Option<Wire>,
    /// The time of the last iteration, by the monotonic clock.
    turned_at: Millis,
    /// The snapshot's thread wakes this one by it.
    news: Arc<Mailbox>,
    meter: TransferMeter,
    reported_at: Millis,
    /// The part of the snapshot that was read, from 0 to 1.
    snapshot_done: f64,
    host: Host<'a>,
}

impl<'a> Export<'a> {
    fn new(server: &'a Arc<Server>, job: &'a Arc<SlotMigration>, link: Connection) -> Export<'a> {
        let mut host = Host { server, job, paused_at: None };
        Export {
            machine: SlotExport::new(&server.engine, job, link.outbox, &mut host),
            wire: Some(link.wire),
            turned_at: time::monotonic(),
            news: link.news,
            meter: TransferMeter::default(),
            reported_at: time::monotonic(),
            snapshot_done: 0.0,
            host,
        }
    }

    /// Sends everything, and hands the slots over.
    fn run(mut self) -> SourceEnd {
        let Host { server, job, .. } = self.host;
        let news = Arc::clone(&self.news);
        let pipe = server.snapshots.request_slots(&server.engine, job.slots.clone(), news);
        let mut went_on = self.send_snapshot(&pipe);
        pipe.close();
        while went_on.is_ok() {
            went_on = self.iterate(NAP);
        }
        if let Some(since) = self.host.paused_at {
            let paused = (time::monotonic_us() - since) as f64 / 1000.0;
            job.set_paused(paused.ceil() as u64);
            tracing::info!("Slot migration {}: writes waited for {paused:.1} ms", job.name);
        }
        self.machine.end().cloned().unwrap_or_else(|| failed(DISCONNECTED))
    }

    fn check_end(&self) -> Result<(), Over> {
        if self.machine.end().is_some() { Err(Over) } else { Ok(()) }
    }

    fn fail(&mut self, why: &str) -> Result<(), Over> {
        self.machine.fail(why, &mut self.host);
        self.check_end()
    }

    /// Shows the progress in INFO, and warns of a target that does not keep up.
    fn report(&mut self, now: Millis) {
        self.reported_at = now;
        let Host { server, job, .. } = self.host;
        let address = address_of(server, job.target, server.engine.config().tls.replication);
        let transfer = Transfer {
            kind: TransferKind::SlotMove,
            peer: address.map(|address| address.to_string()).unwrap_or_default(),
            node: Some(job.target),
            report: self.meter.sample(now, self.machine.sample(self.snapshot_done, now)),
        };
        if let Some(warning) =
            server.engine.transfers.set(TransferId::Migration(job.name), transfer)
        {
            tracing::warn!("{warning}");
        }
    }

    /// One iteration of the connection. Waits at most this long if there is nothing to do.
    fn iterate(&mut self, wait: Duration) -> Result<(), Over> {
        self.turned_at = time::monotonic();
        if self.turned_at.since(self.reported_at) >= REPORT_EVERY {
            self.report(self.turned_at);
        }
        self.machine.tick(&mut self.host);
        self.machine.pump(&mut self.host);
        self.check_end()?;
        let Some(wire) = &mut self.wire else {
            std::thread::sleep(wait.max(NAP));
            return Ok(());
        };
        // A full connection ends the wait as soon as it has room.
        let wait = if self.machine.has_work() { Duration::ZERO } else { wait };
        let turned = wire.iterate(self.machine.outbox(), &self.news, wait).and_then(|()| {
            while let Some(word) = wire.next()? {
                self.machine.hear(word, &mut self.host);
            }
            Ok(())
        });
        if turned.is_err() {
            self.wire = None;
            return self.fail(DISCONNECTED);
        }
        self.check_end()
    }

    /// Sends the slots as they were at one moment, as commands.
    fn send_snapshot(&mut self, pipe: &Pipe) -> Result<(), Over> {
        let start = loop {
            match pipe.take_start() {
                Some(Ok(start)) => break start,
                Some(Err(())) => return self.fail("No snapshot can be taken"),
                None => self.iterate(Duration::from_millis(100))?,
            }
        };
        let reader = start.reader.expect("a stream follows the snapshot of a migration");
        self.machine.begin_snapshot(reader, &self.host);
        let Host { server, job, .. } = self.host;
        let loaders = tessera_types::modules::loaders();
        let options = LoadOptions::of(&server.engine.config(), loaders, time::unix());
        let shared = RefCell::new(self);
        let payload = Payload { pipe, export: &shared, chunk: Arc::default(), taken: 0 };
        let mut write = |bytes: &[u8]| shared.borrow_mut().send(bytes).map_err(stopped);
        let mut sent = Sent { job, all: job.status().keys.1 };
        let translated =
            translate(payload, &mut write, &options, Destination::Migration, &mut sent);
        let export = shared.into_inner();
        export.check_end()?;
        match translated {
            Ok(keys) => job.set_keys(keys, keys),
            Err(error) => return export.fail(&format!("The snapshot has failed: {error}")),
        }
        export.machine.end_snapshot(&mut export.host);
        export.check_end()
    }

    /// Sends commands of the snapshot as fast as the target takes them.
    fn send(&mut self, commands: &[u8]) -> Result<(), Over> {
        while !self.machine.has_room(&self.host.limits()) {
            self.iterate(NAP)?;
        }
        self.machine.push_snapshot(commands, &mut self.host);
        if time::monotonic().since(self.turned_at) >= ITERATE_EVERY {
            return self.iterate(Duration::ZERO);
        }
        if let Some(wire) = &mut self.wire {
            // The next iteration finds a broken connection.
            let _ = wire.send(self.machine.outbox());
        }
        self.machine.pump(&mut self.host);
        self.check_end()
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

/// Notes how much was sent.
struct Sent<'a> {
    job: &'a SlotMigration,
    all: u64,
}

impl Observer for Sent<'_> {
    fn progress(&mut self, progress: Progress) -> ControlFlow<()> {
        self.job.set_keys(progress.keys, self.all);
        ControlFlow::Continue(())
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
                PayloadPiece::Chunk(chunk) => {
                    self.chunk = chunk;
                    self.taken = 0;
                    self.export.borrow_mut().snapshot_done = self.pipe.done();
                }
                PayloadPiece::End => return Ok(0),
                PayloadPiece::Failed => {
                    let why = "The snapshot was given up. The source's log says why.";
                    self.export.borrow_mut().fail(why).map_err(stopped)?;
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                PayloadPiece::Empty => self.export.borrow_mut().iterate(NAP).map_err(stopped)?,
            }
        }
        let count = out.len().min(self.chunk.len() - self.taken);
        out[..count].copy_from_slice(&self.chunk[self.taken..][..count]);
        self.taken += count;
        Ok(count)
    }
}
