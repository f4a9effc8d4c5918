//! A primary that starts with less than it had steps back, where a replica has more.
//!
//! It may have lost its files, or the last second of them, or have been given old ones. Perhaps no
//! node has noticed that it was away. Then no replica would replace it, and its replicas would drop
//! their data to follow it. So it neither serves nor lets a replica synchronize until its data is
//! loaded and it knows that no replica has more. If one has, it tells all nodes that it has failed
//! itself (FAIL about its own name, which nodes of every kind believe), and the election goes its
//! usual way. The replication offset tells which node has more, as in elections.
//!
//! Silent replicas and elections are awaited for a limited time: a cluster whose nodes have all
//! lost their data must serve. Some kinds of replica are awaited without a limit ([`Awaited`]). The
//! time does not run before a majority of the voters has spoken: all nodes may have new addresses,
//! and this node could not serve before that anyway.
//!
//! In a shard with durable writes, a primary that is not in sync gives way without a time limit.
//! So does a primary whose files are damaged.

use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::{LogLevel, OUTDATED};
use tessera_slot::{Millis, NodeId, Offset};

/// The bounds of the time in which replicas are to show what they have, in ms; between them the
/// node timeout counts.
const MIN_ASKING: u64 = 2000;
const MAX_ASKING: u64 = 5000;
/// How long a replica with data gets to take over, in node timeouts: the others hold to a failure
/// for as long...
const GIVES_WAY_FOR: u64 = 2;
/// ...and at least this, in milliseconds.
const MIN_GIVES_WAY: u64 = 5000;
/// The failure is announced again this often, in milliseconds: not every link was up the first
/// time.
const ANNOUNCE_EVERY: u64 = 500;

/// Whether this node's data was lost when it started, and what follows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum LostData {
    /// Nothing was lost, or no replica has more.
    #[default]
    No,
    /// The data is being loaded.
    Loading,
    /// The files cannot be loaded, and stay as they are until another node serves the shard.
    Damaged { since: Millis, announce_at: Millis },
    /// Replicas are yet to show whether they have more than this.
    Asking { until: Millis, have: Offset, awaited: Option<Awaited> },
    /// A replica has more, and is to take over.
    GivesWay { since: Millis, until: Millis, announce_at: Millis, have: Offset },
    /// This node may lack durable writes. Only an in-sync replica or an operator ends that.
    OutOfSync { since: Millis, announce_at: Millis },
}

/// A replica that is awaited without a time limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Awaited {
    /// It is loading its files, so its offset is not known yet.
    Loading(NodeId),
    /// It has data and this node has none, but it takes over only on an operator's command
    /// (`cluster-replica-no-failover`).
    Barred(NodeId),
    /// It is refused for its release, so its offset is not known.
    Outdated(NodeId),
}

impl Awaited {
    fn find(nodes: &Nodes, have: Offset) -> Option<Awaited> {
        let replies = |node: &&Node| !node.is_unheard() && node.is_healthy();
        let replicas = || nodes.replicas_of(nodes.my_id()).filter(replies);
        if let Some(node) = replicas().find(|node| node.reported.is_loading) {
            return Some(Awaited::Loading(node.id));
        }
        let is_barred = |node: &&Node| {
            node.failover.no_failover && have == Offset(0) && node.reported.offset > have
        };
        let barred = replicas().find(is_barred).map(|node| Awaited::Barred(node.id));
        barred.or_else(|| outdated_replica(nodes).map(Awaited::Outdated))
    }

    fn warning(self, nodes: &Nodes) -> String {
        match self {
            Awaited::Loading(id) => format!(
                "Replica {} is loading its files and may have more data than I have. I serve \
                 nothing until it is done or stopped.",
                nodes.name_of(id)
            ),
            Awaited::Outdated(id) => format!(
                "Replica {} {OUTDATED}. It may have more data than I have, so I serve nothing \
                 until it is upgraded or forgotten.",
                nodes.name_of(id)
            ),
            Awaited::Barred(id) => format!(
                "I have started without data. Replica {} has data, but cluster-replica-no-failover \
                 is set there. I serve nothing until it gets CLUSTER FAILOVER FORCE, which keeps \
                 the data, or is stopped, which gives the data up.",
                nodes.name_of(id)
            ),
        }
    }
}

/// Whether another node is still announcing its own failure.
pub(crate) fn gives_way(node: &Node, now: Millis) -> bool {
    node.failover.gave_way_at.is_some_and(|at| now.since(at) <= 4 * ANNOUNCE_EVERY)
}

/// Whether the others are to hear that this node has failed, by its own word.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum OwnFailure {
    Unannounced,
    Announce,
}

impl LostData {
    /// Since when this node wants to be replaced.
    pub(crate) fn gives_way_since(self) -> Option<Millis> {
        match self {
            LostData::GivesWay { since, .. }
            | LostData::OutOfSync { since, .. }
            | LostData::Damaged { since, .. } => Some(since),
            LostData::No | LostData::Loading | LostData::Asking { .. } => None,
        }
    }

    /// Whether this node must not let others synchronize with it: a replica may still have the data
    /// that it has lost.
    pub(crate) fn withholds_data(self, nodes: &Nodes) -> bool {
        self != LostData::No && nodes.me().serves_slots()
    }

    /// Whether this primary waits for a replica that may have more data.
    pub(crate) fn defers_to_replicas(self, nodes: &Nodes) -> bool {
        self.withholds_data(nodes) && !matches!(self, LostData::OutOfSync { .. })
    }

    /// Notes whether this node is a primary that may lack durable writes. True if that is news.
    pub(crate) fn set_out_of_sync(&mut self, is_out: bool, now: Millis) -> bool {
        let is_news = is_out != matches!(self, LostData::OutOfSync { .. });
        if is_news {
            *self = match is_out {
                true => LostData::OutOfSync { since: now, announce_at: now },
                false => LostData::No,
            };
        }
        is_news
    }

    /// Whether the data is being loaded.
    pub(crate) fn is_loading(self) -> bool {
        self == LostData::Loading
    }

    /// Since when the files are known to be damaged.
    pub(crate) fn damaged_since(self) -> Option<Millis> {
        if let LostData::Damaged { since, .. } = self { Some(since) } else { None }
    }

    /// Whether the files are not loaded, and may still be.
    pub(crate) fn awaits_files(self) -> bool {
        self.is_loading() || self.damaged_since().is_some()
    }

    /// The files cannot be loaded.
    pub(crate) fn damaged(&mut self, now: Millis) {
        *self = LostData::Damaged { since: now, announce_at: now };
    }

    /// This node has just started, and loads its data.
    pub(crate) fn loading(&mut self) {
        *self = LostData::Loading;
    }

    /// The data is loaded, up to this place in the replication log.
    pub(crate) fn loaded(&mut self, have: Offset, nodes: &Nodes, context: &Context) {
        *self = LostData::No;
        if nodes.me().serves_slots() {
            let wait = if has_replicas(nodes) { time_for_replicas(context) } else { MIN_ASKING };
            *self = LostData::Asking { until: context.now().plus(wait), have, awaited: None };
        }
    }

    pub(crate) fn tick(&mut self, nodes: &Nodes, context: &mut Context) -> OwnFailure {
        let now = context.now();
        if self.is_loading() || self.awaits_files() && !nodes.me().serves_slots() {
            return OwnFailure::Unannounced;
        }
        if !nodes.me().serves_slots() {
            // Replaced, perhaps.
            *self = LostData::No;
        }
        self.ask(nodes, context);
        match self {
            LostData::GivesWay { until, .. }
                if now >= *until && outdated_replica(nodes).is_none() =>
            {
                let text = "No replica has taken over. I serve without the data that I had.";
                context.log(LogLevel::Warning, text);
                *self = LostData::No;
                OwnFailure::Unannounced
            }
            // The replica's further writes were never committed, or it has lost others.
            LostData::GivesWay { have, .. }
                if nodes.me().failover.is_durable && replica_with_more(nodes, *have).is_none() =>
            {
                *self = LostData::No;
                OwnFailure::Unannounced
            }
            LostData::GivesWay { announce_at, .. }
            | LostData::OutOfSync { announce_at, .. }
            | LostData::Damaged { announce_at, .. }
                if now >= *announce_at =>
            {
                *announce_at = now.plus(ANNOUNCE_EVERY);
                OwnFailure::Announce
            }
            LostData::GivesWay { .. }
            | LostData::OutOfSync { .. }
            | LostData::No
            | LostData::Loading
            | LostData::Damaged { .. }
            | LostData::Asking { .. } => OwnFailure::Unannounced,
        }
    }

    /// Decides by what the replicas have shown so far.
    fn ask(&mut self, nodes: &Nodes, context: &mut Context) {
        let LostData::Asking { until, have, awaited: before } = *self else { return };
        let now = context.now();
        let awaited = Awaited::find(nodes, have);
        // A replica that is loading may have more than any that has spoken.
        let is_one_loading = matches!(awaited, Some(Awaited::Loading(_)));
        if !is_one_loading && let Some(replica) = replica_with_more(nodes, have) {
            // The replica's time would run out while no majority can elect it.
            if has_heard_majority(nodes) {
                self.give_way_to(replica, have, nodes, context);
            }
        } else if let Some(awaited) = awaited {
            if before != Some(awaited) {
                context.log(LogLevel::Warning, awaited.warning(nodes));
            }
            let until = until.max(now.plus(MIN_ASKING));
            *self = LostData::Asking { until, have, awaited: Some(awaited) };
        } else if is_cut_off(nodes) {
            let until = now.plus(time_for_replicas(context));
            *self = LostData::Asking { until, have, awaited: None };
        } else if now >= until || no_replica_has_more(nodes, have) {
            let has_more =
                |node: &&Node| node.reported.offset > have && !nodes.me().failover.is_durable;
            for replica in nodes.replicas_of(nodes.my_id()).filter(has_more) {
                let (name, lost) = (nodes.name_of(replica.id), replica.reported.offset.0 - have.0);
                let text = format!(
                    "Replica {name} does not take over. It will lose the last {lost} bytes of \
                     writes, which I do not have."
                );
                context.log(LogLevel::Warning, text);
            }
            let is_silent = |node: &&Node| node.is_unheard() && !nodes.me().failover.is_durable;
            for replica in nodes.replicas_of(nodes.my_id()).filter(is_silent) {
                let text = format!(
                    "Replica {} has not replied since my start. If it has writes that I lack, it \
                     will lose them when it returns.",
                    nodes.name_of(replica.id)
                );
                context.log(LogLevel::Warning, text);
            }
            *self = LostData::No;
        }
    }

    fn give_way_to(&mut self, replica: NodeId, have: Offset, nodes: &Nodes, context: &mut Context) {
        let now = context.now();
        let name = nodes.name_of(replica);
        let text = format!(
            "I have started with less data than replica {name} has: it is to take over, and THE \
             DATA THAT I HAVE LOADED IS GIVEN UP for its data. To restore a backup, stop the whole \
             shard and remove the data files of its replicas too."
        );
        context.log(LogLevel::Warning, text);
        let timeout = context.config().node_timeout;
        let limit = timeout.saturating_mul(GIVES_WAY_FOR).max(MIN_GIVES_WAY);
        *self = LostData::GivesWay { since: now, until: now.plus(limit), announce_at: now, have };
    }
}

fn has_replicas(nodes: &Nodes) -> bool {
    nodes.replicas_of(nodes.my_id()).next().is_some()
}

fn outdated_replica(nodes: &Nodes) -> Option<NodeId> {
    nodes.replicas_of(nodes.my_id()).find(|node| node.dialect.is_outdated).map(|node| node.id)
}

/// How long silent replicas are awaited, in milliseconds.
fn time_for_replicas(context: &Context) -> u64 {
    context.config().node_timeout.clamp(MIN_ASKING, MAX_ASKING)
}

/// Whether a majority of the voters, this one included, has spoken since this node started.
fn has_heard_majority(nodes: &Nodes) -> bool {
    nodes.is_quorum(|node| node.id == nodes.my_id() || !node.is_unheard())
}

/// Whether a replica is silent, and so is the majority.
fn is_cut_off(nodes: &Nodes) -> bool {
    !has_heard_majority(nodes) && nodes.replicas_of(nodes.my_id()).any(Node::is_unheard)
}

/// A replica that has spoken since this node started, and has more than this.
fn replica_with_more(nodes: &Nodes, have: Offset) -> Option<NodeId> {
    let has_more =
        |node: &&Node| !node.is_unheard() && node.reported.offset > have && node.may_stand();
    nodes.replicas_of(nodes.my_id()).find(has_more).map(|node| node.id)
}

/// Whether every replica has spoken, and has no more than this.
fn no_replica_has_more(nodes: &Nodes, have: Offset) -> bool {
    let has_no_more = |node: &Node| {
        let may_be_loading = node.failover.no_failover && node.reported.offset == Offset(0);
        let has_no_more = node.reported.offset <= have && !may_be_loading;
        !node.is_unheard() && (has_no_more || node.reported.is_out_of_sync)
    };
    let mut replicas = nodes.replicas_of(nodes.my_id()).peekable();
    replicas.peek().is_some() && replicas.all(has_no_more)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, hear, pass, three_shards};

    /// Primary 1, which has started empty and has heard a majority.
    fn empty_primary() -> (LostData, Nodes, Context) {
        let (mut lost, mut nodes, context) = (LostData::default(), three_shards(1), context());
        hear(&mut nodes, 2, 0, &context);
        lost.loaded(Offset(0), &nodes, &context);
        (lost, nodes, context)
    }

    #[test]
    fn while_it_loads_it_waits_and_then_asks_who_has_more() {
        let (mut lost, mut nodes, mut context) = (LostData::default(), three_shards(1), context());
        lost.loading();
        hear(&mut nodes, 2, 0, &context);
        hear(&mut nodes, 4, 100, &context);
        hear(&mut nodes, 5, 99, &context);
        pass(&mut context, 10 * MAX_ASKING);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced);
        assert!(lost.withholds_data(&nodes) && lost.gives_way_since().is_none());

        let mut current = lost;
        current.loaded(Offset(100), &nodes, &context);
        assert!(current.withholds_data(&nodes), "it has not looked yet");
        assert_eq!(current.tick(&nodes, &mut context), OwnFailure::Unannounced);
        assert!(!current.withholds_data(&nodes), "nobody has more");

        lost.loaded(Offset(99), &nodes, &context);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce, "replica 4 has more");
    }

    #[test]
    fn a_replica_with_old_data_does_not_take_over_while_another_loads() {
        let (mut lost, mut nodes, mut context) = empty_primary();
        hear(&mut nodes, 4, 10, &context);
        hear(&mut nodes, 5, 0, &context);
        crate::testing::node(&mut nodes, 5).reported.is_loading = true;
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced);
        crate::testing::node(&mut nodes, 5).reported.is_loading = false;
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce);
    }

    #[test]
    fn a_replica_that_is_loading_is_waited_for() {
        let (mut lost, mut nodes, mut context) = empty_primary();
        hear(&mut nodes, 4, 0, &context);
        hear(&mut nodes, 5, 0, &context);
        crate::testing::node(&mut nodes, 5).failover.no_failover = true;
        crate::testing::node(&mut nodes, 5).reported.is_loading = true;
        pass(&mut context, 10 * MAX_ASKING);
        let _ = lost.tick(&nodes, &mut context);
        assert!(lost.withholds_data(&nodes), "however long it takes");
        crate::testing::node(&mut nodes, 5).reported.is_loading = false;
        hear(&mut nodes, 5, 7, &context);
        crate::testing::node(&mut nodes, 5).failover.no_failover = false;
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce);
    }

    #[test]
    fn a_replica_with_data_is_given_way() {
        let (mut lost, mut nodes, mut context) = empty_primary();
        assert!(lost.withholds_data(&nodes));
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced);
        hear(&mut nodes, 4, 0, &context);
        hear(&mut nodes, 5, 100, &context);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce);
        assert_eq!(lost.gives_way_since(), Some(context.now()));
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced);
        pass(&mut context, ANNOUNCE_EVERY);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce, "now and then again");
        pass(&mut context, MIN_GIVES_WAY);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced);
        assert!(!lost.withholds_data(&nodes), "nobody has taken over");
    }

    #[test]
    fn no_time_runs_before_a_majority_has_spoken() {
        let (mut lost, mut nodes, mut context) = (LostData::default(), three_shards(1), context());
        lost.loaded(Offset(0), &nodes, &context);
        pass(&mut context, 10 * MAX_ASKING);
        let _ = lost.tick(&nodes, &mut context);
        assert!(lost.withholds_data(&nodes), "it has not found its cluster yet");
        hear(&mut nodes, 4, 100, &context);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Unannounced, "nobody could vote");
        hear(&mut nodes, 2, 0, &context);
        assert_eq!(lost.tick(&nodes, &mut context), OwnFailure::Announce);
    }

    #[test]
    fn where_nobody_has_data_it_serves() {
        let (mut lost, mut nodes, mut context) = empty_primary();
        hear(&mut nodes, 4, 0, &context);
        let _ = lost.tick(&nodes, &mut context);
        assert!(lost.withholds_data(&nodes), "the other replica has not spoken");
        hear(&mut nodes, 5, 0, &context);
        let _ = lost.tick(&nodes, &mut context);
        assert!(!lost.withholds_data(&nodes));

        let (mut lost, nodes, mut context) = empty_primary();
        pass(&mut context, MIN_ASKING - 1);
        let _ = lost.tick(&nodes, &mut context);
        assert!(lost.withholds_data(&nodes));
        pass(&mut context, 1);
        let _ = lost.tick(&nodes, &mut context);
        assert!(!lost.withholds_data(&nodes), "their silence is not waited for for ever");
    }
}
