//! Judges the moments at which `target-sync-replicas auto` gives acknowledged writes up.

use super::Rule;
use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_config::table::persistence::AppendFsync;
use tessera_slot::{Slot, SlotSet};

impl Simulation {
    /// The number of times that a shard has restarted from its best copy.
    pub fn salvages(&self) -> u64 {
        self.data.as_ref().map_or(0, |data| data.salvages)
    }

    /// A host has logged such a restart, in a line that names the last in-sync set. Its slots may
    /// have lost writes now, which the faults must explain.
    pub(crate) fn judge_salvage(&mut self, host: HostId, line: &str) {
        let Some(append_fsync) = self.data.as_ref().map(|data| data.options.append_fsync) else {
            return;
        };
        let is_named = |it: &HostId| self.id(*it).is_some_and(|id| line.contains(&id.to_string()));
        let members: Vec<HostId> = (0..self.host_count()).filter(is_named).collect();
        let has_lost_files = |it: &HostId| {
            self.has_restarted_empty(*it)
                || self.has_changed_shard(*it)
                || self.hosts[*it].power_cuts > 0 && append_fsync != Some(AppendFsync::Always)
        };
        // A replica may be killed before it has rewritten its file after a full resync.
        let has_excuse = |it: &HostId| {
            has_lost_files(it) || self.has_crashed(*it) || self.config_of(*it).replica_no_failover
        };
        let is_explained = append_fsync.is_none()
            || members.iter().any(has_lost_files) && members.iter().all(has_excuse);
        let (slots, now) = (self.slots_with_keys_in_shard_of(host), self.now);
        if is_explained {
            self.allow_loss(&slots);
        }
        let Some(data) = &mut self.data else { return };
        data.salvages += 1;
        if !is_explained {
            let text = format!("host {host} gives writes up, although {members:?} had their files");
            data.oracle.violated(Rule::Durable, now, text);
        }
    }

    /// The slots that a shard owns, has released, or is importing.
    fn slots_with_keys_in_shard_of(&self, host: HostId) -> SlotSet {
        let mut slots = SlotSet::EMPTY;
        for node in self.shard_members(host).into_iter().filter_map(|it| self.cluster(it)) {
            slots = slots.combined(node.claims().slots, |all, own| all | own);
            let Some(view) = node.routing_view() else { continue };
            slots = slots.combined(&view.undecided, |all, undecided| all | undecided);
            // The primary that claims them may be down.
            let followed: SlotSet = Slot::all().filter(|&it| view.is_replicated_here(it)).collect();
            slots = slots.combined(&followed, |all, followed| all | followed);
            let open = node.open_slots();
            let is_imported =
                |slot: &Slot| open.split(',').any(|it| it.starts_with(&format!("{slot}<")));
            let imported: SlotSet = self.slots_in_use().into_iter().filter(is_imported).collect();
            slots = slots.combined(&imported, |all, imported| all | imported);
        }
        slots
    }
}
