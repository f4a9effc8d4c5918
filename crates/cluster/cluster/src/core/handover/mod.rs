//! The handover of slots between shards. docs/internals/protocols.md gives the reasons.
//!
//! 1. The source stops serving the slots, and commits their *release*.
//! 2. The target commits that it *acquires* them, and serves. Without their keys it *declines*.
//! 3. The source deletes its keys when it hears of the acquire, or serves again after a decline.
//!
//! `whole.rs` and `by_key.rs` start a handover, and `gossip.rs` spreads committed entries.
//! `overrides.rs` has the changes that skip these steps, and `by_epoch.rs` the cutover of mixed
//! clusters. Not here: the entries (`ownership`) and their commit (`in_sync/slots.rs`).

mod by_epoch;
mod by_key;
mod gossip;
mod overrides;
#[cfg(test)]
mod tests;
mod whole;

use super::Cluster;
use crate::LogLevel;
use crate::context::Step;
use crate::node::{Node, ShardId};
use crate::ownership::entry::{Entry, Owner, Transfer};
use crate::ownership::table::SlotTable;
use crate::ownership::versions::Undecided;
use crate::slot_sets::{common, minus, to_text, union};
pub use by_epoch::CannotTake;
pub use by_key::{SlotCheck, SlotContent};
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId, Slot, SlotSet};
pub use whole::{Release, ReleaseProgress};

/// A release is declined if its import has shown no life for this long, in milliseconds.
const DECLINE_AFTER: u64 = 1000;
/// How often the voters are asked for the outcome of a release, in milliseconds.
const ASK_EVERY: u64 = 500;

/// Why the keys of lost slots are set aside.
pub(super) const OVERRIDDEN_SLOTS: &str = "another shard has taken slots without a handover";

/// The state of this node's handovers that a restart may forget.
#[derive(Clone, Debug, Default)]
pub(super) struct Handovers {
    /// The undecided releases from and to this shard, and since when each has been idle.
    releases: BTreeMap<Owner, Millis>,
    asked_at: Millis,
    /// The entries that this process has proposed last.
    proposal: SlotTable,
    /// The SETSLOT NODE commands that wait.
    requests: BTreeMap<Slot, by_key::Request>,
    checks: BTreeMap<Slot, by_key::Check>,
    checks_begun: u64,
    /// This shard's entries that another node's entries contradict.
    contradicted: SlotTable,
    /// The entries of other shards that a large cluster takes with the next tick.
    postponed: SlotTable,
    /// When a ping last carried all entries.
    sent_all_at: Millis,
}

impl Cluster {
    fn entries(&self) -> &SlotTable {
        self.open.versions.table()
    }

    /// The entries of this shard's record that are not known to be committed.
    fn proposed_entries(&self) -> SlotTable {
        let written = self.in_sync.slots_of(self.nodes.me().shard);
        written.map(|slots| slots.newer_than(self.entries())).unwrap_or_default()
    }

    /// The primary that gets slots if this primary's proposed release is committed. That may happen
    /// long after the migration has given up.
    pub(super) fn proposed_target(&self) -> Option<NodeId> {
        let is_proposing = self.nodes.me().is_primary()
            && !self.in_sync.is_unsure()
            && !self.open.undecided.proposed.is_empty();
        if !is_proposing {
            return None;
        }
        let to = self.proposed_entries().iter().find_map(|(_, entry)| match entry.owner {
            Owner::Released { to, .. } => Some(to),
            Owner::Shard(_) | Owner::ByEpoch(_) => None,
        })?;
        let mut primaries = self.nodes.others().filter(|node| node.is_primary());
        primaries.find(|node| node.shard == to && !node.has_failed()).map(|node| node.id)
    }

    /// Whether any slot has an entry, here or in this shard's record.
    pub(super) fn has_entries(&self) -> bool {
        !self.entries().is_empty() || self.in_sync.slots_of(self.nodes.me().shard).is_some()
    }

    /// Whether slots move between this node and another by a handover.
    fn hands_over_with(&self, peer: &Node) -> bool {
        let me = self.nodes.me();
        // Older releases could leave two asynchronous shards with one id.
        let shares_id = |node: &Node| {
            let mut voters = self.nodes.iter().filter(|it| it.serves_slots() && it.is_healthy());
            voters.any(|other| other.shard == node.shard && other.id != node.id)
        };
        let is_ambiguous = peer.shard == me.shard || shares_id(me) || shares_id(peer);
        !self.nodes.is_mixed() && (self.in_sync.is_on() || !is_ambiguous)
    }

    /// Whether this shard has no keys that must survive.
    pub(super) fn is_shard_empty(&self) -> bool {
        let me = self.nodes.me();
        if me.slots.len() > self.open.undecided.incoming.len() || !self.open.importing().is_empty()
        {
            return false;
        }
        let latest = self.entries().merged(&self.proposed_entries());
        latest.iter().all(|(_, entry)| entry.owner.keys_at() != Some(me.shard))
    }

    /// Whether this replica may have the last copy of released slots. Its lost primary does not
    /// list them, so tools take the shard for empty.
    pub(super) fn guards_released_keys(&self) -> bool {
        let me = self.nodes.me();
        let primary = me.primary().and_then(|id| self.nodes.get(id));
        me.is_replica()
            && !self.open.undecided.outgoing.is_empty()
            && !primary.is_some_and(Node::is_healthy)
    }

    fn may_propose(&self) -> bool {
        self.in_sync.may_propose() && self.nodes.me().is_primary()
    }

    fn propose(
        &mut self,
        verb: &str,
        slots: &SlotSet,
        step: impl Fn(Option<Entry>) -> Option<Entry>,
    ) {
        let entries = self.entries().map(slots, step);
        self.in_sync.propose(&entries, self.open.versions.table(), &mut self.context);
        self.handovers.proposal = entries;
        self.log_slots(LogLevel::Notice, verb, slots, "by a record of my shard.");
        self.note_undecided();
    }

    fn propose_release(&mut self, slots: &SlotSet, to: ShardId, transfer: Transfer) {
        let from = self.nodes.me().shard;
        assert_ne!(from, to, "a shard releases slots to itself");
        self.propose("Releasing", slots, |entry| Some(Entry::released(entry, from, to, transfer)));
    }

    fn log_slots(&mut self, level: LogLevel, verb: &str, slots: &SlotSet, rest: &str) {
        if !slots.is_empty() {
            self.context.log(level, format!("{verb} slots {} {rest}", to_text(slots)));
        }
    }

    /// A record of this primary is committed. True if all nodes are to hear of its entries.
    pub(super) fn take_committed(&mut self, entries: &SlotTable) -> bool {
        let news = entries.newer_than(self.entries());
        if news.is_empty() {
            return false;
        }
        let mine = self.nodes.me().shard;
        let inherited = news.newer_than(&self.handovers.proposal).slots(Owner::is_binding);
        let released = news.slots(|owner| owner.is_released_from(mine));
        let acquired = news.slots(|owner| owner == Owner::Shard(mine));
        let declined =
            minus(&common(&news.slots(|_| true), &self.open.undecided.incoming), &acquired);
        self.log_slots(LogLevel::Notice, "Resuming the handover of", &inherited, "in a new term.");
        self.log_slots(LogLevel::Notice, "Released", &released, "to another shard.");
        self.log_slots(LogLevel::Notice, "Acquired", &acquired, "for my shard.");
        self.log_slots(LogLevel::Warning, "Declined", &declined, "because their import has ended.");
        self.learn(&news);
        if !acquired.is_empty() {
            // A restart must not withdraw the acquire from here on.
            self.context.save_durably();
            self.context.want(Step::Hurry);
            self.raise_epoch_for_tools();
        }
        true
    }

    /// Stock tools and nodes take the claim with the highest config epoch for the newest.
    fn raise_epoch_for_tools(&mut self) {
        if self.nodes.me().is_primary()
            && !self.may_be_replaced()
            && !self.open.has_provisional_claim()
        {
            self.ownership().bump_epoch();
        }
    }

    /// Takes committed entries, and gives up the slots that they take from this shard.
    fn learn(&mut self, entries: &SlotTable) {
        let news = entries.newer_than(self.entries());
        if news.is_empty() {
            return;
        }
        self.note_undecided();
        let held = self.held_slots();
        let incoming = self.open.undecided.incoming.clone();
        let unreleased = self.unreleased_among(&news);
        self.ownership().take_entries(&news);
        self.note_undecided();
        let gone = minus(&held, &self.held_slots());
        if self.in_sync.is_on() {
            self.only_copy.mark(&common(&gone, &unreleased), OVERRIDDEN_SLOTS, &mut self.context);
        }
        if !gone.is_empty() {
            self.give_up(&gone, &minus(&gone, &incoming));
        }
        let left = news.slots(|owner| !owner.is_binding());
        if self.nodes.me().slots.meets(&left) && self.nodes.is_mixed() {
            self.raise_epoch_for_tools();
        }
    }

    /// The slots whose new entries do not follow from a release of this shard. A leader's record
    /// has every release, but other nodes recognize only an override.
    fn unreleased_among(&self, news: &SlotTable) -> SlotSet {
        let overrides = news.zip(self.entries(), |new, old| {
            new.filter(|new| old.is_some_and(|old| new.overrides(old)))
        });
        let overridden = overrides.slots(|_| true);
        if !self.may_propose() {
            return overridden;
        }
        let mine = Owner::Shard(self.nodes.me().shard);
        union(&overridden, &self.entries().slots(|owner| owner == mine))
    }

    /// Takes the entries in a ping. Each change costs time for all entries, and a large cluster
    /// moves many slots at once, so those of other shards are taken together.
    fn take_entries_of_peer(&mut self, entries: &SlotTable) {
        let news = entries.newer_than(self.entries());
        if news.is_empty() {
            return;
        }
        if self.nodes.is_bystander() && !self.is_party_to(&news) {
            self.handovers.postponed = self.handovers.postponed.merged(&news);
        } else {
            self.learn_from_peer(&news);
        }
    }

    /// Whether any of these entries is for slots that this shard has or gets.
    fn is_party_to(&self, entries: &SlotTable) -> bool {
        let (mine, held) = (self.nodes.me().shard, self.held_slots());
        entries.iter().any(|(range, Entry { owner, .. })| {
            owner.listed_at() == mine || owner.is_released_to(mine) || held.meets(range)
        })
    }

    pub(super) fn take_postponed_entries(&mut self) {
        let postponed = std::mem::take(&mut self.handovers.postponed);
        self.learn_from_peer(&postponed);
    }

    /// Takes the entries of another node, except those that contradict this shard's own. Only
    /// damage or two overrides at once produce such entries.
    fn learn_from_peer(&mut self, entries: &SlotTable) {
        let news = entries.newer_than(self.entries());
        if news.is_empty() {
            return;
        }
        let mine = Owner::Shard(self.nodes.me().shard);
        let contradicted = self.entries().zip(&news, |known, new| {
            known
                .filter(|known| known.owner == mine && new.is_some_and(|it| it.contradicts(*known)))
        });
        self.learn(&news.zip(&contradicted, |new, own| if own.is_some() { None } else { new }));
        self.handovers.contradicted = self.handovers.contradicted.merged(&contradicted);
    }

    /// Commits a higher version of the contradicted entries, which all other nodes then take.
    fn reaffirm_slots(&mut self) {
        if self.handovers.contradicted.is_empty() {
            return;
        }
        let is_current = |own: Option<Entry>, known| if own == known { own } else { None };
        self.handovers.contradicted = self.handovers.contradicted.zip(self.entries(), is_current);
        let slots = self.handovers.contradicted.slots(|_| true);
        if slots.is_empty() || !self.serves(&slots) {
            return;
        }
        self.in_sync.prepare_proposals(&mut self.context);
        if self.may_propose() {
            let why = "because another node names another owner. Its nodes.conf may be damaged.";
            self.log_slots(LogLevel::Warning, "Defending", &slots, why);
            self.propose("Reaffirming", &slots, |entry| Some(entry?.reaffirmed()));
        }
    }

    /// The slots that this shard serves, or may serve when their handover is decided.
    fn held_slots(&self) -> SlotSet {
        let me = self.nodes.me();
        let primary = me.primary().and_then(|id| self.nodes.get(id)).unwrap_or(me);
        let undecided = &self.open.undecided;
        union(&union(primary.slots.set(), &undecided.proposed), &undecided.released())
    }

    /// Deletes the keys of slots that are `gone`. This shard has served the `lost` ones.
    fn give_up(&mut self, gone: &SlotSet, lost: &SlotSet) {
        // A durable replica may have missed a record, so it leaves only with its primary.
        let is_sure = !self.in_sync.is_unsure();
        if is_sure
            && self.open.importing().is_empty()
            && let Some(outcomes) = self.ownership().follow_acquirer(lost)
        {
            self.act_on_claims(outcomes);
            self.broadcast_pong(|_| true);
        } else if !is_sure || self.is_contested() {
            self.orphans.look(self.context.now());
        } else if self.nodes.me().is_primary() {
            // A shard without a known primary may not exist. Its slots wait until one has spoken.
            let unlisted = minus(gone, &self.nodes.assigned());
            if !unlisted.is_empty() {
                self.orphans.look(self.context.now());
            }
            self.drop_keys(minus(&minus(gone, &unlisted), &self.open.imported()));
        }
    }

    /// Derives the slots that are not to be served from the entries and this shard's record.
    pub(super) fn note_undecided(&mut self) {
        let mine = self.nodes.me().shard;
        let is_overdue =
            |since: &Millis| self.context.now().since(*since) > self.context.config().node_timeout;
        let undecided = Undecided {
            checked: self.handovers.checks.keys().copied().collect(),
            proposed: self.proposed_entries().slots(Owner::is_binding),
            outgoing: self.entries().slots(|owner| owner.is_released_from(mine)),
            incoming: self.entries().slots(|owner| owner.is_released_to(mine)),
            overdue: self
                .entries()
                .slots(|owner| self.handovers.releases.get(&owner).is_some_and(is_overdue)),
        };
        if undecided != self.open.undecided {
            self.open.undecided = undecided;
            self.context.want(Step::View);
        }
    }

    /// Takes the steps of handovers that are due.
    pub(super) fn run_handovers(&mut self) {
        self.run_checks();
        self.note_undecided();
        self.leave_to_epochs_if_mixed();
        self.ownership().place();
        self.note_releases();
        if self.nodes.me().is_primary() {
            self.decide_releases();
            self.reaffirm_slots();
            self.close_moved_slots();
        }
    }

    fn note_releases(&mut self) {
        let mine = self.nodes.me().shard;
        let before = std::mem::take(&mut self.handovers.releases);
        for (_, Entry { owner, .. }) in self.open.versions.table().iter() {
            if owner.is_released_from(mine) || owner.is_released_to(mine) {
                let since = before.get(&owner).copied().unwrap_or(self.context.now());
                self.handovers.releases.insert(owner, since);
            }
        }
    }

    /// Decides the releases for which no import will ask.
    fn decide_releases(&mut self) {
        let now = self.context.now();
        for (release, since) in self.handovers.releases.clone() {
            let Owner::Released { to, transfer, .. } = release else { continue };
            self.in_sync.prepare_proposals(&mut self.context);
            if now.since(since.max(self.handovers.asked_at)) >= ASK_EVERY {
                self.handovers.asked_at = now;
                self.ping_all(|node| node.serves_slots() && node.heartbeat.ping_sent.is_none());
            }
            if !self.may_propose() {
                continue;
            }
            let slots = self.entries().slots(|owner| owner == release);
            let is_target = to == self.nodes.me().shard;
            let is_idle = now.since(since) >= DECLINE_AFTER;
            if is_target && transfer == Transfer::ByKey {
                self.propose("Acquiring", &slots, |entry| entry?.acquired());
            } else if is_target && is_idle {
                self.propose("Declining", &slots, |entry| entry?.declined());
            } else if is_idle && self.is_dissolved(to) {
                self.propose("The target's shard is dissolved. Taking back", &slots, |entry| {
                    entry?.declined()
                });
            }
        }
    }

    /// Whether every node of a shard has left it or was forgotten. This node must have heard the
    /// entries of those that have left.
    fn is_dissolved(&self, shard: ShardId) -> bool {
        let may_know_more = |node: &Node| {
            let is_level = node.reported.entries_digest == self.open.versions.digest();
            node.is_unproven() || !node.has_failed() && node.has_slot_versions() && !is_level
        };
        let mut members = self.nodes.others().filter(|node| !node.in_handshake());
        !self.is_behind() && !members.any(|node| node.shard == shard || may_know_more(node))
    }

    /// Whether this primary serves all of these slots.
    pub(super) fn serves(&self, slots: &SlotSet) -> bool {
        let owned = minus(self.nodes.me().slots.set(), &self.open.undecided.all());
        minus(slots, &owned).is_empty()
    }

    /// The node that lists a slot.
    fn lister_of(&self, slot: Slot) -> Option<NodeId> {
        self.nodes.iter().find(|node| node.slots.contains(slot)).map(|node| node.id)
    }

    /// Checks that the node table and the served slots agree with the entries.
    pub(super) fn validate_ownership(&self) {
        if !self.has_entries() {
            return;
        }
        let versions = &self.open.versions;
        for node in self.nodes.iter().filter(|node| !node.slots.is_empty()) {
            let listed = common(node.slots.set(), versions.binding());
            let allowed = versions.listed_at(node.shard);
            assert!(minus(&listed, &allowed).is_empty(), "a slot is listed against its entry");
        }
        let proposed = self.proposed_entries().slots(Owner::is_binding);
        assert!(proposed == self.open.undecided.proposed, "a proposed slot is served");
        assert!(proposed.is_empty() || !self.may_propose(), "a committed entry is unknown");
    }
}
