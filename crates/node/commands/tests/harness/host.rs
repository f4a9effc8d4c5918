//! A host that notes what it is asked for.

use super::{FakeChange, FakeHost};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use tessera_acl::{Users, UsersError};
use tessera_cluster::{CannotTake, ClusterFigures, RoutingView};
use tessera_config::special::{PrimaryAddress, ReplicaOf};
use tessera_config::{Config, Directive, SetError};
use tessera_engine::*;
use tessera_resp::Reply;
use tessera_slot::{Millis, NodeId, Offset, SlotSet};
use tessera_store::Flushed;
use tessera_table::{Args, Fail};

impl Host for FakeHost {}

impl ClusterHost for FakeHost {
    fn cluster(
        &self,
        _: &Arc<ClientInfo>,
        args: Args<'_>,
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome {
        if !may_wait {
            self.note("at once");
        }
        self.note(String::from_utf8_lossy(args.at(1)).to_ascii_lowercase());
        reply.simple("CORE");
        Outcome::Next
    }

    fn begin_slot_edits(&self) {}

    fn end_slot_edits(&self) {}

    fn hand_slot_over(&self, _: &Arc<ClientInfo>, _: Args<'_>) -> Poll<Result<(), Fail>> {
        Poll::Ready(Ok(()))
    }

    fn replicas_for_setslot(
        &self,
        _: &Arc<ClientInfo>,
        _: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail> {
        Ok(None)
    }

    fn open_slots(&self) -> String {
        String::new()
    }

    fn stale_claimants(&self) -> String {
        String::new()
    }

    fn retained_field(&self) -> Option<String> {
        None
    }

    fn retained_slots(&self) -> SlotSet {
        SlotSet::EMPTY
    }

    fn after_cluster(&self, client: &Arc<ClientInfo>, reply: DelayedReply) -> Option<DelayedReply> {
        if !self.busy.load(Relaxed) {
            return Some(reply);
        }
        self.send_reply(client, reply);
        None
    }

    fn reset_stats(&self) {}

    fn routing(&self) -> Option<Arc<RoutingView>> {
        self.routing.lock().unwrap().clone()
    }

    fn cluster_figures(&self) -> Option<ClusterFigures> {
        None
    }

    fn broadcast(
        &self,
        channel: &[u8],
        message: &[u8],
        sharded: bool,
        _: Option<tessera_slot::Offset>,
    ) {
        let text = |bytes| String::from_utf8_lossy(bytes);
        self.note(format!("broadcast {} {} {sharded}", text(channel), text(message)));
    }

    fn hold_broadcasts(&self) {}

    fn release_broadcasts(&self) {}

    fn close_links(&self, _: NodeId, _: bool, _: bool) {}
}

impl MigrationHost for FakeHost {
    fn migrate(&self, _: usize, _: &Migration) -> Result<bool, Fail> {
        Err(Fail::text("IOERR error or timeout writing to target instance"))
    }

    fn migrate_connections(&self) -> usize {
        0
    }

    fn export_slots(&self, _: &Arc<SlotMigration>) -> Result<(), Fail> {
        Err(Fail::text("ERR This instance has cluster support disabled"))
    }

    fn import_slots(&self, _: &Arc<ImportTask>) -> Result<(), Fail> {
        Err(Fail::text("ERR This instance has cluster support disabled"))
    }

    fn expect_slots(&self, _: &SlotMigration) {}

    fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.take_slots(job)
    }

    fn take_slots(&self, _: &SlotMigration) -> Result<(), CannotTake> {
        Err(CannotTake::Replica)
    }

    fn clean_up(&self, _: &Arc<SlotMigration>) {}

    fn is_dropping_keys(&self) -> bool {
        false
    }
}

impl ReplicationHost for FakeHost {
    fn replicate(
        &self,
        _: &Arc<ClientInfo>,
        primary: Option<(&str, u16)>,
        _: bool,
    ) -> Result<Outcome, Fail> {
        self.note(format!("replicate {primary:?}"));
        Ok(Outcome::Next)
    }

    fn fail_over(&self, _: FailoverRequest) -> Result<(), Fail> {
        Err(Fail::text("ERR FAILOVER requires connected replicas."))
    }

    fn replication(&self) -> Replication {
        self.replication.lock().unwrap().clone()
    }

    fn replica_count(&self) -> usize {
        self.replication().replicas.len()
    }

    fn acknowledged(&self, Promise { offset, .. }: Promise) -> usize {
        self.awaited.lock().unwrap().push(offset);
        self.replicas.load(Relaxed)
    }

    fn followed(&self) -> ReplicaOf {
        ReplicaOf(Some(PrimaryAddress { host: "h".to_owned(), port: 7 }))
    }
}

impl PersistenceHost for FakeHost {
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

impl ThreadHost for FakeHost {
    fn disconnect(&self, client: &ClientInfo) {
        self.note(format!("disconnect {}", client.id));
    }

    fn wake(&self, _: usize) {}

    fn wake_for_cleanup(&self) {}

    fn wake_waiting(&self) {}

    fn send_reply(&self, client: &ClientInfo, reply: DelayedReply) {
        self.replies.lock().unwrap().push((client.id, reply.bytes));
    }

    fn end_wait(&self, client: &ClientInfo) {
        self.note(format!("end wait {}", client.id));
    }

    fn defer(&self, _: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred> {
        if !self.busy.load(Relaxed) {
            return Some(deferred);
        }
        self.deferred.lock().unwrap().push(deferred);
        None
    }

    fn purge_memory(&self) {}

    fn free_later(&self, flushed: Flushed) {
        drop(flushed);
    }
}

impl tessera_engine::SentinelHost for FakeHost {
    fn sentinel(&self, _: &[u8], _: Vec<Vec<u8>>) -> tessera_resp::Value {
        unreachable!("this is no Sentinel")
    }
}

impl SettingsHost for FakeHost {
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        _: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, SetError> {
        let names: Vec<&str> = changed.iter().map(|directive| directive.name).collect();
        self.note(format!("prepare {names:?}"));
        match *self.stubborn.lock().unwrap() {
            Some(name) if names.contains(&name) => {
                Err(SetError::Refused { name: name.to_owned(), reason: "it will not".to_owned() })
            }
            _ => Ok(Box::new(FakeChange(self))),
        }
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

impl ProcessHost for FakeHost {
    fn shutdown(&self, _: &Arc<ClientInfo>, mode: ShutdownMode) -> Result<(), Fail> {
        self.note(format!("shutdown {mode:?}"));
        Ok(())
    }

    fn abort_shutdown(&self) -> bool {
        false
    }

    fn warn(&self, _: &str) {}

    fn log(&self, _: u8, _: &str) {}

    fn now(&self) -> Millis {
        Millis(0)
    }

    fn clock_us(&self) -> u64 {
        0
    }

    fn unix_us(&self) -> u64 {
        0
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail> {
        bytes.fill(0xab);
        Ok(())
    }

    fn status(&self) -> HostStatus {
        let rates = Rates { commands: 12.4, bytes_in: 2048.0, ..Rates::default() };
        HostStatus { config_file: "/etc/x.conf".to_owned(), rates, ..HostStatus::default() }
    }

    fn stall(&self, time: std::time::Duration) -> Result<(), Fail> {
        self.note(format!("stall {time:?}"));
        Ok(())
    }

    fn debug(&self, request: DebugRequest) -> Result<(), Fail> {
        match request {
            DebugRequest::Save => Ok(()),
            request => {
                self.note(format!("debug {request:?}"));
                Err(Fail::text("ERR this DEBUG subcommand is not supported here"))
            }
        }
    }
}
