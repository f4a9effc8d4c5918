//! Keys that this node holds in slots of other nodes, and that nobody needs any more.
//!
//! They are left when a primary fails before it has deleted the keys of slots that it gave away.
//! Its replica still has them when it takes over. A node that loads old files may have some, too.
//! A primary also keeps the keys of slots that it loses while its replica is taking over.
//!
//! They are deleted once their slots' owner has said, after this node became a primary, that the
//! slots are its own. Before that this node cannot know whether it should own them itself.
//!
//! Keys that came by MIGRATE are not orphaned, since they may be the only copy. They stay for
//! `--cluster fix`, also when their import was closed. Their slots are *retained* until they are
//! empty or belong to this shard. nodes.conf keeps these slots in a variable, which Redis and
//! Valkey pass over. A full synchronization brings them in a field of the payload.

use crate::node::Support;
use crate::nodes::Nodes;
use crate::ownership::open_slots::OpenSlots;
use crate::slot_sets::{common, minus, parse_range, union};
use tessera_slot::{Millis, Slot, SlotSet};

/// A reply that comes so long after the question was put, in milliseconds, is one to it.
const SURE_AFTER: u64 = 1000;

/// The owners that are still to be heard.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrphanedKeys {
    /// Since when this node is a primary, and the slots whose owners it has not heard since.
    looking: Option<(Millis, SlotSet)>,
    /// The slots that this shard may have begun to import key by key. A slot leaves the set
    /// when this shard owns it, or when it is closed and empty.
    retained: SlotSet,
}

impl OrphanedKeys {
    /// Reads [`OrphanedKeys::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<OrphanedKeys> {
        let mut ranges = text.split_terminator(':').map(parse_range);
        let retained = ranges.try_fold(SlotSet::EMPTY, |all, range| Some(union(&all, &range?)))?;
        Some(OrphanedKeys { looking: None, retained })
    }

    /// The retained slots whose import is not open, such as `7:9-12`. Empty if there are none.
    pub(crate) fn to_text(&self, open: &OpenSlots) -> String {
        let closed = minus(&self.retained, &open.imported());
        closed.ranges().map(|range| range.to_string()).collect::<Vec<_>>().join(":")
    }

    /// This replica has its primary's keys, and takes its [`OrphanedKeys::to_text`]. Redis and
    /// Valkey send none, so any of their keys may be the only copy.
    pub(crate) fn adopt(&mut self, text: Option<&str>) {
        self.retained =
            text.and_then(OrphanedKeys::parse).map_or(SlotSet::FULL, |theirs| theirs.retained);
    }

    /// Keys have come by MIGRATE to a slot of which this node did not know that it was open.
    pub(crate) fn spare(&mut self, slot: Slot) {
        self.retained.insert(slot);
    }

    pub(crate) fn retained(&self) -> &SlotSet {
        &self.retained
    }

    /// This node is a primary with keys that it may not need.
    pub(crate) fn look(&mut self, now: Millis) {
        self.looking = Some((now, SlotSet::FULL));
    }

    /// Spares the slots that are being imported, until this shard owns them. A replica of Redis
    /// spares all other shards' slots, since its primary does not tell it of imports.
    pub(crate) fn note_imports(&mut self, nodes: &Nodes, open: &OpenSlots) {
        let me = nodes.me();
        let primary = me.primary().and_then(|id| nodes.get(id)).unwrap_or(me);
        self.retained =
            minus(&union(&self.retained, &may_get_keys(nodes, open)), primary.slots.set());
    }

    /// Stops sparing the slots that have no keys and can get none. True if there were any.
    pub(crate) fn forget_empty(
        &mut self,
        nodes: &Nodes,
        open: &OpenSlots,
        is_empty: impl Fn(Slot) -> bool,
    ) -> bool {
        if self.retained.is_empty() {
            return false;
        }
        let closed = minus(&self.retained, &may_get_keys(nodes, open));
        let empty: SlotSet = closed.iter().filter(|slot| is_empty(*slot)).collect();
        self.retained = minus(&self.retained, &empty);
        !empty.is_empty()
    }

    /// Whether owners must still be heard.
    pub(crate) fn is_looking(&self) -> bool {
        self.looking.is_some()
    }

    /// Whether any keys in a slot are orphaned keys that are yet to be deleted.
    pub(crate) fn is_due(&self, slot: Slot) -> bool {
        let is_left = self.looking.as_ref().is_some_and(|(_, left)| left.contains(slot));
        is_left && !self.retained.contains(slot)
    }

    /// The slots whose owners have spoken since the last call.
    pub(crate) fn take_found(&mut self, nodes: &Nodes, open: &OpenSlots) -> SlotSet {
        let Some((since, left)) = &mut self.looking else { return SlotSet::EMPTY };
        if !nodes.me().is_primary() {
            self.looking = None;
            return SlotSet::EMPTY;
        }
        let mut found = SlotSet::EMPTY;
        for node in
            nodes.others().filter(|node| node.slots.meets(left) && !node.reported.is_provisional)
        {
            if node.heartbeat.pong_received.is_some_and(|pong| pong > since.plus(SURE_AFTER)) {
                found = union(&found, &common(node.slots.set(), left));
            }
        }
        // A retained slot is found later, if it turns out to hold keys of a failed atomic import.
        let found =
            minus(&minus(&minus(&found, open.disowned()), open.kept_slots()), &self.retained);
        let found = minus(&found, &open.undecided.all());
        *left = minus(&minus(left, &found), nodes.me().slots.set());
        if !nodes.others().any(|node| node.slots.meets(left)) {
            self.looking = None;
        }
        minus(&found, &open.imported())
    }
}

/// The slots in which MIGRATE may bring keys to this shard.
fn may_get_keys(nodes: &Nodes, open: &OpenSlots) -> SlotSet {
    match nodes.me().primary().and_then(|id| nodes.get(id)) {
        Some(primary) if primary.replicates_open_slots() == Support::No => SlotSet::FULL,
        _ => open.imported(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SLOTS, id, slots, three_shards};

    #[test]
    fn the_keys_of_a_slot_go_when_its_owner_has_spoken_since() {
        // Given: node 1 has become a primary at 5000, and imports a slot of node 2.
        let (mut nodes, mut open, mut orphans) =
            (three_shards(1), OpenSlots::default(), OrphanedKeys::default());
        open.import(Slot::from_low_bits(6000), id(2));
        orphans.look(Millis(5000));
        let reply = |nodes: &mut Nodes, byte, at| {
            nodes.get_mut(id(byte)).expect("it is there").heartbeat.pong_received =
                Some(Millis(at));
        };

        // When others answer questions that may be older, then nothing goes.
        [2, 3].into_iter().for_each(|byte| reply(&mut nodes, byte, 5900));
        assert_eq!(orphans.take_found(&nodes, &open), SlotSet::EMPTY);

        // When one replies later, then what it owns goes, but for what is on its way here.
        reply(&mut nodes, 2, 6001);
        let theirs = minus(&slots(SLOTS[1].clone()), &slots(6000..=6000));
        assert_eq!(orphans.take_found(&nodes, &open), theirs);
        assert!(orphans.is_looking());
        reply(&mut nodes, 2, 6500);
        reply(&mut nodes, 3, 6500);
        assert_eq!(orphans.take_found(&nodes, &open), slots(SLOTS[2].clone()), "each goes once");
        assert!(!orphans.is_looking());
    }

    #[test]
    fn a_replica_of_redis_spares_all_slots_of_other_shards() {
        for is_redis in [true, false] {
            let (mut nodes, mut orphans) = (three_shards(4), OrphanedKeys::default());
            let primary = nodes.get_mut(id(1)).expect("it is there");
            primary.heard(Millis(1));
            primary.dialect.light_headers = Support::from(!is_redis);
            orphans.note_imports(&nodes, &OpenSlots::default());
            let others = minus(&SlotSet::FULL, &slots(SLOTS[0].clone()));
            assert_eq!(orphans.retained, if is_redis { others } else { SlotSet::EMPTY });
        }
    }

    #[test]
    fn a_slot_is_retained_until_this_shard_has_owned_it() {
        let (nodes, mut orphans) = (three_shards(1), OrphanedKeys::default());
        let [own, other] = [0, 6000].map(Slot::from_low_bits);
        let mut open = OpenSlots::default();
        [own, other].into_iter().for_each(|slot| open.import(slot, id(2)));
        orphans.note_imports(&nodes, &open);
        open.end_all();
        orphans.note_imports(&nodes, &open);
        assert_eq!(orphans.retained, SlotSet::from_iter([other]));
    }

    #[test]
    fn a_slot_is_retained_as_long_as_it_has_keys_or_may_get_some() {
        let (nodes, mut open) = (three_shards(1), OpenSlots::default());
        let mut orphans = OrphanedKeys::parse("6000-6002").expect("a range");
        open.import(Slot::from_low_bits(6000), id(2));
        let is_empty = |slot: Slot| slot.number() != 6001;
        assert!(orphans.forget_empty(&nodes, &open, is_empty));
        assert_eq!(orphans.retained, slots(6000..=6001));
        assert!(!orphans.forget_empty(&nodes, &open, is_empty));
    }

    #[test]
    fn retained_slots_survive_as_text() {
        let (mut orphans, mut open) = (OrphanedKeys::default(), OpenSlots::default());
        open.import(Slot::from_low_bits(8), id(2));
        for (given, kept) in [(Some("7-12"), "7:9-12"), (Some(""), ""), (None, "0-7:9-16383")] {
            orphans.adopt(given);
            assert_eq!(orphans.to_text(&open), kept);
        }
        for wrong in [":", "9-7", "16384", "1,2"] {
            assert!(OrphanedKeys::parse(wrong).is_none(), "{wrong}");
        }
    }
}
