//! The environment of an engine, as its commands see it: routing and acknowledgements.
//!
//! Deliberately not here: whatever the simulated clients do not ask for (SHUTDOWN, REPLICAOF,
//! CONFIG).

use super::Bug;
use crate::rng::Rng;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;
use tessera_acl::{Users, UsersError};
use tessera_cluster::ClusterFigures;
use tessera_cluster::{CannotTake, Cluster, CommandContext, LinkId, Now, RoutingView};
use tessera_config::special::ReplicaOf;
use tessera_config::{Config, Directive, SetError};
use tessera_engine::{
    BackgroundSave, ClientInfo, ClientKind, ClusterHost, ConfigChange, DebugRequest, Deferred,
    DelayedReply, FailoverRequest, Host, HostStatus, ImportTask, Level, Migration, MigrationHost,
    Outcome, PersistenceHost, ProcessHost, Promise, ReplicaStatus, Replication, ReplicationHost,
    SettingsError, SettingsHost, ShutdownMode, SlotMigration, ThreadHost,
};
use tessera_log::Log;
use tessera_resp::Reply;
use tessera_slot::{Millis, NodeId, Offset, Slot, SlotSet};
use tessera_store::{Flushed, Keyspace};
use tessera_table::{Args, Fail};

/// The state that the node records for its engine.
#[derive(Default)]
pub(crate) struct Noted {
    pub(crate) routing: Option<Arc<RoutingView>>,
    /// The replicas that are online, with what they have acknowledged.
    pub(crate) acknowledged: BTreeMap<LinkId, Offset>,
    pub(crate) is_replica: bool,
    /// The node has promised to append no more: a manual failover.
    pub(crate) log_closed: bool,
    /// How far acknowledgements were asked for.
    asked_until: Offset,
    /// The cluster core, while the node does something.
    pub(crate) core: Option<Box<Cluster>>,
    /// Somebody has wanted something of it.
    pub(crate) core_acted: bool,
    pub(crate) now: Option<Now>,
    /// Keys are still to be deleted, or nodes.conf to be written, as the core wants it.
    pub(crate) is_dropping: bool,
    /// Migrations of slots: those that commands have ordered, those whose slots this node has
    /// claimed, and those whose keys are to be deleted.
    pub(crate) exports: Vec<Arc<SlotMigration>>,
    pub(crate) claimed: Vec<(NodeId, SlotSet)>,
    pub(crate) failed: Vec<Arc<SlotMigration>>,
    /// Whether the shard has durable writes, and the offset of the gate.
    pub(crate) is_durable: bool,
    pub(crate) committed: Option<Offset>,
    /// The replies to clients that were blocked.
    pub(crate) replies: Vec<(u64, DelayedReply)>,
    /// The search commands that wait for a thread.
    pub(crate) searches: Vec<(Arc<ClientInfo>, Deferred)>,
    /// For names that nobody can guess.
    pub(crate) names: Option<Rng>,
}

/// The host of an engine.
pub(crate) struct SimHost {
    log: Arc<Log>,
    keyspace: Arc<Keyspace>,
    bug: Option<Bug>,
    noted: Mutex<Noted>,
}

impl SimHost {
    pub(crate) fn new(log: Arc<Log>, keyspace: Arc<Keyspace>, bug: Option<Bug>) -> SimHost {
        SimHost { log, keyspace, bug, noted: Mutex::default() }
    }

    pub(crate) fn noted(&self) -> MutexGuard<'_, Noted> {
        self.noted.lock().expect("no thread has panicked with it")
    }

    /// The node is about to do something at this time.
    pub(crate) fn lend(&self, core: Option<Box<Cluster>>, now: Now, is_dropping: bool) {
        let mut noted = self.noted();
        (noted.core, noted.now, noted.is_dropping) = (core, Some(now), is_dropping);
    }

    /// The node has done it: gives the core back, whether something was wanted of it, and the slots
    /// that were claimed, by their migrations.
    pub(crate) fn take_back(&self) -> (Option<Box<Cluster>>, bool, Vec<(NodeId, SlotSet)>) {
        let mut noted = self.noted();
        let has_acted = std::mem::take(&mut noted.core_acted);
        (noted.core.take(), has_acted, std::mem::take(&mut noted.claimed))
    }

    /// Lets `act` have the cluster core, at the present time.
    pub(crate) fn with_core<T>(&self, act: impl FnOnce(&mut Cluster, Now) -> T) -> Option<T> {
        let (core, now) = {
            let mut noted = self.noted();
            noted.core_acted = true;
            (noted.core.take(), noted.now)
        };
        let mut core = core?;
        let result = act(&mut core, now?);
        self.noted().core = Some(core);
        Some(result)
    }

    fn context(&self, client: &ClientInfo) -> CommandContext<'_> {
        let by_primary = client.kind() == ClientKind::Primary;
        CommandContext { keyspace: self, way: Default::default(), by_primary, client: "sim" }
    }
}

impl tessera_cluster::Keyspace for SimHost {
    fn keys_in_slot(&self, slot: Slot) -> usize {
        self.keyspace.peek_len(slot)
    }

    fn is_empty(&self) -> bool {
        Slot::all().all(|slot| self.keys_in_slot(slot) == 0)
    }
}

impl Host for SimHost {}

impl ClusterHost for SimHost {
    fn cluster(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
        _: bool,
        reply: &mut Reply,
    ) -> Outcome {
        let argv: Vec<&[u8]> = args.from(1).collect();
        let value = self.with_core(|core, now| core.command(now, &self.context(client), &argv));
        reply.value(&value.expect("the core is lent while commands run"));
        Outcome::Next
    }

    fn begin_slot_edits(&self) {}

    fn end_slot_edits(&self) {}

    fn hand_slot_over(&self, client: &Arc<ClientInfo>, args: Args<'_>) -> Poll<Result<(), Fail>> {
        let argv: Vec<&[u8]> = args.from(1).collect();
        let progress =
            self.with_core(|core, now| core.hand_slot_over(now, &self.context(client), &argv));
        let progress = progress.expect("the core is lent while commands run");
        progress.map_err(|error| Fail::text(error.to_string()))
    }

    fn replicas_for_setslot(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail> {
        let argv: Vec<&[u8]> = args.from(1).collect();
        let checked = self.with_core(|core, _| core.check_set_slot(&self.context(client), &argv));
        let checked = checked.expect("the core is lent while commands run");
        let timeout = checked.map_err(|error| Fail::text(error.to_string()))?;
        let noted = self.noted();
        let replicas = noted.acknowledged.len();
        Ok((replicas > 0 || noted.is_durable).then_some((replicas, timeout)))
    }

    fn open_slots(&self) -> String {
        self.noted().core.as_ref().map_or_else(String::new, |core| core.open_slots())
    }

    fn stale_claimants(&self) -> String {
        self.noted().core.as_ref().map_or_else(String::new, |core| core.stale_claimants())
    }

    fn retained_field(&self) -> Option<String> {
        self.noted().core.as_ref().map(|core| core.retained_field())
    }

    fn retained_slots(&self) -> SlotSet {
        self.noted().core.as_ref().map_or(SlotSet::EMPTY, |core| core.retained_slots().clone())
    }

    fn after_cluster(&self, _: &Arc<ClientInfo>, reply: DelayedReply) -> Option<DelayedReply> {
        Some(reply)
    }

    fn reset_stats(&self) {}

    fn routing(&self) -> Option<Arc<RoutingView>> {
        self.noted().routing.clone()
    }

    fn cluster_figures(&self) -> Option<ClusterFigures> {
        None
    }

    fn broadcast(&self, _: &[u8], _: &[u8], _: bool, _: Option<Offset>) {}

    fn hold_broadcasts(&self) {}

    fn release_broadcasts(&self) {}

    fn close_links(&self, _: NodeId, _: bool, _: bool) {}
}

impl MigrationHost for SimHost {
    fn migrate(&self, _: usize, _: &Migration) -> Result<bool, Fail> {
        Err(Fail::text("IOERR error or timeout writing to target instance"))
    }

    fn migrate_connections(&self) -> usize {
        0
    }

    fn export_slots(&self, job: &Arc<SlotMigration>) -> Result<(), Fail> {
        self.with_core(|core, now| core.offer_slots(now, job.target));
        self.noted().exports.push(Arc::clone(job));
        Ok(())
    }

    fn import_slots(&self, _: &Arc<ImportTask>) -> Result<(), Fail> {
        Err(Fail::text("ERR This instance has cluster support disabled"))
    }

    fn expect_slots(&self, job: &SlotMigration) {
        self.with_core(|core, now| core.expect_slots(now, job.source, job.name));
    }

    fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let taken = self.with_core(|core, now| core.take_slots(now, &job.slots, job.source));
        taken.ok_or(CannotTake::Replica)??;
        self.noted().claimed.push((job.name, job.slots.clone()));
        Ok(())
    }

    fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let taken = self.with_core(|core, now| core.acquire_slots(now, &job.slots, job.name));
        taken.ok_or(CannotTake::Replica)??;
        self.noted().claimed.push((job.name, job.slots.clone()));
        Ok(())
    }

    fn clean_up(&self, job: &Arc<SlotMigration>) {
        self.noted().failed.push(Arc::clone(job));
    }

    fn is_dropping_keys(&self) -> bool {
        let noted = self.noted();
        noted.is_dropping || !noted.failed.is_empty()
    }
}

impl ReplicationHost for SimHost {
    fn replicate(
        &self,
        _: &Arc<ClientInfo>,
        _: Option<(&str, u16)>,
        _: bool,
    ) -> Result<Outcome, Fail> {
        Err(Fail::text("ERR not here"))
    }

    fn fail_over(&self, _: FailoverRequest) -> Result<(), Fail> {
        Err(Fail::text("ERR FAILOVER requires connected replicas."))
    }

    fn replication(&self) -> Replication {
        let noted = self.noted();
        let replicas = noted.acknowledged.values().map(|offset| ReplicaStatus {
            ip: String::new(),
            port: 0,
            state: "online",
            is_online: true,
            offset: *offset,
            lag: 0,
        });
        Replication { replicas: replicas.collect(), ..Replication::default() }
    }

    fn replica_count(&self) -> usize {
        self.replication().replicas.len()
    }

    /// As the server does it: replicas are asked, once for each end of the log.
    fn acknowledged(&self, Promise { replicas: wanted, offset, level }: Promise) -> usize {
        if level == Level::Committed {
            return usize::from(self.noted().committed >= Some(offset));
        }
        if self.bug == Some(Bug::WaitsForNobody) {
            return wanted;
        }
        let mut noted = self.noted();
        let reached = noted.acknowledged.values().filter(|acked| **acked >= offset).count();
        let may_ask = !noted.log_closed && !noted.is_replica && self.log.reader_count() > 0;
        let end = self.log.offset();
        if reached < wanted && may_ask && (end != noted.asked_until || end == Offset(0)) {
            noted.asked_until = self.log.append_control(&["REPLCONF", "GETACK", "*"]);
        }
        reached
    }

    fn followed(&self) -> ReplicaOf {
        ReplicaOf::default()
    }
}

impl PersistenceHost for SimHost {
    fn save(&self, _: &Arc<ClientInfo>) -> Result<(), Fail> {
        Err(Fail::text("ERR there is no disk here"))
    }

    fn background_save(&self, _: BackgroundSave) -> Result<&'static str, Fail> {
        Err(Fail::text("ERR there is no disk here"))
    }

    fn rewrite_aof(&self, _: bool) -> Result<&'static str, Fail> {
        Err(Fail::text("ERR there is no disk here"))
    }

    fn flushed(&self, _: Option<&Arc<ClientInfo>>) -> bool {
        false
    }

    fn last_save(&self) -> u64 {
        0
    }

    fn disk_error(&self) -> String {
        "MISCONF the data cannot be written to disk".to_owned()
    }

    fn is_load_brief(&self) -> bool {
        false
    }

    fn is_on_disk(&self, _: Offset) -> Option<bool> {
        None
    }
}

impl ThreadHost for SimHost {
    /// `Node::close_killed` finds the connection after each step.
    fn disconnect(&self, _: &ClientInfo) {}

    fn wake(&self, _: usize) {}

    fn wake_for_cleanup(&self) {}

    fn wake_waiting(&self) {}

    fn send_reply(&self, client: &ClientInfo, reply: DelayedReply) {
        self.noted().replies.push((client.id, reply));
    }

    fn end_wait(&self, _: &ClientInfo) {}

    fn defer(&self, client: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred> {
        if !deferred.is_search() {
            return Some(deferred);
        }
        self.noted().searches.push((Arc::clone(client), deferred));
        None
    }

    fn purge_memory(&self) {}

    fn free_later(&self, flushed: Flushed) {
        drop(flushed);
    }
}

impl tessera_engine::SentinelHost for SimHost {
    fn sentinel(&self, _: &[u8], _: Vec<Vec<u8>>) -> tessera_resp::Value {
        unreachable!("this is no Sentinel")
    }
}

impl SettingsHost for SimHost {
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        _: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, SetError> {
        let name = changed.first().map_or("", |directive| directive.name);
        Err(SetError::Refused { name: name.to_owned(), reason: "not here".to_owned() })
    }

    fn rewrite_config(&self) -> Result<(), SettingsError> {
        Err(SettingsError::NoConfigFile)
    }

    fn load_users(&self) -> Result<Users, SettingsError> {
        let error = std::io::Error::other("there is no disk here");
        Err(SettingsError::UsersNotLoaded(UsersError::Unreadable { path: String::new(), error }))
    }

    fn save_users(&self, _: &[Vec<u8>]) -> Result<(), SettingsError> {
        Err(SettingsError::UsersNotSaved)
    }
}

impl ProcessHost for SimHost {
    fn shutdown(&self, _: &Arc<ClientInfo>, _: ShutdownMode) -> Result<(), Fail> {
        Err(Fail::text("ERR not here"))
    }

    fn abort_shutdown(&self) -> bool {
        false
    }

    fn warn(&self, _: &str) {}

    fn log(&self, _: u8, _: &str) {}

    fn now(&self) -> Millis {
        self.noted().now.map_or(Millis(0), |now| now.unix)
    }

    fn clock_us(&self) -> u64 {
        0
    }

    fn unix_us(&self) -> u64 {
        self.now().0 * 1000
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail> {
        let mut noted = self.noted();
        let names = noted.names.as_mut().ok_or(Fail::text("ERR there are no names"))?;
        bytes.fill_with(|| names.next_u64() as u8);
        Ok(())
    }

    fn status(&self) -> HostStatus {
        HostStatus::default()
    }

    fn stall(&self, _: Duration) -> Result<(), Fail> {
        Err(Fail::text("ERR DEBUG SLEEP is not supported here"))
    }

    fn debug(&self, _: DebugRequest) -> Result<(), Fail> {
        Err(Fail::text("ERR this DEBUG subcommand is not supported here"))
    }
}
