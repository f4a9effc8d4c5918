//! The server as commands see it.

use crate::persistence::Saved;
use crate::process::settings;
use crate::replication::failover::Handover;
use crate::replication::receiver::{FollowStatus, Order, Primary};
use crate::server::{Server, random_id};
use std::sync::{Arc, Weak};
use tessera_cluster::{CannotTake, ClusterFigures, RoutingView};
use tessera_config::special::ReplicaOf;
use tessera_config::{Config, Directive};
use tessera_engine::{
    Answer, Args, BackgroundSave, ClientInfo, ConfigChange, DebugRequest, Deferred, Event,
    EventSink, Facts, Fail, FailoverRequest, Host, ImportTask, Migration, Mode, Outcome, Park,
    PrimaryFacts, Promise, ReplicaFacts, Replication, ShutdownMode, SlotMigration, Users,
};
use tessera_resp::{Reply, Value};
use tessera_slot::{NodeId, Offset, SlotSet};
use tessera_store::Flushed;

/// The server, as commands reach it. The server owns the engine, which owns this.
pub(crate) struct ServerHost(Weak<Server>);

impl ServerHost {
    pub(crate) fn of(server: &Arc<Server>) -> ServerHost {
        ServerHost(Arc::downgrade(server))
    }

    fn server(&self) -> Arc<Server> {
        self.0.upgrade().expect("commands run as long as there is a server")
    }
}

/// Follows a primary from now on, or becomes one (`None`). Returns when the old primary's stream is
/// no longer applied.
pub(crate) fn follow(server: &Server, primary: Option<Primary>) {
    let engine = &server.engine;
    let Some(primary) = primary else {
        if !engine.mode().any(Mode::REPLICA) {
            return;
        }
        server.follow.set(None);
        // From here on the data is what it is.
        let was_incomplete = server.follow.is_incomplete();
        server.follow.set_incomplete(false);
        let mut world = engine.keyspace.enter_exclusive();
        let aof = &server.persistence.aof;
        if engine.take_own_changes() && engine.log.is_active() {
            // The history does not tell of what was changed here: whoever has read it has other
            // data.
            engine.log.adopt(random_id(), engine.log.offset(), 0);
            aof.note_replaced(server, &mut world, None);
        } else if engine.log.is_active() {
            engine.log.shift_replication_id(random_id());
            if was_incomplete {
                // A full synchronisation has failed: the file is still that of the data before it.
                aof.note_replaced(server, &mut world, None);
            } else {
                aof.note_renamed(server, &mut world);
            }
        }
        for mode in [Mode::REPLICA, Mode::READ_ONLY] {
            engine.set_mode(mode, false);
        }
        drop(world);
        server.disconnect_replicas();
        crate::system::logging::set_role(false);
        server.adjust_oom_score();
        tracing::info!("PRIMARY MODE enabled");
        return;
    };
    // After this no client's write is under way.
    let world = engine.keyspace.enter_exclusive();
    server.forget_asking();
    engine.log.set_replicated(true);
    engine.set_mode(Mode::REPLICA, true);
    engine.set_mode(Mode::READ_ONLY, engine.config().replication.replica_read_only);
    drop(world);
    // A client that waits for acknowledgements of this node's own history waits in vain, and so
    // does one that waits for a key to change.
    server.wake_waiting();
    engine.unblock_all(0);
    engine.hand_imports_over();
    crate::system::logging::set_role(true);
    server.adjust_oom_score();
    server.follow.set(Some(primary));
}

impl EventSink for ServerHost {
    fn happened(&self, event: &Event<'_>) {
        let server = self.server();
        server.engine.publish_event(event);
    }
}

impl Host for ServerHost {
    fn cluster(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome {
        let server = self.server();
        let Some(cluster) = &server.cluster else {
            reply.error("ERR This instance has cluster support disabled");
            return Outcome::Next;
        };
        let argv: Vec<&[u8]> = args.from(1).collect();
        cluster.command(&server.engine, client, &argv, may_wait, reply)
    }

    fn begin_slot_edits(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.begin_slot_edits();
        }
    }

    fn end_slot_edits(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.end_slot_edits();
        }
    }

    fn replicas_for_setslot(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail> {
        let server = self.server();
        let Some(cluster) = &server.cluster else { return Ok(None) };
        let argv: Vec<&[u8]> = args.from(1).collect();
        let timeout = cluster.check_set_slot(&server.engine, client, &argv).map_err(Fail::text)?;
        let replicas = server.replicas.that_take_setslot();
        Ok((replicas > 0).then_some((replicas, timeout)))
    }

    fn open_slots(&self) -> String {
        let server = self.server();
        server.cluster.as_ref().map_or_else(String::new, |cluster| cluster.open_slots())
    }

    fn slot_rivals(&self) -> String {
        let server = self.server();
        server.cluster.as_ref().map_or_else(String::new, |cluster| cluster.slot_rivals())
    }

    fn spared_field(&self) -> Option<String> {
        self.server().cluster.as_ref().map(|cluster| cluster.spared_field())
    }

    fn spared_slots(&self) -> SlotSet {
        self.server().cluster.as_ref().map_or(SlotSet::EMPTY, |cluster| cluster.spared_slots())
    }

    fn after_cluster(&self, client: &Arc<ClientInfo>, answer: Answer) -> Option<Answer> {
        let server = self.server();
        match &server.cluster {
            Some(cluster) => cluster.answer_when_idle(client, answer),
            None => Some(answer),
        }
    }

    fn reset_stats(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.reset_stats();
        }
    }

    fn routing(&self) -> Option<Arc<RoutingView>> {
        let server = self.server();
        server.cluster.as_ref()?.routing()
    }

    fn cluster_figures(&self) -> Option<ClusterFigures> {
        Some(self.server().cluster.as_ref()?.figures())
    }

    fn shutdown(&self, client: &Arc<ClientInfo>, mode: ShutdownMode) -> Result<(), Fail> {
        self.server().stop.ask(mode, Some(client));
        Ok(())
    }

    fn abort_shutdown(&self) -> bool {
        self.server().stop.abort()
    }

    fn warn(&self, line: &str) {
        tracing::warn!("{line}");
    }

    fn save(&self, client: &Arc<ClientInfo>) -> Result<(), Fail> {
        let server = self.server();
        if server.follow.is_incomplete() {
            return Err(Fail::text(crate::persistence::NOT_WHOLE));
        }
        match server.persistence.saves.begin(&server, Some(Arc::clone(client))) {
            true => Ok(()),
            false => Err(Fail::text("ERR Background save already in progress")),
        }
    }

    fn background_save(&self, how: BackgroundSave) -> Result<&'static str, Fail> {
        let server = self.server();
        server.persistence.saves.in_background(&server, how)
    }

    fn rewrite_aof(&self, in_transaction: bool) -> Result<&'static str, Fail> {
        let server = self.server();
        server.persistence.aof.rewrites.in_background(&server, in_transaction)
    }

    fn flushed(&self, waiting: Option<&Arc<ClientInfo>>) -> bool {
        let server = self.server();
        server.persistence.saves.note_flushed(&server, waiting)
    }

    fn last_save(&self) -> u64 {
        let server = self.server();
        server.persistence.saves.last()
    }

    fn is_load_brief(&self) -> bool {
        self.server().persistence.loading.is_brief()
    }

    fn disk_error(&self) -> String {
        let server = self.server();
        server.persistence.disk_error()
    }

    fn disconnect(&self, client: &ClientInfo) {
        let server = self.server();
        server.disconnect(client);
    }

    fn wake_for_chores(&self) {
        let server = self.server();
        if let Some(mailbox) = server.mailboxes.first() {
            mailbox.wake();
        }
    }

    fn wake(&self, thread: usize) {
        if !crate::io::is_own(thread) {
            let server = self.server();
            server.mailboxes[thread].wake();
        }
    }

    fn broadcast(&self, channel: &[u8], message: &[u8], sharded: bool) {
        let server = self.server();
        if let Some(cluster) = &server.cluster
            && cluster.published.add(channel, message, sharded)
        {
            cluster.look();
        }
    }

    fn hold_broadcasts(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.published.hold();
        }
    }

    fn release_broadcasts(&self) {
        if let Some(cluster) = &self.server().cluster
            && cluster.published.release()
        {
            cluster.look();
        }
    }

    fn answer(&self, client: &ClientInfo, answer: Answer) {
        let server = self.server();
        server.answer(client, answer);
    }

    fn replicate(
        &self,
        client: &Arc<ClientInfo>,
        primary: Option<(&str, u16)>,
        may_wait: bool,
    ) -> Result<Outcome, Fail> {
        let server = self.server();
        if server.handover.is_under_way() {
            return Err(Fail::text("ERR REPLICAOF not allowed while failing over."));
        }
        let primary = primary.map(|(host, port)| Primary { host: host.to_owned(), port, id: None });
        if primary.is_some() {
            // The client's next write is refused already: what it wrote would be lost in the
            // synchronisation.
            let read_only = server.engine.config().replication.replica_read_only;
            server.engine.set_mode(Mode::REPLICA, true);
            server.engine.set_mode(Mode::READ_ONLY, read_only);
        }
        // Following waits until the world is empty, in which this command still is: the client is
        // answered after that.
        let follower = Arc::clone(&server);
        let start = || {
            std::thread::Builder::new()
                .name("replicaof".to_owned())
                .spawn(move || {
                    follower.follow.carry_out(|order| {
                        follow(&follower, order.primary);
                        if let Some(client) = &order.client {
                            follower.complete(client, Value::ok());
                        }
                    });
                })
                .map(drop)
        };
        let order = Order { client: may_wait.then(|| Arc::clone(client)), primary };
        server
            .follow
            .order(order, start)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))?;
        // A client that does not wait must not be completed either: it may be waiting for something
        // else by then.
        Ok(if may_wait { Outcome::Wait(Park::Elsewhere) } else { Outcome::Next })
    }

    fn fail_over(&self, request: FailoverRequest) -> Result<(), Fail> {
        Handover::request(&self.server(), request)
    }

    fn replication(&self) -> Replication {
        let server = self.server();
        replication(&server)
    }

    fn replica_count(&self) -> usize {
        self.server().replicas.count()
    }

    fn acknowledged(&self, promise: Promise) -> usize {
        let server = self.server();
        server.acknowledged(promise)
    }

    fn is_on_disk(&self, offset: Offset) -> Option<bool> {
        let server = self.server();
        server.persistence.aof.synced().map(|synced| synced >= offset)
    }

    fn end_wait(&self, client: &ClientInfo) {
        let server = self.server();
        server.end_wait(client);
    }

    fn followed(&self) -> ReplicaOf {
        let server = self.server();
        server.followed()
    }

    fn defer(&self, client: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred> {
        let server = self.server();
        let queue = if deferred.is_lengthy() { &server.migrations } else { &server.deferred };
        queue.push(Arc::clone(client), deferred);
        None
    }

    fn migrate(&self, thread: usize, migration: &Migration) -> Result<bool, Fail> {
        let server = self.server();
        crate::migration::by_key::migrate(&server, thread, migration)
    }

    fn export_slots(&self, job: &Arc<SlotMigration>) -> Result<(), Fail> {
        crate::migration::export::start(&self.server(), job)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))
    }

    fn import_slots(&self, task: &Arc<ImportTask>) -> Result<(), Fail> {
        crate::migration::import::start(&self.server(), task)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))
    }

    fn expect_slots(&self, job: &SlotMigration) {
        if let Some(cluster) = &self.server().cluster {
            cluster.expect_slots(job.source);
        }
    }

    fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let server = self.server();
        server.cluster.as_ref().ok_or(CannotTake::Replica)?.take_slots(&job.slots, job.source)
    }

    fn clean_up(&self, job: &Arc<SlotMigration>) {
        if let Some(cluster) = &self.server().cluster {
            cluster.clean_up(job);
        }
    }

    fn close_links(&self, node: NodeId, to: bool, from: bool) {
        if let Some(cluster) = &self.server().cluster {
            cluster.close_links(node, to, from);
        }
    }

    fn is_dropping_keys(&self) -> bool {
        self.server().cluster.as_ref().is_some_and(|cluster| cluster.is_busy())
    }

    fn now(&self) -> tessera_slot::Millis {
        crate::system::time::unix()
    }

    fn migrate_connections(&self) -> usize {
        let server = self.server();
        server.migrate_connections.len()
    }

    fn rewrite_config(&self) -> Result<(), String> {
        let server = self.server();
        settings::rewrite(&server, false)
    }

    fn load_users(&self) -> Result<Users, String> {
        crate::process::users::load(&self.server())
    }

    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), String> {
        crate::process::users::save(&self.server(), lines)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail> {
        bytes.chunks_mut(32).for_each(|part| {
            part.copy_from_slice(&crate::server::random_bytes::<32>()[..part.len()]);
        });
        Ok(())
    }

    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        config: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, (&'static str, String)> {
        let server = self.server();
        let change = settings::prepare(server, changed, config)?;
        Ok(Box::new(change))
    }

    fn facts(&self) -> Facts {
        let server = self.server();
        crate::monitoring::status::facts(&server)
    }

    fn log(&self, level: u8, line: &str) {
        crate::system::logging::from_script(level, line);
    }

    fn clock_us(&self) -> u64 {
        crate::system::time::monotonic_us()
    }

    fn unix_us(&self) -> u64 {
        crate::system::time::unix_us()
    }

    fn stall(&self, time: std::time::Duration) -> Result<(), Fail> {
        self.server().halt.halt(time);
        Ok(())
    }

    fn debug(&self, request: DebugRequest) -> Result<(), Fail> {
        let server = self.server();
        match request {
            DebugRequest::Log(line) => tracing::info!("DEBUG LOG: {line}"),
            DebugRequest::LoadAof => {
                let reloaded = crate::persistence::reload(&server, server.mailboxes.len());
                reloaded.map_err(|error| {
                    tracing::error!("{error:#}");
                    Fail::text("ERR Error trying to load the AOF files, check server logs.")
                })?;
            }
            DebugRequest::Save => {
                if server.persistence.saves.save_and_wait(&server) == Saved::No {
                    return Err(Fail::text("ERR"));
                }
            }
            DebugRequest::Reload { flush, merge } => {
                let thread = server.mailboxes.len();
                let reloaded = crate::persistence::reload_snapshot(&server, thread, flush, merge);
                reloaded.map_err(|error| {
                    tracing::error!("{error:#}");
                    Fail::text("ERR Error trying to load the RDB dump, check server logs.")
                })?;
            }
            DebugRequest::RewriteAll => {
                settings::rewrite(&server, true).map_err(|why| Fail::text(format!("ERR {why}")))?;
            }
            DebugRequest::Segfault => crate::system::crash::segfault(),
            DebugRequest::Panic => panic!("DEBUG PANIC"),
            DebugRequest::PauseCron(on) => server.stop.pause(on),
            DebugRequest::AofFlushSleep(micros) => {
                server.persistence.aof.sleep_before_writes(micros)
            }
            DebugRequest::DropPackets(kind) => {
                if let Some(cluster) = &server.cluster {
                    cluster.filter.drop_type(kind);
                }
            }
            DebugRequest::RandomPings(on) => {
                if let Some(cluster) = &server.cluster {
                    cluster.event(tessera_cluster::Event::RandomPings(on));
                }
            }
            DebugRequest::CloseOnDrop(on) => {
                if let Some(cluster) = &server.cluster {
                    cluster.filter.close_on_drop(on);
                }
            }
            DebugRequest::ChangeReplicationId => {
                let mut world = server.engine.keyspace.enter_exclusive();
                // Once for the new name, once more so that the old one is no former name either.
                server.engine.log.shift_replication_id(random_id());
                server.engine.log.shift_replication_id(random_id());
                server.persistence.aof.note_renamed(&server, &mut world);
                drop(world);
                tracing::info!("Changing replication IDs after receiving change-repl-id");
            }
        }
        Ok(())
    }

    fn purge_memory(&self) {
        let server = self.server();
        server.purge.ask();
    }

    fn free_later(&self, flushed: Flushed) {
        let server = self.server();
        server.engine.keyspace.discards().flushed(flushed);
    }
}

fn replication(server: &Server) -> Replication {
    let primary = server.follow.shown().map(|(primary, status)| PrimaryFacts {
        host: primary.host,
        port: primary.port,
        link: status.as_ref().map(|status| status.link),
        is_up: status.as_ref().is_some_and(FollowStatus::is_up),
        error: server.follow.error(),
    });
    let replicas = server.replicas.all().into_iter().map(|replica| {
        let (ip, port) = replica.endpoint();
        let (state, offset, lag) = (replica.status.state, replica.status.offset, replica.lag());
        ReplicaFacts { ip, port, state, is_online: replica.online, offset, lag }
    });
    Replication { primary, replicas: replicas.collect(), failover: server.handover.state() }
}
