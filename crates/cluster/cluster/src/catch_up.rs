//! How a replica gets the end of the log before it accepts an impaired primary's offer.
//!
//! A copy that has more than the new primary needs a full resync. So the replica first waits for
//! the end that the paused primary has announced. If that does not come, it asks the other replicas
//! how far they are, and replicates the best one for a moment.
//!
//! ```text
//! FromPrimary ──► Asking ──► FromSibling ──► Standing
//! ```
//!
//! Each stage has a time limit, and the sick primary gets little. The replica's own work does not
//! count, since it could serve no sooner. Safety does not depend on any of this, since a member has
//! every committed write.

use crate::LogLevel;
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::progress::Progress;
use tessera_slot::{Millis, NodeId, Offset};

/// The primary is given up after this long without progress, in milliseconds. TCP repeats a lost
/// packet after 200.
const STALLED: u64 = 400;
/// Any source is given up after this long, in milliseconds. Both sources and the election must
/// fit into the primary's pause.
const LONGEST: u64 = 1500;
/// How long the other replicas have to report their offsets, in milliseconds.
const REPLY_WITHIN: u64 = 500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    FromPrimary,
    /// The other replicas have been pinged.
    Asking,
    FromSibling(NodeId),
    /// The election is under way. A sibling that was the source stays so, since it may get more.
    Standing(Option<NodeId>),
}

/// The next step of a replica that catches up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Due {
    /// There is nothing to do yet.
    Nothing,
    /// The other replicas are to be pinged.
    AskSiblings,
    /// The election begins.
    Stand,
    /// This node is in a long command. It starts again if the offer is repeated.
    Withdraw,
}

/// A replica on its way to accepting an offer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUp {
    pub(crate) primary: NodeId,
    stage: Stage,
    /// When the stage began.
    since: Millis,
    /// This node's offset, and when the source last showed progress.
    offset: Offset,
    advanced_at: Millis,
}

impl CatchUp {
    pub(crate) fn new(primary: NodeId, progress: Progress, now: Millis) -> CatchUp {
        // Nothing is expected of a link that has been down for a while.
        let advanced_at =
            if progress.is_up() { now } else { progress.lost_at().unwrap_or_default() };
        let offset = progress.offset();
        CatchUp { primary, stage: Stage::FromPrimary, since: now, offset, advanced_at }
    }

    pub(crate) fn is_standing(&self) -> bool {
        matches!(self.stage, Stage::Standing(_))
    }

    /// The replica that this node replicates in place of its primary.
    pub(crate) fn source(&self) -> Option<NodeId> {
        match self.stage {
            Stage::FromSibling(sibling) => Some(sibling),
            Stage::Standing(sibling) => sibling,
            Stage::FromPrimary | Stage::Asking => None,
        }
    }

    /// Takes the step that is due. `offset` is the end of this node's log, and `is_busy` says that
    /// it has more of the stream to apply.
    pub(crate) fn proceed(
        &mut self,
        offset: Offset,
        is_busy: bool,
        nodes: &Nodes,
        context: &mut Context,
    ) -> Due {
        let now = context.now();
        if std::mem::replace(&mut self.offset, offset) < offset {
            self.advanced_at = now;
        }
        let paused = nodes.get(self.primary).filter(|primary| primary.status.stamp.is_some());
        let end = paused.map(|primary| primary.reported.offset);
        let is_over = now.since(self.since) >= LONGEST;
        let is_stalled = now.since(self.advanced_at) >= STALLED;
        let is_ahead = |node: &Node| node.reported.offset > offset;
        match self.stage {
            Stage::Standing(_) => Due::Nothing,
            _ if end.is_some_and(|end| offset >= end) => self.stand(),
            Stage::FromPrimary if is_busy && is_stalled => Due::Withdraw,
            // Without a pause the stream has no end, so any progress will do.
            Stage::FromPrimary if is_busy && (end.is_some() || self.advanced_at <= self.since) => {
                Due::Nothing
            }
            Stage::FromPrimary if end.is_some() && !is_over && !is_stalled => Due::Nothing,
            Stage::FromPrimary if self.siblings(nodes, context).next().is_none() => self.stand(),
            Stage::FromPrimary => {
                self.begin(Stage::Asking, now);
                Due::AskSiblings
            }
            Stage::Asking => self.choose_sibling(nodes, context),
            Stage::FromSibling(id) if !is_over && nodes.get(id).is_some_and(is_ahead) => {
                Due::Nothing
            }
            Stage::FromSibling(_) => self.stand(),
        }
    }

    fn choose_sibling(&mut self, nodes: &Nodes, context: &mut Context) -> Due {
        let now = context.now();
        let has_replied = |node: &Node| node.heartbeat.ping_sent.is_none();
        if now.since(self.since) < REPLY_WITHIN && !self.siblings(nodes, context).all(has_replied) {
            return Due::Nothing;
        }
        let ahead = self.siblings(nodes, context).filter(|node| node.reported.offset > self.offset);
        let Some(best) = ahead.max_by_key(|node| node.reported.offset) else { return self.stand() };
        let (name, own, theirs) = (nodes.name_of(best.id), self.offset, best.reported.offset);
        let text = format!("Fetching the log from offset {own} to {theirs} from replica {name}.");
        context.log(LogLevel::Notice, text);
        self.begin(Stage::FromSibling(best.id), now);
        Due::Nothing
    }

    /// The other replicas that this node reaches. They need not be in the in-sync set.
    fn siblings<'a>(
        &self,
        nodes: &'a Nodes,
        context: &Context,
    ) -> impl Iterator<Item = &'a Node> + use<'a> {
        let is_reached = |node: &&Node| node.id != nodes.my_id() && nodes.reaches(node.id, context);
        nodes.replicas_of(self.primary).filter(is_reached).collect::<Vec<_>>().into_iter()
    }

    fn begin(&mut self, stage: Stage, now: Millis) {
        (self.stage, self.since, self.advanced_at) = (stage, now, now);
    }

    fn stand(&mut self) -> Due {
        self.stage = Stage::Standing(self.source());
        Due::Stand
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, id, node, pass, three_shards};
    use crate::{LinkId, PrimaryLink};

    /// Replica 4 at offset 10. Its primary has paused at 100, and replica 5 has 50.
    fn behind(is_linked: bool) -> (CatchUp, Nodes, Context) {
        let (mut nodes, mut context, mut progress) = (three_shards(4), context(), Progress::none());
        pass(&mut context, STALLED);
        node(&mut nodes, 1).status.stamp = Some(Millis(1));
        node(&mut nodes, 1).reported.offset = Offset(100);
        let sibling = node(&mut nodes, 5);
        sibling.links.reached = true;
        sibling.links.outbound = Some(LinkId::Outgoing(5));
        sibling.reported.offset = Offset(50);
        progress.set_offset(Offset(10));
        if is_linked {
            progress.set_link(PrimaryLink::Up { heard: context.now() }, context.now());
        }
        (CatchUp::new(id(1), progress, context.now()), nodes, context)
    }

    #[test]
    fn a_replica_waits_while_it_advances_but_not_forever() {
        for (last, due) in [(100, Due::Stand), (99, Due::AskSiblings)] {
            let (mut catch_up, nodes, mut context) = behind(true);
            for offset in 11..15 {
                pass(&mut context, LONGEST / 5);
                assert_eq!(
                    catch_up.proceed(Offset(offset), false, &nodes, &mut context),
                    Due::Nothing
                );
            }
            pass(&mut context, LONGEST / 5);
            assert_eq!(catch_up.proceed(Offset(last), false, &nodes, &mut context), due);
        }
    }

    #[test]
    fn a_busy_replica_waits_for_the_whole_log_and_withdraws_in_a_long_command() {
        let (mut catch_up, nodes, mut context) = behind(true);
        for offset in 11..30 {
            pass(&mut context, LONGEST / 5);
            assert_eq!(catch_up.proceed(Offset(offset), true, &nodes, &mut context), Due::Nothing);
        }
        pass(&mut context, STALLED);
        assert_eq!(catch_up.proceed(Offset(29), true, &nodes, &mut context), Due::Withdraw);
    }

    #[test]
    fn a_replica_without_a_link_turns_to_its_sibling_at_once() {
        for (offset, wait) in [(50, 0), (10, LONGEST)] {
            let (mut catch_up, nodes, mut context) = behind(false);
            assert_eq!(catch_up.proceed(Offset(10), false, &nodes, &mut context), Due::AskSiblings);
            assert_eq!(catch_up.proceed(Offset(10), false, &nodes, &mut context), Due::Nothing);
            assert_eq!(catch_up.proceed(Offset(10), false, &nodes, &mut context), Due::Nothing);
            pass(&mut context, wait);
            assert_eq!(catch_up.proceed(Offset(offset), false, &nodes, &mut context), Due::Stand);
            assert_eq!(catch_up.source(), Some(id(5)));
        }
    }
}
