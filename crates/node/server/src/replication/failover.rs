//! FAILOVER: the primary hands its role to a replica, and becomes its replica. No write is lost.
//!
//! Writes wait. Once a replica has the whole replication log, this node follows it by a PSYNC that
//! says FAILOVER: that tells the replica to become the primary, and to go on in the same
//! replication log. If the replica refuses, or is too slow, this node stays the primary.
//!
//! Not here: failovers of a cluster (`bus/`), and the replica's side (`sender.rs`).

use crate::replication::receiver::Primary;
use crate::replication::role::set_primary;
use crate::server::Server;
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::Ordering::Release;
use std::time::{Duration, Instant};
use tessera_engine::{Departure, FailoverPhase, FailoverRequest, Mode};
use tessera_slot::{Millis, Offset, SlotSet};
use tessera_table::Fail;

/// How often it is looked whether a replica has everything.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// How far a failover is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// None is under way.
    #[default]
    None,
    /// Writes wait until a replica has everything.
    WaitingForSync,
    /// The replica has been asked to take over.
    InProgress,
    /// The replica has become the primary.
    Accepted,
    /// It is to end without effect, for this reason.
    Aborted(String),
}

/// The failover that is under way, if any.
#[derive(Default)]
pub(crate) struct Failover {
    /// A leaf in the lock order: nothing else is locked while it is held.
    phase: Mutex<Phase>,
    changed: Condvar,
}

impl Failover {
    /// FAILOVER of a client.
    ///
    /// # Errors
    /// Why nothing is done.
    pub(crate) fn request(server: &Arc<Server>, request: FailoverRequest) -> Result<(), Fail> {
        let mut phase = server.failover.phase.lock();
        if request.abort {
            if !matches!(*phase, Phase::WaitingForSync | Phase::InProgress) {
                return Err(Fail::text("ERR No failover in progress."));
            }
            *phase = Phase::Aborted("Failover manually aborted".to_owned());
            server.failover.changed.notify_all();
            // The client may ask at once whether it is over.
            while *phase != Phase::None {
                server.failover.changed.wait(&mut phase);
            }
            return Ok(());
        }
        if *phase != Phase::None {
            return Err(Fail::text("ERR FAILOVER already in progress."));
        }
        check(server, &request)?;
        match &request.to {
            Some((host, port)) => tracing::info!("FAILOVER requested to {host}:{port}."),
            None => tracing::info!("FAILOVER requested to any replica."),
        }
        let handing = Arc::clone(server);
        std::thread::Builder::new()
            .name("failover".to_owned())
            .spawn(move || run(&handing, &request))
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))?;
        *phase = Phase::WaitingForSync;
        Ok(())
    }

    /// Hands over to any replica before the server ends, if there is one. Returns when that is
    /// over.
    pub(crate) fn to_any(server: &Arc<Server>) {
        let timeout = u64::from(server.engine.config().general.shutdown_timeout).max(1) * 1000;
        let request = FailoverRequest { timeout, ..FailoverRequest::default() };
        if let Err(reason) = Failover::request(server, request) {
            tracing::info!("No failover before the shutdown: {reason}");
            return;
        }
        let mut phase = server.failover.phase.lock();
        let deadline = Instant::now() + Duration::from_millis(2 * timeout);
        while *phase != Phase::None {
            if server.failover.changed.wait_until(&mut phase, deadline).timed_out() {
                // The replica does not reply, or does so too late.
                *phase = Phase::Aborted("the server ends".to_owned());
                server.failover.changed.notify_all();
                return;
            }
        }
    }

    /// How far it is, as INFO shows it.
    pub(crate) fn state(&self) -> FailoverPhase {
        match *self.phase.lock() {
            Phase::None => FailoverPhase::None,
            Phase::WaitingForSync => FailoverPhase::WaitingForSync,
            Phase::InProgress | Phase::Accepted | Phase::Aborted(_) => FailoverPhase::InProgress,
        }
    }

    /// Whether one is under way.
    pub(crate) fn is_under_way(&self) -> bool {
        *self.phase.lock() != Phase::None
    }

    /// Whether a replica is to be asked to take over.
    pub(crate) fn is_in_progress(&self) -> bool {
        *self.phase.lock() == Phase::InProgress
    }

    /// The replica has replied: it is the primary now, or refuses.
    pub(crate) fn note_reply(&self, accepted: bool) {
        let mut phase = self.phase.lock();
        if *phase == Phase::InProgress {
            *phase = match accepted {
                true => Phase::Accepted,
                false => Phase::Aborted("Failover target rejected psync request".to_owned()),
            };
            self.changed.notify_all();
        }
    }

    /// Goes on to this phase, unless the failover was aborted meanwhile.
    fn advance(&self, to: Phase) -> Result<(), String> {
        let mut phase = self.phase.lock();
        if let Phase::Aborted(reason) = &*phase {
            return Err(reason.clone());
        }
        *phase = to;
        Ok(())
    }

    /// Waits for the replica's reply.
    fn read_reply(&self) -> Result<(), String> {
        let mut phase = self.phase.lock();
        loop {
            match &*phase {
                Phase::Accepted => return Ok(()),
                Phase::Aborted(reason) => return Err(reason.clone()),
                _ => self.changed.wait(&mut phase),
            }
        }
    }

    fn end(&self) {
        *self.phase.lock() = Phase::None;
        self.changed.notify_all();
    }
}

/// Whether there is a replica that may be asked.
fn check(server: &Server, request: &FailoverRequest) -> Result<(), Fail> {
    if server.receiver.shown().is_some() {
        return Err(Fail::text("ERR FAILOVER is not valid when server is a replica."));
    }
    let replicas = server.replicas.all();
    if replicas.is_empty() {
        return Err(Fail::text("ERR FAILOVER requires connected replicas."));
    }
    if request.force && (request.to.is_none() || request.timeout == 0) {
        return Err(Fail::text(
            "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        ));
    }
    let Some(to) = &request.to else { return Ok(()) };
    match replicas.iter().find(|replica| replica.endpoint() == *to) {
        None => Err(Fail::text("ERR FAILOVER target HOST and PORT is not a replica.")),
        Some(replica) if !replica.online => {
            Err(Fail::text("ERR FAILOVER target replica is not online."))
        }
        Some(_) => Ok(()),
    }
}

/// The thread of one failover.
fn run(server: &Arc<Server>, request: &FailoverRequest) {
    server.engine.announce_departure(Departure::Failover, &SlotSet::FULL);
    let handed_over = pause_writes(server).and_then(|end| fail_over(server, request, end));
    if let Err(reason) = &handed_over {
        match &request.to {
            Some((host, port)) => tracing::info!("FAILOVER to {host}:{port} aborted: {reason}"),
            None => tracing::info!("FAILOVER to any replica aborted: {reason}"),
        }
        // It may have begun to follow the replica.
        set_primary(server, None);
    }
    server.engine.announce_end(Departure::Failover);
    server.log_closed.store(false, Release);
    server.engine.set_mode(Mode::WRITES_PAUSED, false);
    server.failover.end();
    server.wake_waiting();
}

/// Stops writes; gives the end of the replication log, behind which nothing comes any more.
fn pause_writes(server: &Server) -> Result<Offset, String> {
    let engine = &server.engine;
    engine.set_mode(Mode::WRITES_PAUSED, true);
    // Taking the global lock exclusively waits for every write that is under way.
    let global = engine.enter_exclusive();
    // The replicas' replies come at once then, and not within a second.
    server.ask_acknowledgements(engine.log.offset());
    server.log_closed.store(true, Release);
    let end = engine.log.offset();
    drop(global);
    server.wake_senders(usize::MAX);
    Ok(end)
}

fn fail_over(server: &Arc<Server>, request: &FailoverRequest, end: Offset) -> Result<(), String> {
    let to = find_target(server, request, end)?;
    server.failover.advance(Phase::InProgress)?;
    set_primary(server, Some(Primary { host: to.0, port: to.1, id: None }));
    server.failover.read_reply()
}

/// Waits for a replica that has the whole replication log.
fn find_target(
    server: &Server,
    request: &FailoverRequest,
    end: Offset,
) -> Result<(String, u16), String> {
    let began: Millis = time::monotonic();
    loop {
        server.failover.advance(Phase::WaitingForSync)?;
        let replicas = server.replicas.all();
        let mut wanted = replicas.iter().filter(|replica| {
            request.to.as_ref().is_none_or(|to| replica.endpoint() == *to) && replica.online
        });
        if let Some(replica) = wanted.find(|replica| replica.status.offset == end) {
            let (host, port) = replica.endpoint();
            tracing::info!("Failover target {host}:{port} is synced, failing over.");
            return Ok((host, port));
        }
        if request.timeout > 0 && time::monotonic().since(began) >= request.timeout {
            let Some((host, port)) = request.to.clone().filter(|_| request.force) else {
                return Err("Replica never caught up before timeout".to_owned());
            };
            tracing::info!("FAILOVER to {host}:{port} time out exceeded, failing over.");
            return Ok((host, port));
        }
        std::thread::sleep(LOOK_EVERY);
    }
}
