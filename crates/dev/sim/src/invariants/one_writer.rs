//! No two nodes take writes for one slot for longer than a moment, whatever the network does.
//!
//! A node takes writes if it would acknowledge them. So it does not while a migration holds the
//! slot, nor with durable writes while it has no lease.

use super::one_owner;
use crate::faults::SLOWEST_SAVE;
use crate::net::HostId;
use crate::process::Host;
use std::collections::BTreeMap;
use tessera_slot::{Slot, SlotSet};

/// How long a slot may have two nodes that take writes, in milliseconds: some packets' ways and
/// ticks, and a save.
const MOMENT: u64 = 500 + SLOWEST_SAVE;

/// The slots that two nodes both serve.
#[derive(Debug, Default)]
struct Overlap {
    slots: SlotSet,
    /// Since when both take writes for one of them.
    since: Option<u64>,
}

/// The slots that each node serves, and their overlaps.
#[derive(Debug, Default)]
pub(crate) struct OneWriter {
    writers: BTreeMap<HostId, SlotSet>,
    overlaps: BTreeMap<[HostId; 2], Overlap>,
    /// The longest time that two have taken writes for one slot.
    longest: u64,
}

impl OneWriter {
    pub(crate) fn longest(&self) -> u64 {
        self.longest
    }

    pub(crate) fn stopped(&mut self, host: HostId) {
        self.writers.remove(&host);
        self.overlaps.retain(|pair, _| !pair.contains(&host));
    }

    pub(crate) fn check(
        &mut self,
        host: HostId,
        hosts: &[Host],
        exempt: &SlotSet,
        now: u64,
        seed: u64,
    ) {
        let Some(process) = &hosts[host].process else { return };
        if process.serves.is_empty() || process.writes_paused {
            self.stopped(host);
            return;
        }
        if self.writers.get(&host) != Some(&process.owned) {
            self.writers_changed(host, &process.owned);
        }
        for (pair, overlap) in self.overlaps.iter_mut().filter(|(pair, _)| pair.contains(&host)) {
            let both = pair.map(|it| &hosts[it]);
            let Some(slot) = contested(both, &overlap.slots, exempt, now) else {
                overlap.since = None;
                continue;
            };
            one_owner::check_writers(*pair, hosts, slot, now, seed);
            let since = *overlap.since.get_or_insert(now);
            self.longest = self.longest.max(now - since);
            assert!(
                now - since <= MOMENT,
                "{pair:?} take writes for slot {slot} since {since}, now {now}, seed {seed}"
            );
        }
    }

    fn writers_changed(&mut self, host: HostId, owned: &SlotSet) {
        for (other, slots) in self.writers.iter().filter(|(other, _)| **other != host) {
            let pair = [host.min(*other), host.max(*other)];
            let shared: SlotSet = owned.iter().filter(|slot| slots.contains(*slot)).collect();
            if shared.is_empty() {
                self.overlaps.remove(&pair);
            } else {
                self.overlaps.entry(pair).or_default().slots = shared;
            }
        }
        self.writers.insert(host, owned.clone());
    }
}

/// One of these slots for which both hosts take writes without an excuse.
fn contested(both: [&Host; 2], slots: &SlotSet, exempt: &SlotSet, now: u64) -> Option<Slot> {
    let is_excused = |host: &Host| host.was_forced(now) && !host.commits_writes();
    if both.iter().any(|host| is_excused(host) || !host.may_acknowledge(now)) {
        return None;
    }
    slots.iter().find(|&slot| !exempt.contains(slot) && both.iter().all(|it| it.runs_writes(slot)))
}
