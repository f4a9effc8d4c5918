//! The slots of which this node may have the only copy of committed writes.
//!
//! Elections and handovers pass every committed write on. An operator's override does not, and
//! neither does a primary that has started from an old disk. A node that hears of such an event
//! marks its slots. Before it drops any of their keys, the driver writes its data to a file that
//! only a person deletes.
//!
//! nodes.conf has the slots as `onlyCopy 7:9-12`.

use crate::context::Context;
use crate::slot_sets::{common, minus, parse_range, union};
use crate::{Effect, LogLevel};
use tessera_slot::SlotSet;

/// The marked slots.
#[derive(Clone, Debug, Default)]
pub(crate) struct OnlyCopy {
    slots: SlotSet,
    /// The slots that the driver is setting aside.
    requested: Option<SlotSet>,
}

impl OnlyCopy {
    /// Reads the variable's value; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<OnlyCopy> {
        let mut ranges = text.split(':').map(parse_range);
        let slots = ranges.try_fold(SlotSet::EMPTY, |all, range| Some(union(&all, &range?)))?;
        Some(OnlyCopy { slots, requested: None })
    }

    /// The variable for nodes.conf, after a blank.
    pub(crate) fn to_vars(&self) -> String {
        let ranges: Vec<String> = self.slots.ranges().map(|range| range.to_string()).collect();
        if ranges.is_empty() { String::new() } else { format!(" onlyCopy {}", ranges.join(":")) }
    }

    /// `why` completes "because".
    pub(crate) fn mark(&mut self, slots: &SlotSet, why: &str, context: &mut Context) {
        if minus(slots, &self.slots).is_empty() {
            return;
        }
        self.slots = union(&self.slots, slots);
        context.save_durably();
        let text = format!(
            "This node may have the only copy of acknowledged writes, because {why}. It sets its \
             data aside before it drops any."
        );
        context.log(LogLevel::Warning, text);
    }

    /// The shard has all of this node's data, or an operator has given it up.
    pub(crate) fn clear(&mut self, context: &mut Context) {
        if !std::mem::take(&mut self.slots).is_empty() {
            context.save_durably();
        }
    }

    /// Whether the keys of these slots may be dropped. If not, the driver sets them aside.
    pub(crate) fn allows_dropping(&mut self, slots: &SlotSet, context: &mut Context) -> bool {
        if common(slots, &self.slots).is_empty() {
            return true;
        }
        if self.requested.is_none() {
            self.requested = Some(self.slots.clone());
            context.push(Effect::SetAside(Box::new(self.slots.clone())));
        }
        false
    }

    /// The driver has set the data aside.
    pub(crate) fn note_saved(&mut self, context: &mut Context) {
        if let Some(saved) = self.requested.take() {
            self.slots = minus(&self.slots, &saved);
            context.save_durably();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, effects, slots};

    #[test]
    fn marked_keys_are_dropped_only_after_they_were_set_aside() {
        let (mut copy, mut context) = (OnlyCopy::default(), context());
        copy.mark(&slots(5..=9), "of a test", &mut context);
        assert_eq!(effects(&mut context), (Vec::new(), true));
        assert!(copy.allows_dropping(&slots(0..=4), &mut context));
        for _ in 0..2 {
            assert!(!copy.allows_dropping(&slots(0..=5), &mut context));
        }
        assert_eq!(effects(&mut context).0, [Effect::SetAside(Box::new(slots(5..=9)))]);

        // The snapshot may have begun before these slots got their last writes.
        copy.mark(&slots(20..=20), "of a test", &mut context);
        copy.note_saved(&mut context);
        assert!(copy.allows_dropping(&slots(0..=19), &mut context));
        assert_eq!(copy.to_vars(), " onlyCopy 20");
        assert_eq!(OnlyCopy::parse("20").map(|read| read.slots), Some(slots(20..=20)));
    }
}
