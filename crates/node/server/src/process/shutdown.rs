//! The end of the server: who asks for it, and what is done before.
//!
//! A shutdown first finishes the commands of the proxy port and the transactions across shards,
//! which need this node to write and to acknowledge. Then it stops writes, lets the replicas have
//! what was written, and fails over to one of them if that is wanted. Then it brings the data to
//! disk, as the configuration or the request wants it. If that fails, the server goes on, unless
//! FORCE says otherwise. Everything up to that step can be ended by SHUTDOWN ABORT. Last, the I/O
//! threads deliver their open replies and close their connections (`io/drain.rs`).
//!
//! SHUTDOWN NOSAVE does not wait for a slow script, and does not end it either. The script keeps
//! its locks until the process is gone. So no client, replica or file gets a part of its writes.

use crate::bus::ClusterHandle;
use crate::io::DrainStage;
use crate::persistence::Saved;
use crate::replication::failover::Failover;
use crate::server::Server;
use crate::server::mailbox::Message;
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;
use tessera_cluster::{Event, SyncState};
use tessera_config::special::ShutdownOptions;
use tessera_engine::{ClientInfo, Departure, Level, Mode, Promise, ShutdownMode};
use tessera_replication::Commit;
use tessera_resp::Value;
use tessera_slot::{Millis, Offset, SlotSet};
use tessera_store::WaitBudget;

/// How often a shutdown checks what it waits for. Clients may be waiting too.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// How long clients of the proxy port get to finish their pipelines, in milliseconds.
const PIPELINE_TIMEOUT: u64 = 1000;
/// How long shards get to reply, and clients to take their replies, in milliseconds.
const REPLY_TIMEOUT: u64 = 4000;
/// How long prepared parts get to end, and the last writes to be committed, in milliseconds.
const COMMIT_TIMEOUT: u64 = 1000;
/// How long the disk may take for the rest of the append-only file.
const DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long SHUTDOWN NOSAVE waits for slow scripts, in milliseconds.
const SCRIPT_TIMEOUT: u64 = 200;
/// How long clients that are told of a failover get to leave this node, in milliseconds.
const CLIENTS_LEAVE: u64 = 1000;
/// How long a replica waits to be taken out of the in-sync set, in milliseconds.
const REMOVAL_TIMEOUT: u64 = 500;
/// The error that a client gets when its SHUTDOWN fails.
const REFUSED: &str = "ERR Errors trying to SHUTDOWN. Check logs.";

/// The request to stop, from a signal or SHUTDOWN.
#[derive(Default)]
pub(crate) struct Stop {
    /// A leaf in the lock order: nothing else is locked while it is held.
    state: Mutex<State>,
    changed: Condvar,
    /// The server is going to end, whatever comes.
    is_over: AtomicBool,
}

#[derive(Default)]
struct State {
    request: Option<ShutdownMode>,
    /// The clients that have asked, and wait.
    clients: Vec<Arc<ClientInfo>>,
    is_aborted: bool,
    /// A test wants the request to wait.
    is_paused: bool,
    /// Until when replicas are waited for, by the monotonic clock.
    until: Option<Millis>,
}

impl Stop {
    /// Asks the server to stop. A second request may still ask not to wait, or not to save.
    pub(crate) fn ask(&self, mode: ShutdownMode, client: Option<&Arc<ClientInfo>>) {
        let mut state = self.state.lock();
        state.clients.extend(client.cloned());
        match &mut state.request {
            Some(request) => {
                request.save = mode.save.filter(|&save| !save).or(request.save);
                request.now |= mode.now;
                request.force |= mode.force;
                request.failover |= mode.failover;
            }
            none => *none = Some(mode),
        }
        self.changed.notify_all();
    }

    /// A signal asks the server to stop. A second one does not want to wait.
    pub(crate) fn ask_by_signal(&self, options: ShutdownOptions) {
        let is_second = self.state.lock().request.is_some();
        let ShutdownOptions { save, now, force, safe, failover } = options;
        let now = now || is_second;
        let mode = ShutdownMode { save, now, force, safe, failover, abort: false };
        self.ask(mode, None);
    }

    /// SHUTDOWN ABORT; false if no shutdown is under way.
    pub(crate) fn abort(&self) -> bool {
        let mut state = self.state.lock();
        if state.request.is_none() || self.is_over() {
            return false;
        }
        state.is_aborted = true;
        self.changed.notify_all();
        true
    }

    /// DEBUG PAUSE-CRON: a request waits, or no longer.
    pub(crate) fn pause(&self, is_paused: bool) {
        self.state.lock().is_paused = is_paused;
        self.changed.notify_all();
    }

    /// How long the shutdown under way still waits for replicas, in milliseconds.
    pub(crate) fn left(&self) -> Option<u64> {
        self.state.lock().until.map(|until| until.since(time::monotonic()))
    }

    /// Waits until somebody asks, and nothing pauses that. What is taken back is over at once.
    pub(crate) fn wait(&self) -> ShutdownMode {
        let mut state = self.state.lock();
        loop {
            if let Some(request) = state.request.filter(|_| !state.is_paused || state.is_aborted) {
                return request;
            }
            self.changed.wait(&mut state);
        }
    }

    /// Whether somebody has asked.
    pub(crate) fn is_asked(&self) -> bool {
        self.state.lock().request.is_some()
    }

    /// Whether the client with this id has asked, and waits.
    pub(crate) fn is_asked_by(&self, client: u64) -> bool {
        self.state.lock().clients.iter().any(|asking| asking.id == client)
    }

    /// Waits a while, less if the server is going to end. Whether it is.
    pub(crate) fn wait_for(&self, ms: u64) -> bool {
        let mut state = self.state.lock();
        if !self.is_over() {
            self.changed.wait_for(&mut state, Duration::from_millis(ms));
        }
        self.is_over()
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Relaxed)
    }

    /// The request as it stands now; `None`: it was taken back.
    fn current(&self) -> Option<ShutdownMode> {
        let state = self.state.lock();
        if state.is_aborted { None } else { state.request }
    }

    fn set_over(&self) {
        let state = self.state.lock();
        self.is_over.store(true, Relaxed);
        drop(state);
        self.changed.notify_all();
    }
}

/// How the server ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    /// Every command has ended, and the threads can be joined.
    Orderly,
    /// A script still runs. Nothing may wait for the global lock, or for a thread.
    DuringScript,
}

/// Waits until somebody has asked the server to stop, and all is ready for that.
pub(crate) fn await_end(server: &Arc<Server>) -> Ending {
    loop {
        server.stop.wait();
        if let Some(ending) = prepare(server) {
            return ending;
        }
    }
}

/// Does what is to be done before the server ends. `None`: it goes on.
fn prepare(server: &Arc<Server>) -> Option<Ending> {
    tracing::warn!("User requested shutdown...");
    let engine = &server.engine;
    let is_busy = engine.scripting.scripts.slow_script_since().is_some();
    let skips_script = is_busy && server.stop.current().is_some_and(|it| it.save == Some(false));
    if server.cluster.is_some() && !skips_script {
        finish_jobs(server);
        finish_transactions(server);
    }
    if server.stop.current().is_some_and(|it| it.failover)
        && server.cluster.is_none()
        && !skips_script
    {
        let was_primary = !engine.mode().intersects(Mode::REPLICA);
        Failover::to_any(server);
        if was_primary && engine.mode().intersects(Mode::REPLICA) {
            linger(server, engine.has_maintenance_listeners());
        }
    }
    announce_stop(server, true);
    leave_in_sync_set(server);
    engine.set_mode(Mode::WRITES_PAUSED, true);
    if let Some(ending) = await_commands(server)
        && await_replicas(server, ending)
        && leave_cluster(server, ending)
        && let limit = stop_acknowledging(server)
        && let Some(files) = bring_to_disk(server, ending)
    {
        if let Some(cluster) = server.cluster.as_ref().filter(|_| files == Files::Whole) {
            cluster.event(Event::ShuttingDown(limit));
        }
        server.stop.set_over();
        if ending == Ending::Orderly && !drain(server, DrainStage::CloseAll, REPLY_TIMEOUT) {
            tracing::warn!("Not waiting any longer for clients to receive their replies.");
        }
        return Some(ending);
    }
    resume(server);
    None
}

/// Serves again after a shutdown that has failed or was aborted.
fn resume(server: &Server) {
    // First, so that no client finds the shutdown over and is still turned away.
    begin_drain(server, DrainStage::Off);
    let mut state = server.stop.state.lock();
    let is_paused = state.is_paused;
    let State { clients, is_aborted, .. } =
        std::mem::replace(&mut *state, State { is_paused, ..State::default() });
    drop(state);
    if !is_aborted {
        tracing::warn!(
            "Errors trying to shut down the server. Check the logs for more information."
        );
    }
    server.change_commit(usize::MAX, |commit, _| commit.set_limit(None));
    announce_stop(server, false);
    server.engine.set_mode(Mode::WRITES_PAUSED | Mode::STOPPING, false);
    server.wake_waiting();
    for client in clients {
        server.complete(&client, Value::Error(REFUSED.to_owned()));
    }
}

/// Waits for a condition, at most `timeout` milliseconds, and returns whether it holds. NOW and
/// ABORT end the wait.
fn wait_until(server: &Server, timeout: u64, is_done: impl Fn() -> bool) -> bool {
    let deadline = time::monotonic().plus(timeout);
    while !is_done() {
        if time::monotonic() >= deadline || server.stop.current().is_none_or(|it| it.now) {
            return false;
        }
        std::thread::sleep(LOOK_EVERY);
    }
    true
}

/// Has the I/O threads enter a stage. Each holds a clone of the result until it has finished.
fn begin_drain(server: &Server, stage: DrainStage) -> Arc<()> {
    let token = Arc::new(());
    for mailbox in &server.mailboxes[..server.io_threads] {
        mailbox.send(Message::Drain(stage, Arc::clone(&token)));
    }
    token
}

/// Takes the I/O threads through a stage. False: they have not finished it. NOW skips it.
fn drain(server: &Server, stage: DrainStage, timeout: u64) -> bool {
    if server.stop.current().is_none_or(|request| request.now) {
        return true;
    }
    let token = begin_drain(server, stage);
    wait_until(server, timeout, || Arc::strong_count(&token) == 1)
}

/// Lets the clients of the proxy port have the replies of the commands that shards may run.
fn finish_jobs(server: &Server) {
    if !drain(server, DrainStage::FinishPipelines, PIPELINE_TIMEOUT)
        && !drain(server, DrainStage::FinishJobs, REPLY_TIMEOUT)
    {
        tracing::warn!("Not waiting any longer for the replies to forwarded commands.");
    }
}

/// Lets this primary's prepared parts end. They could not once writes are paused, and their clients
/// would get no result.
fn finish_transactions(server: &Server) {
    let engine = &server.engine;
    engine.set_mode(Mode::STOPPING, true);
    if engine.mode().intersects(Mode::INTENTS) && !engine.mode().intersects(Mode::REPLICA) {
        // A part that has not seen the mode is prepared under the global lock.
        let enter = || engine.keyspace.enter_exclusive_within(&WaitBudget::for_iteration()).is_ok();
        wait_until(server, COMMIT_TIMEOUT, || enter() && engine.transactions.is_settled());
    }
}

/// Tells the shard whether this node is about to end.
fn announce_stop(server: &Server, is_stopping: bool) {
    if let Some(cluster) = &server.cluster {
        server.change_commit(usize::MAX, |commit, _| commit.set_stopping(is_stopping));
        cluster.event(Event::Stopping(is_stopping));
    }
}

/// An in-sync replica goes on acknowledging while its primary removes it, so that no write waits.
/// The primary of an idle shard keeps it.
fn leave_in_sync_set(server: &Server) {
    let Some(cluster) = &server.cluster else { return };
    wait_until(server, REMOVAL_TIMEOUT, || cluster.sync_status().state != SyncState::InSync);
}

/// Makes the log's present end the last offset that this node acknowledges, and gives it.
fn stop_acknowledging(server: &Server) -> Offset {
    server.change_commit(usize::MAX, |commit, local| {
        commit.set_limit(Some(local.end));
        local.end
    })
}

/// Waits for the commands that are under way. `None`: the shutdown was taken back.
fn await_commands(server: &Server) -> Option<Ending> {
    let (engine, since) = (&server.engine, time::monotonic());
    while engine.keyspace.enter_exclusive_within(&WaitBudget::for_iteration()).is_err() {
        if server.stop.current()?.save == Some(false)
            && time::monotonic().since(since) >= SCRIPT_TIMEOUT
            && engine.scripting.scripts.slow_script_since().is_some()
        {
            tracing::warn!("A script is still running. None of its writes will be kept.");
            return Some(Ending::DuringScript);
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Some(Ending::Orderly)
}

/// Lets the replicas have what was written, for at most `shutdown-timeout` seconds. False: the
/// shutdown was taken back.
fn await_replicas(server: &Server, ending: Ending) -> bool {
    let engine = &server.engine;
    let online = || server.replicas.all().iter().filter(|replica| replica.online).count();
    if online() == 0 || engine.mode().intersects(Mode::REPLICA) {
        return server.stop.current().is_some();
    }
    let offset = engine.log.offset();
    let timeout = u64::from(engine.config().general.shutdown_timeout) * 1000;
    let deadline = time::monotonic().plus(timeout);
    let mut is_logged = false;
    loop {
        let Some(request) = server.stop.current() else { return false };
        let global = (ending == Ending::Orderly).then(|| engine.enter_exclusive());
        let replicas = online();
        let promise = Promise { level: Level::Received, replicas, offset };
        // A question would be part of the replication log, which a replica goes on with after the
        // restart.
        let acknowledged = match request.now || global.is_none() {
            true => server.replicas.reached(promise),
            false => server.acknowledged(promise),
        };
        drop(global);
        if acknowledged >= replicas || request.now || time::monotonic() >= deadline {
            warn_of_lagging(server, offset);
            tracing::info!("{acknowledged} of {replicas} replicas are in sync when shutting down.");
            return true;
        }
        if !is_logged {
            tracing::info!("Waiting for replicas before shutting down.");
            server.stop.state.lock().until = Some(deadline);
            is_logged = true;
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Hands this node's slots over, if the request wants that. False: the node serves slots, and is
/// not to end then.
fn leave_cluster(server: &Server, ending: Ending) -> bool {
    let Some(request) = server.stop.current() else { return false };
    let Some(cluster) = server.cluster.as_ref().filter(|cluster| cluster.serves_slots()) else {
        return true;
    };
    if request.failover && (ending != Ending::Orderly || !fail_over_to_replica(server, cluster)) {
        tracing::warn!("No replica has taken over: the others elect one when this node is gone.");
    }
    if !request.safe || !cluster.serves_slots() {
        return true;
    }
    match request.force {
        true => tracing::warn!("This is a voting primary. Exit anyway."),
        false => tracing::warn!("This is a voting primary, can't exit."),
    }
    request.force
}

/// Has a replica that has everything take this node's slots over; true when it has. Writes wait,
/// and are redirected then.
fn fail_over_to_replica(server: &Server, cluster: &ClusterHandle) -> bool {
    let engine = &server.engine;
    let mut replicas = server.replicas.all();
    replicas.retain(|replica| replica.online);
    replicas.sort_by_key(|replica| std::cmp::Reverse(replica.status.offset));
    let in_sync = cluster.sync_status().set;
    let heir = replicas.iter().find_map(|replica| {
        let (ip, port) = replica.endpoint();
        let named = replica.status.node_id.filter(|&id| cluster.has_replica(id));
        // Replicas before Valkey 9 do not say their name.
        let id = named.or_else(|| cluster.replica_at(ip.parse().ok()?, port))?;
        // A barred replica would ignore the request, and writes would wait for nothing.
        (!cluster.is_barred(id) && (in_sync.is_empty() || in_sync.contains(&id))).then_some(id)
    });
    let Some(heir) = heir.map(|id| id.to_string()) else { return false };
    // A replica of release 0.4.0 does not report the outcome of replies that are still held.
    let end = engine.log.offset();
    let is_committed = |commit: &mut Commit| !commit.leads() || commit.offset() >= end;
    wait_until(server, COMMIT_TIMEOUT, || server.commits.with(is_committed));
    tracing::info!("Perform auto failover to replica {heir} on shutdown.");
    let has_listeners = engine.has_maintenance_listeners();
    engine.announce_departure(Departure::Shutdown, &SlotSet::FULL);
    // All replicas hear it, and the one with this name obeys.
    let global = engine.enter_exclusive();
    engine.log.append_control(&["CLUSTER", "FAILOVER", "FORCE", "REPLICAID", &heir]);
    // A later ping could miss the heir. Whoever had it would need a full resync.
    server.log_closed.store(true, Release);
    drop(global);
    server.change_commit(usize::MAX, |commit, local| commit.note_pause(local.now));
    server.wake_senders(usize::MAX);
    let timeout = u64::from(engine.config().cluster.manual_failover_timeout);
    let deadline = time::monotonic().plus(timeout);
    while cluster.serves_slots() {
        if time::monotonic() >= deadline || server.stop.current().is_none() {
            engine.announce_end(Departure::Shutdown);
            server.log_closed.store(false, Release);
            return false;
        }
        std::thread::sleep(LOOK_EVERY);
    }
    engine.announce_end(Departure::Shutdown);
    // Clients whose writes wait are told who serves them now.
    engine.set_mode(Mode::WRITES_PAUSED, false);
    server.log_closed.store(false, Release);
    server.wake_waiting();
    wait_until(server, REPLY_TIMEOUT, || !server.commits.awaits_successor());
    leave_in_sync_set(server);
    linger(server, has_listeners);
    true
}

/// Goes on replying for a moment after a failover, if clients have been told of it. Their commands
/// may be on their way here. node-redis also connects here again for the map, after it has closed
/// its connection. So the end of the listeners' connections does not end the wait.
fn linger(server: &Server, has_listeners: bool) {
    wait_until(server, CLIENTS_LEAVE, || !has_listeners);
}

/// Names the replicas that do not have what was written up to `offset`.
fn warn_of_lagging(server: &Server, offset: Offset) {
    for replica in server.replicas.all().iter().filter(|replica| replica.status.offset < offset) {
        let (ip, port) = replica.endpoint();
        let behind = offset.0 - replica.status.offset.0;
        let (lag, state) = (replica.lag(), replica.status.state);
        tracing::warn!(
            "Lagging replica {ip}:{port} reported offset {behind} behind primary, lag={lag}, \
             state={state}."
        );
    }
}

/// Whether the next start finds all data in the files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    Whole,
    Partial,
}

/// Writes the last snapshot, if the request or the configuration wants one. `None`: it cannot be
/// written, and the server is not to end without it.
fn bring_to_disk(server: &Arc<Server>, ending: Ending) -> Option<Files> {
    let request = server.stop.current()?;
    if server.receiver.is_incomplete() {
        tracing::warn!(
            "The data of a full synchronization is not whole: the files stay as they are."
        );
        return Some(Files::Partial);
    }
    // A start prefers the append-only file to the snapshot.
    let mut appended = None;
    if server.persistence.aof.is_without_base() {
        // The files on disk are still incomplete, or hold other data. A default one gives way to
        // the last snapshot, and has cost no write if it is overdue.
        let is_dispensable =
            server.engine.config().has_default_files && server.persistence.aof.is_overdue();
        if !request.force && !is_dispensable {
            tracing::warn!("Writing initial AOF, can't exit.");
            return None;
        }
        tracing::warn!("Writing initial AOF. Exit anyway.");
        appended = Some(Files::Partial);
    } else if server.persistence.aof.is_on() {
        tracing::info!("Calling fsync() on the AOF file.");
        let is_flushed = server.persistence.aof.flush(server, DISK_TIMEOUT);
        appended = Some(if is_flushed { Files::Whole } else { Files::Partial });
        if !is_flushed && !request.force {
            tracing::warn!("The append-only file cannot be written, can't exit.");
            return None;
        }
    }
    let saves = &server.persistence.saves;
    let config = server.engine.config();
    // A Sentinel may share its directory with a server, whose snapshot it must not replace.
    if config.sentinel.is_some() || !request.save.unwrap_or(!config.persistence.save.0.is_empty()) {
        if saves.cancel() && ending == Ending::Orderly {
            tracing::warn!("A snapshot is being written. It is given up.");
            saves.wait();
        }
        return appended.or(Some(Files::Partial));
    }
    tracing::info!("Saving the final RDB snapshot before exiting.");
    match saves.save_and_wait(server) {
        Saved::Yes => appended.or(Some(Files::Whole)),
        // A full synchronization has begun meanwhile.
        Saved::No if server.receiver.is_incomplete() => Some(Files::Partial),
        Saved::No if request.force => {
            tracing::warn!("Error trying to save the DB. Exit anyway.");
            appended.or(Some(Files::Partial))
        }
        Saved::No => {
            tracing::warn!("Error trying to save the DB, can't exit.");
            None
        }
    }
}
