//! The steps of a slot handover, and faults that they trigger.
//!
//! The simulator recognizes a step by the core's log line, and the grant by its bytes on the
//! migration link. A fault without a delay strikes before the next effect of the same batch.

use crate::marks::Mark;
use crate::net::{End, HostId};
use crate::simulation::{Happening, Simulation};
use tessera_slot::{Slot, SlotSet};

/// The word of the grant on the migration link.
const GRANT: &[u8] = b"FAILOVER-GRANTED";

/// A step of a handover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// The source has proposed the release.
    Releasing,
    /// The release is committed.
    Released,
    /// The source is about to send the grant, so a cut stalls it.
    Granting,
    /// The grant is on its way, and no cut stops it.
    Granted,
    /// The target has proposed to acquire the slots.
    Acquiring,
    /// The acquisition is committed.
    Acquired,
    /// The target has proposed to return the slots.
    Declining,
    /// The return is committed.
    Declined,
    /// A new leader has found an unfinished handover.
    Resuming,
}

impl Step {
    /// The steps of an undisturbed move of whole slots, in order.
    pub const USUAL: [Step; 6] = [
        Step::Releasing,
        Step::Released,
        Step::Granting,
        Step::Granted,
        Step::Acquiring,
        Step::Acquired,
    ];
    /// Every step.
    pub const ALL: [Step; 9] = [
        Step::Releasing,
        Step::Released,
        Step::Granting,
        Step::Granted,
        Step::Acquiring,
        Step::Acquired,
        Step::Declining,
        Step::Declined,
        Step::Resuming,
    ];

    fn log_prefix(self) -> Option<&'static str> {
        match self {
            Step::Releasing => Some("Releasing slots"),
            Step::Released => Some("Released slots"),
            Step::Granting | Step::Granted => None,
            Step::Acquiring => Some("Acquiring slots"),
            Step::Acquired => Some("Acquired slots"),
            Step::Declining => Some("Declining slots"),
            Step::Declined => Some("Declined slots"),
            Step::Resuming => Some("Resuming the handover of slots"),
        }
    }
}

/// The two ends of a move. At a step, one of them is the host that has taken it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parties {
    /// The host that gives the slots.
    pub source: HostId,
    /// The host that gets them.
    pub target: HostId,
}

pub(crate) type Fault = Box<dyn FnOnce(&mut Simulation, Parties)>;

/// A fault that waits for a step.
pub(crate) struct Trigger {
    step: Step,
    delay: u64,
    fault: Fault,
}

impl Simulation {
    /// Causes a fault once, `delay` milliseconds after any node next reaches a step. The fault must
    /// not let time pass.
    pub fn arm(
        &mut self,
        step: Step,
        delay: u64,
        fault: impl FnOnce(&mut Simulation, Parties) + 'static,
    ) {
        self.triggers.push(Trigger { step, delay, fault: Box::new(fault) });
    }

    /// Whether a fault waits for this step.
    pub fn is_armed(&self, step: Step) -> bool {
        self.triggers.iter().any(|trigger| trigger.step == step)
    }

    /// Drops the faults that still wait for their steps. Those already triggered strike first.
    pub fn disarm(&mut self) {
        self.triggers.clear();
        self.run_until(self.now.max(self.last_strike));
    }

    /// Exempts these slots from the invariants of one owner and one writer. Only a test may grant
    /// that: the product must not be able to excuse its own faults.
    pub fn allow_two_owners(&mut self, slots: &SlotSet) {
        self.invariants.exempt(slots);
    }

    /// An operator or autopilot has ordered a move.
    pub(crate) fn note_move(&mut self, slots: &SlotSet, parties: Parties) {
        self.invariants.move_ordered(slots);
        self.moves.push((slots.clone(), parties));
    }

    /// An operator sends SETSLOT to a host.
    pub(crate) fn note_set_slot(&mut self, host: HostId, slot: Slot, order: &str) {
        self.note(host, format!("The operator sends SETSLOT {slot} {order}"));
        self.invariants.move_ordered(&SlotSet::from_iter([slot]));
        let Some(name) = order.strip_prefix("IMPORTING ") else { return };
        let is_named = |it: &HostId| self.id(*it).is_some_and(|id| name.contains(&id.to_string()));
        if let Some(source) = (0..self.host_count()).find(is_named) {
            self.note_move(&SlotSet::from_iter([slot]), Parties { source, target: host });
        }
    }

    /// The core on a host has logged a line.
    pub(crate) fn read_log_line(&mut self, host: HostId, line: &str) {
        if line.starts_with("Migrating to orphaned primary") {
            self.marks.hit(Mark::ReplicaMigration);
        }
        if line.starts_with("Changing the voters") {
            self.marks.hit(Mark::VotersChange);
        }
        if line.starts_with("No majority has confirmed the shared settings") {
            self.note_saved_copy(host);
        }
        for step in Step::ALL {
            if let Some(slots) = step.log_prefix().and_then(|prefix| slots_after(prefix, line)) {
                if matches!(step, Step::Released | Step::Acquiring | Step::Declined) {
                    self.invariants.released(&slots);
                }
                self.reach(step, self.parties_at(host, &slots));
            }
        }
    }

    /// The ends of the last move of these slots, with a host in the place of its shard's end.
    fn parties_at(&self, host: HostId, slots: &SlotSet) -> Parties {
        let is_sibling = |other| self.shard_id(other) == self.shard_id(host);
        for (moved, parties) in self.moves.iter().rev() {
            if !slots.iter().any(|slot| moved.contains(slot)) {
                continue;
            }
            if is_sibling(parties.source) {
                return Parties { source: host, ..*parties };
            }
            if is_sibling(parties.target) {
                return Parties { target: host, ..*parties };
            }
        }
        Parties { source: host, target: host }
    }

    /// Sends bytes over a migration link.
    pub(crate) fn send_to_target(&mut self, end: End, bytes: Vec<u8>) {
        let is_grant = bytes.windows(GRANT.len()).any(|word| word == GRANT);
        let (true, Some(far)) = (is_grant, self.net.far_end(end)) else {
            return self.send(end, bytes.into());
        };
        let parties = Parties { source: end.host, target: far.host };
        self.reach(Step::Granting, parties);
        if self.is_there(end) {
            self.note(end.host, format!("The grant is sent to host {}", far.host));
            self.send(end, bytes.into());
            self.reach(Step::Granted, parties);
        }
    }

    fn reach(&mut self, step: Step, parties: Parties) {
        self.marks.hit(Mark::Step(step));
        let Some(index) = self.triggers.iter().position(|it| it.step == step) else { return };
        let Trigger { delay, fault, .. } = self.triggers.remove(index);
        if delay == 0 {
            self.strike(fault, parties);
        } else {
            self.last_strike = self.last_strike.max(self.now + delay);
            self.schedule(self.now + delay, parties.source, 0, Happening::Fault(fault, parties));
        }
    }

    pub(crate) fn strike(&mut self, fault: Fault, parties: Parties) {
        self.marks.hit(Mark::TriggeredFault);
        fault(self, parties);
    }
}

/// The slots that a line names after its prefix, as in `Released slots 0-5,9 to …`.
fn slots_after(prefix: &str, line: &str) -> Option<SlotSet> {
    let ranges = line.strip_prefix(prefix)?.split_whitespace().next()?;
    let mut numbers = Vec::new();
    for range in ranges.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        numbers.extend(first.parse::<u16>().ok()?..=last.parse().ok()?);
    }
    numbers.into_iter().map(Slot::new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_names_its_slots() {
        let line = "Released slots 0-2,9 to shard 7";
        let slots = [0, 1, 2, 9].into_iter().map(Slot::new).collect();
        assert_eq!(slots_after("Released slots", line), slots);
        assert_eq!(slots_after("Releasing slots", line), None);
    }
}
