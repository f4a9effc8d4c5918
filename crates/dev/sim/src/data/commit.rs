//! Durable writes: the driver of [`Commit`], as `server/src/server/commit.rs` is.
//!
//! The server's threads wake each other when the gate moves. Here a node looks at all of it at the
//! end of each of its steps ([`Node::settle`]).

use super::node::Node;
use super::{Bug, Ctx, Data};
use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_cluster::{ClusterConfig, Event};
use tessera_config::table::persistence::AppendFsync;
use tessera_engine::Mode;
use tessera_replication::{Commit, CommitConfig, Gate, Local, Obstacle};
use tessera_slot::SlotSet;

/// `sync-replica-timeout`, in milliseconds.
const REPLICA_TIMEOUT: u64 = 1000;

impl Node {
    fn local(&self, ctx: &Ctx<'_>) -> Local {
        let config = CommitConfig {
            most_replicas: self.options.most_in_sync,
            least_replicas: self.options.least_in_sync,
            timeout: REPLICA_TIMEOUT,
            is_eligible: true,
            syncs_always: self.options.append_fsync == Some(AppendFsync::Always),
            writes_first: self.options.is_automatic,
        };
        let (now, end) = (ctx.now.mono, self.engine.log.offset());
        let takes_writes = !self.engine.mode().intersects(Mode::REPLICA);
        Local {
            now,
            end,
            file: self.file_progress(ctx),
            has_disk_error: false,
            takes_writes,
            config,
        }
    }

    /// Tells the commit something, and publishes what follows.
    pub(crate) fn change_commit<T>(
        &mut self,
        ctx: &Ctx<'_>,
        change: impl FnOnce(&mut Commit, &Local) -> T,
    ) -> T {
        let local = self.local(ctx);
        let result = change(&mut self.commit, &local);
        self.commit.look(&local, &mut self.requests);
        self.gate = self.commit.gate(&local);
        match ctx.bug {
            Some(Bug::NeedsNoLease) => self.gate.lease = Gate::OPEN.lease,
            Some(Bug::ShowsUncommitted) if self.is_replica() => {
                self.gate.offset = Gate::OPEN.offset
            }
            Some(Bug::KeepsGeneration) => self.gate.generation = 0,
            _ => {}
        }
        let (obstacle, mode) = (self.commit.obstacle(&local), self.engine.mode());
        for (flag, is_on) in [
            (Mode::DURABLE, self.gate.offset != Gate::OPEN.offset),
            (Mode::IN_SYNC, self.commit.is_on()),
            (Mode::FEW_IN_SYNC, obstacle == Some(Obstacle::FewReplicas)),
            (Mode::NO_WITNESSES, obstacle == Some(Obstacle::NoWitnesses)),
            (Mode::COMMIT_BEHIND, obstacle == Some(Obstacle::Backlog)),
        ] {
            if mode.intersects(flag) != is_on {
                self.engine.set_mode(flag, is_on);
            }
        }
        let mut noted = self.host.noted();
        (noted.committed, noted.is_durable) = (self.gate.offset, self.commit.is_on());
        result
    }

    /// The log was replaced.
    pub(crate) fn note_log_replaced(&mut self, ctx: &Ctx<'_>) {
        self.engine.migration.doubts.forget();
        self.change_commit(ctx, |commit, local| commit.replace_log(local.end));
    }

    /// Ends a step: moves the commit on, and sends what may leave now.
    pub(crate) fn settle(&mut self, ctx: &mut Ctx<'_>) {
        self.deliver_replies(ctx);
        let heard = self.host.noted().core.as_ref().and_then(|core| core.heard_inheritance());
        let is_due = self.host.noted().core.as_ref().is_some_and(|core| core.expects_inheritance());
        self.change_commit(ctx, |commit, local| {
            if is_due {
                commit.expect_inheritance(local.now);
            }
            heard.into_iter().for_each(|news| commit.note_inheritance(news, local));
        });
        if self.commit.is_on() {
            self.look_at_parked(ctx);
            self.deliver_replies(ctx);
            self.notify_replicas(ctx);
            self.send_to_all(ctx);
            self.acknowledge(ctx);
        }
        self.release_replies(ctx);
        let has_held = self.conns.values().any(|conn| !conn.held.is_empty());
        if has_held && self.commit.keeps_stopped_member() {
            self.change_commit(ctx, |commit, local| commit.note_waiting(local.now));
        }
        for request in std::mem::take(&mut self.requests) {
            self.host.with_core(|core, now| core.handle(now, Event::InSync(request)));
        }
        let stamp = ctx.now.mono;
        if let Some(offset) = self.pausing.take_if(|end| self.commit.may_report_pause(*end, stamp))
        {
            let event = Event::WritesPaused { offset, stamp };
            self.host.with_core(|core, now| core.handle(now, event));
        }
    }
}

impl Simulation {
    /// The configuration of the core on a host.
    pub(crate) fn config_of(&self, host: HostId) -> ClusterConfig {
        let machine = &self.hosts[host];
        let (is_durable, boot_id) = (machine.is_durable, 1 + machine.power_cuts);
        let compact_bus = self.config.compact_bus && !machine.has_full_packets;
        let config = machine.config.as_ref().unwrap_or(&self.config).clone();
        let options = self.data.as_ref().map(|data| data.options).unwrap_or_default();
        let (is_automatic, has_data_files) =
            (is_durable && options.is_automatic, options.append_fsync.is_some());
        ClusterConfig { is_durable, is_automatic, has_data_files, boot_id, compact_bus, ..config }
    }

    /// Whether the run has begun with durable writes.
    pub(crate) fn is_durable(&self) -> bool {
        self.data.as_ref().is_some_and(|data| data.options.is_durable)
    }

    /// The most replicas in an in-sync set.
    pub fn most_in_sync(&self) -> usize {
        self.data.as_ref().map_or(0, |data| data.options.most_in_sync)
    }

    /// Turns durable writes on or off on a host, also for its next processes.
    pub fn set_durable(&mut self, host: HostId, is_durable: bool) {
        self.note(host, format!("The operator sets durable writes to {is_durable}"));
        self.hosts[host].is_durable = is_durable;
        if self.hosts[host].process.is_some() {
            self.deliver(host, Event::ConfigChanged(Box::new(self.config_of(host))));
        }
    }

    /// Ends the promise of durable writes for these slots, whose data is lost. Their history so far
    /// is still judged.
    pub fn allow_loss(&mut self, slots: &SlotSet) {
        self.note(0, format!("The data of slots {slots:?} may be lost"));
        let Some(Data { oracle, transactors, .. }) = &mut self.data else { return };
        if let Some(all) = transactors {
            all.judge(oracle, self.hosts.len(), self.now);
        }
        oracle.lost = oracle.lost.combined(slots, |old, new| old | new);
    }

    /// The number of replies that wait for a commit on a host.
    pub fn held_replies(&self, host: HostId) -> u64 {
        let node = self.hosts[host].process.as_ref().and_then(|process| process.data.as_ref());
        node.map_or(0, |node| node.conns.values().map(|conn| conn.held.count()).sum())
    }
}
