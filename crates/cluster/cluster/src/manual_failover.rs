//! CLUSTER FAILOVER: the primary pauses writes, the replica catches up, then stands for election.
//! Packets are sent, and the election is begun, by the caller, whom a [`Next`] says what is due.

use crate::context::Context;
use crate::nodes::Nodes;
use crate::progress::Progress;
use crate::{Effect, LogLevel};
use tessera_slot::{Millis, NodeId, Offset};

/// Writes stay paused at most this many times the timeout of a manual failover.
const PAUSE_LIMITS: u64 = 2;

/// This node's part in a manual failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ManualFailover {
    /// No failover is under way.
    #[default]
    None,
    /// A primary whose replica must wait, because it may still need a higher epoch for new slots.
    Postponed { replica: NodeId, end: Millis },
    /// A primary that pauses writes, so that a replica can replace it.
    Yielding { replica: NodeId, end: Millis, paused: bool },
    /// A replica that waits until it has all that its primary wrote.
    CatchingUp { end: Millis, target: Option<Offset> },
    /// A replica that may stand.
    Ready { end: Millis },
}

/// The next step of a manual failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Next {
    /// There is nothing to do yet.
    Wait,
    /// This replica has all that its primary wrote: its election begins.
    Stand,
    /// This replica must hear from this node, which has paused writes.
    Ping(NodeId),
}

impl ManualFailover {
    pub(crate) fn is_under_way(self) -> bool {
        self != ManualFailover::None
    }

    pub(crate) fn can_start(self) -> bool {
        matches!(self, ManualFailover::Ready { .. })
    }

    pub(crate) fn has_paused_writes(self) -> bool {
        matches!(self, ManualFailover::Yielding { paused: true, .. })
    }

    pub(crate) fn replica(self) -> Option<NodeId> {
        match self {
            ManualFailover::Yielding { replica, .. } => Some(replica),
            _ => None,
        }
    }

    fn end(self) -> Option<Millis> {
        match self {
            ManualFailover::None => None,
            ManualFailover::Postponed { end, .. }
            | ManualFailover::Yielding { end, .. }
            | ManualFailover::CatchingUp { end, .. }
            | ManualFailover::Ready { end } => Some(end),
        }
    }

    pub(crate) fn reset(&mut self, context: &mut Context) {
        if self.replica().is_some() {
            context.push(Effect::ResumeWrites);
        }
        *self = ManualFailover::None;
    }

    /// CLUSTER FAILOVER: waits for the primary, which the caller asks to pause.
    pub(crate) fn begin(&mut self, context: &mut Context) {
        self.reset(context);
        *self = ManualFailover::CatchingUp { end: end_from_now(context), target: None };
    }

    /// CLUSTER FAILOVER FORCE: stands without the primary's consent.
    pub(crate) fn begin_forced(&mut self, context: &mut Context) -> Next {
        self.reset(context);
        *self = ManualFailover::Ready { end: end_from_now(context) };
        Next::Stand
    }

    /// MFSTART has arrived, and this node cannot yield yet.
    pub(crate) fn postpone(&mut self, nodes: &Nodes, context: &mut Context, sender: NodeId) {
        if nodes.get(sender).is_some_and(|node| node.is_replica_of(nodes.my_id())) {
            self.reset(context);
            *self = ManualFailover::Postponed { replica: sender, end: end_from_now(context) };
        }
    }

    /// MFSTART has arrived.
    pub(crate) fn take_start(&mut self, nodes: &Nodes, context: &mut Context, sender: NodeId) {
        if !nodes.get(sender).is_some_and(|node| node.is_replica_of(nodes.my_id())) {
            return;
        }
        self.yield_to(sender, context);
        let name = nodes.name_of(sender);
        context.log(LogLevel::Notice, format!("Manual failover requested by replica {name}."));
    }

    /// Pauses writes for a replica that is to take over. An earlier pause goes on.
    pub(crate) fn yield_to(&mut self, replica: NodeId, context: &mut Context) {
        *self = ManualFailover::Yielding { replica, end: end_from_now(context), paused: false };
        let longest = context.config().manual_failover_timeout.saturating_mul(PAUSE_LIMITS);
        context.push(Effect::PauseWrites { longest });
    }

    /// Lets a pause last at least until this time. The driver keeps its own limit.
    pub(crate) fn prolong(&mut self, until: Millis) {
        if let ManualFailover::Yielding { end, .. } = self {
            *end = until.max(*end);
        }
    }

    /// The driver has paused writes: the offset is final, the replica may know it.
    pub(crate) fn writes_paused(&mut self) -> Next {
        if let ManualFailover::Yielding { paused, .. } = self {
            *paused = true;
        }
        self.notify_replica()
    }

    fn notify_replica(self) -> Next {
        match self {
            ManualFailover::Yielding { replica, paused: true, .. } => Next::Ping(replica),
            _ => Next::Wait,
        }
    }

    /// A node says that it has paused, and where its replication log ends. It counts if it is our
    /// primary.
    pub(crate) fn primary_has_paused(
        &mut self,
        nodes: &Nodes,
        progress: &Progress,
        context: &mut Context,
        (sender, offset): (NodeId, Offset),
    ) -> Next {
        if nodes.me().primary() != Some(sender) {
            return Next::Wait;
        }
        let ManualFailover::CatchingUp { target: target @ None, .. } = self else {
            return Next::Wait;
        };
        *target = Some(offset);
        let text =
            format!("Received replication offset for paused primary manual failover: {offset}");
        context.log(LogLevel::Notice, text);
        self.stand_if_caught_up(progress, context)
    }

    /// Looks whether this replica has all that its primary wrote.
    pub(crate) fn stand_if_caught_up(
        &mut self,
        progress: &Progress,
        context: &mut Context,
    ) -> Next {
        match *self {
            ManualFailover::CatchingUp { end, target: Some(target) }
                if target <= progress.offset() =>
            {
                *self = ManualFailover::Ready { end };
                let text = "All primary replication stream processed, manual failover can start.";
                context.log(LogLevel::Notice, text);
                Next::Stand
            }
            _ => Next::Wait,
        }
    }

    pub(crate) fn tick(&mut self, context: &mut Context) -> Next {
        if self.end().is_some_and(|end| context.now() > end) {
            context.log(LogLevel::Warning, "Manual failover timed out.");
            self.reset(context);
        }
        self.notify_replica()
    }
}

/// The moment at which a manual failover that begins now times out.
fn end_from_now(context: &Context) -> Millis {
    context.now().plus(context.config().manual_failover_timeout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, effects, id, pass, three_shards};

    #[test]
    fn a_replica_stands_once_it_has_all_that_its_primary_wrote() {
        let (nodes, mut context) = (three_shards(4), context());
        let (mut manual, mut progress) = (ManualFailover::default(), Progress::none());
        manual.begin(&mut context);
        let mut paused = |manual: &mut ManualFailover, sender, offset, progress: &Progress| {
            manual.primary_has_paused(&nodes, progress, &mut context, (id(sender), Offset(offset)))
        };
        assert_eq!(paused(&mut manual, 2, 0, &progress), Next::Wait, "another primary");
        assert_eq!(paused(&mut manual, 1, 100, &progress), Next::Wait);
        assert_eq!(paused(&mut manual, 1, 0, &progress), Next::Wait, "the first word counts");
        progress.set_offset(Offset(99));
        assert_eq!(manual.stand_if_caught_up(&progress, &mut context), Next::Wait);
        progress.set_offset(Offset(100));
        assert_eq!(manual.stand_if_caught_up(&progress, &mut context), Next::Stand);
        assert!(manual.can_start());
    }

    #[test]
    fn a_primary_pauses_for_its_own_replica_and_resumes_in_time() {
        let (nodes, mut context) = (three_shards(1), context());
        let mut manual = ManualFailover::default();
        manual.take_start(&nodes, &mut context, id(3));
        assert_eq!(manual, ManualFailover::None, "not for another primary");
        manual.take_start(&nodes, &mut context, id(4));
        assert_eq!(effects(&mut context).0, [Effect::PauseWrites { longest: 10_000 }]);
        assert_eq!(manual.tick(&mut context), Next::Wait, "the offset is not final yet");
        assert_eq!(manual.writes_paused(), Next::Ping(id(4)));
        pass(&mut context, 5000);
        assert_eq!(manual.tick(&mut context), Next::Ping(id(4)));
        pass(&mut context, 1);
        assert_eq!(manual.tick(&mut context), Next::Wait);
        assert_eq!(effects(&mut context).0, [Effect::ResumeWrites]);
        assert!(!manual.is_under_way());
    }
}
