//! Which maintenance notifications are due: changes of the topology in, notices out.
//!
//! A *start* makes a client relax its timeouts, and an *end* restores them. node-redis counts both,
//! and redis-py takes any end for the last. So at most one start is open. Each end closes it, and a
//! new start follows if other slots are still leaving.
//!
//! Both clients drop an SMIGRATED whose number they have seen from any node. So the number of a
//! move is a hash of facts that all nodes share: both owners, the slots, and the config epoch by
//! which the old owner held them. A node needs a higher epoch to get slots back, so these facts do
//! not repeat. The new owner's epoch would not do: CLUSTER SETSLOT tells of a move before the bus
//! tells of that.

use std::collections::BTreeMap;
use tessera_cluster::{ClientWay, NodeView, RoutingView};
use tessera_resp::{Protocol, Reply};
use tessera_slot::{NodeId, SlotRange, SlotSet, SlotState};
use xxhash_rust::xxh3::xxh3_64;

/// JavaScript's numbers are exact up to here.
const HIGHEST_NUMBER: u64 = (1 << 53) - 1;
/// The seconds within which FAILING_OVER says that the failover begins. It begins at once.
const BEGINS_WITHIN: i64 = 1;
/// The shards that fail over, as a JSON list. Lettuce needs it. Outside a cluster there is one.
const SHARDS: &[u8] = br#"["1"]"#;

/// A reason why slots, or the role of the primary, are about to leave this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Departure {
    /// The migration of this name sends whole slots.
    Export(NodeId),
    /// A planned failover has paused writes.
    Failover,
    /// A shutdown waits for a replica to take over.
    Shutdown,
}

/// A node with its slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Owner {
    pub(super) node: NodeView,
    pub(super) ranges: Vec<SlotRange>,
}

/// The owners of the slots, by their names.
pub(super) type Owners = BTreeMap<NodeId, Owner>;

/// The owners that clients may be told of. This node keeps silent about a claim of its own until a
/// majority has confirmed it: redis-py asks any node for the new map, and does so only once.
pub(super) fn owners_of(view: &RoutingView) -> Owners {
    let mut owners = Owners::new();
    for (range, node) in view.ranges() {
        let owner = || Owner { node: node.clone(), ranges: Vec::new() };
        owners.entry(node.id).or_insert_with(owner).ranges.push(range);
    }
    if let Some(me) = owners.get_mut(&view.myself().id).filter(|_| !view.provisional.is_empty()) {
        let confirmed = slots_of(&me.ranges).filter(|&slot| !view.provisional.contains(slot));
        me.ranges = confirmed.collect::<SlotSet>().ranges().collect();
    }
    owners
}

/// Slots that have gone from one node to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Move {
    pub(super) from: NodeView,
    pub(super) to: NodeView,
    pub(super) slots: Vec<SlotRange>,
}

impl Move {
    fn number(&self) -> u64 {
        let Move { from, to, slots } = self;
        number_of(&format!("{} {} {} {}", from.id, from.config_epoch.0, to.id, listed(slots)))
    }
}

/// A push, with its sequence number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Notice {
    /// SMIGRATING: these slots are about to leave this node.
    Migrating(u64, Vec<SlotRange>),
    /// SMIGRATED. Slots that have stayed move from their node to itself, since go-redis rejects
    /// an empty list.
    Migrated(u64, Box<Move>),
    /// FAILING_OVER, outside a cluster.
    FailingOver(u64),
    /// FAILED_OVER, whether the failover has succeeded or not.
    FailedOver(u64),
}

impl Notice {
    /// The push for a client that is connected this way. Nodes are named as in MOVED.
    pub(super) fn encode(&self, way: ClientWay) -> Vec<u8> {
        let (name, number, parts) = match *self {
            Notice::Migrating(number, _) => ("SMIGRATING", number, 3),
            Notice::Migrated(number, _) => ("SMIGRATED", number, 3),
            Notice::FailingOver(number) => ("FAILING_OVER", number, 4),
            Notice::FailedOver(number) => ("FAILED_OVER", number, 3),
        };
        let mut push = Reply::new(Protocol::Resp3);
        push.push(parts);
        push.bulk(name.as_bytes());
        push.integer(number as i64);
        match self {
            Notice::Migrating(_, slots) => push.bulk(listed(slots).as_bytes()),
            Notice::Migrated(_, moved) => {
                push.array(1);
                push.array(3);
                push.bulk(moved.from.endpoint_for(way).as_bytes());
                push.bulk(moved.to.endpoint_for(way).as_bytes());
                push.bulk(listed(&moved.slots).as_bytes());
            }
            Notice::FailingOver(_) => {
                push.integer(BEGINS_WITHIN);
                push.bulk(SHARDS);
            }
            Notice::FailedOver(_) => push.bulk(SHARDS),
        }
        push.buf
    }
}

/// The topology as clients know it. Each method gives the notices that are due, in their order.
#[derive(Debug, Default)]
pub(super) struct Notices {
    /// Makes the numbers of this process's own notices differ from those of any other process.
    seed: u64,
    /// The count of those notices.
    count: u64,
    /// The last owner of each slot. A slot that has none now stays with the one before.
    owners: Owners,
    /// This node, in a cluster.
    me: NodeId,
    /// This node's slots; `None` outside a cluster.
    mine: Option<SlotSet>,
    departures: BTreeMap<Departure, Vec<SlotRange>>,
    /// This node's slots whose keys move one by one.
    migrating: SlotSet,
    /// The start that has had no end yet.
    open: Option<Notice>,
}

impl Notices {
    /// `seed` is a random number.
    pub(super) fn new(seed: u64) -> Notices {
        Notices { seed, ..Notices::default() }
    }

    /// The start that has had no end yet.
    pub(super) fn open(&self) -> Option<&Notice> {
        self.open.as_ref()
    }

    /// Slots are about to leave. Only this node's count.
    pub(super) fn begin(&mut self, departure: Departure, slots: &SlotSet) -> Vec<Notice> {
        self.departures.insert(departure, slots.ranges().collect());
        self.settle()
    }

    /// A departure is over, with success or without.
    pub(super) fn end(&mut self, departure: Departure) -> Vec<Notice> {
        self.departures.remove(&departure);
        self.settle()
    }

    /// Slots have new states. Those that have left are told of with the view that follows.
    pub(super) fn note_states(&mut self, changes: &[(SlotRange, SlotState)]) -> Vec<Notice> {
        for (range, state) in changes {
            match state {
                SlotState::Migrating { .. } => {
                    range.slots().for_each(|slot| _ = self.migrating.insert(slot));
                }
                SlotState::Served if !self.migrating.is_empty() => {
                    range.slots().for_each(|slot| _ = self.migrating.remove(slot));
                }
                _ => {}
            }
        }
        self.settle()
    }

    /// The slots have these owners now. `me` is this node.
    pub(super) fn note_owners(&mut self, me: NodeId, owners: Owners) -> Vec<Notice> {
        let mine: SlotSet = owners.get(&me).iter().flat_map(|me| &me.ranges).copied().collect();
        self.migrating = self.migrating.iter().filter(|&slot| mine.contains(slot)).collect();
        self.me = me;
        self.mine = Some(mine);
        let moves = self.replace_owners(owners);
        if !moves.is_empty() {
            self.open = None;
        }
        let ends = moves.into_iter().map(|it| Notice::Migrated(it.number(), Box::new(it)));
        ends.chain(self.settle()).collect()
    }

    /// Takes the new owners, and gives the moves that have led to them.
    fn replace_owners(&mut self, mut owners: Owners) -> Vec<Move> {
        let (mut moves, mut unclaimed) = (Vec::new(), Vec::new());
        for (id, old) in std::mem::take(&mut self.owners) {
            if owners.get(&id).is_some_and(|new| new.ranges == old.ranges) {
                continue;
            }
            let mut left: SlotSet = old.ranges.iter().copied().collect();
            for new in owners.values() {
                if !new.ranges.iter().any(|range| left.meets(*range)) {
                    continue;
                }
                let theirs: SlotSet = new.ranges.iter().copied().collect();
                let taken = left.combined(&theirs, |left, theirs| left & theirs);
                left = left.combined(&theirs, |left, theirs| left & !theirs);
                if new.node.id != id {
                    let (from, to) = (old.node.clone(), new.node.clone());
                    moves.push(Move { from, to, slots: taken.ranges().collect() });
                }
            }
            if !left.is_empty() {
                unclaimed.push((old.node, left));
            }
        }
        // A node may hear that a primary has stepped down before it hears of the successor.
        for (node, left) in unclaimed {
            let kept = owners.remove(&node.id).map(|owner| owner.ranges).unwrap_or_default();
            let all: SlotSet = kept.into_iter().chain(left.ranges()).collect();
            owners.insert(node.id, Owner { node, ranges: all.ranges().collect() });
        }
        self.owners = owners;
        moves
    }

    /// Ends the open start if it no longer holds, and opens one if anything is leaving.
    fn settle(&mut self) -> Vec<Notice> {
        let leaving = self.leaving();
        let end = match &self.open {
            Some(Notice::Migrating(_, told)) if slots_of(told).any(|it| !leaving.contains(it)) => {
                let stayed = slots_of(told).filter(|&it| !leaving.contains(it)).collect();
                self.end_without_move(&stayed)
            }
            Some(Notice::FailingOver(_)) if self.departures.is_empty() => {
                Some(Notice::FailedOver(self.next_number()))
            }
            Some(_) => return Vec::new(),
            None => None,
        };
        self.open = if !leaving.is_empty() {
            Some(Notice::Migrating(self.next_number(), leaving.ranges().collect()))
        } else if self.mine.is_none() && !self.departures.is_empty() {
            Some(Notice::FailingOver(self.next_number()))
        } else {
            None
        };
        end.into_iter().chain(self.open.clone()).collect()
    }

    /// The end for slots that have stayed with this node.
    fn end_without_move(&mut self, slots: &SlotSet) -> Option<Notice> {
        let me = &self.owners.get(&self.me)?.node;
        let stay = Move { from: me.clone(), to: me.clone(), slots: slots.ranges().collect() };
        Some(Notice::Migrated(self.next_number(), Box::new(stay)))
    }

    /// This node's slots that are about to leave.
    fn leaving(&self) -> SlotSet {
        let Some(mine) = &self.mine else { return SlotSet::EMPTY };
        let named = self.departures.values().flat_map(|ranges| slots_of(ranges));
        named.chain(self.migrating.iter()).filter(|&slot| mine.contains(slot)).collect()
    }

    /// The number of a notice that only this node sends.
    fn next_number(&mut self) -> u64 {
        self.count += 1;
        number_of(&format!("{} {}", self.seed, self.count))
    }
}

/// Nodes of different versions must agree on this function.
fn number_of(facts: &str) -> u64 {
    xxh3_64(facts.as_bytes()) & HIGHEST_NUMBER
}

fn slots_of(ranges: &[SlotRange]) -> impl Iterator<Item = tessera_slot::Slot> {
    ranges.iter().flat_map(|range| range.slots())
}

/// As in `1,5-9`.
fn listed(ranges: &[SlotRange]) -> String {
    ranges.iter().map(SlotRange::to_string).collect::<Vec<_>>().join(",")
}
