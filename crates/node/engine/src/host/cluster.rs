//! The cluster core and its bus.

use crate::{ClientInfo, Outcome};
use std::sync::Arc;
use std::task::Poll;
use tessera_cluster::{AutopilotStatus, ClusterFigures, RoutingView};
use tessera_resp::Reply;
use tessera_slot::{NodeId, Offset, SlotSet};
use tessera_table::{Args, Fail};

/// The cluster core and its bus.
pub trait ClusterHost {
    /// Runs a CLUSTER command of the cluster core. `args` begins with `CLUSTER`. A client that may
    /// not wait is answered at once, also while the node is still busy with what the reply tells.
    fn cluster(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome;
    /// This thread's CLUSTER commands are one change until [`Host::end_slot_edits`]. Other threads
    /// that need the cluster core wait meanwhile. Called with the exclusive global lock and no slot
    /// locked.
    fn begin_slot_edits(&self);
    /// Lets the commands since [`Host::begin_slot_edits`] take effect.
    fn end_slot_edits(&self);
    /// Hands the slot of a CLUSTER SETSLOT NODE over. The command runs again while that is pending.
    fn hand_slot_over(&self, client: &Arc<ClientInfo>, args: Args<'_>) -> Poll<Result<(), Fail>>;
    /// At how many replicas CLUSTER SETSLOT must be known before it is carried out here, and how
    /// long they may take, in milliseconds (0: any time). `None`: no replica would understand it.
    ///
    /// # Errors
    /// The reply to the command, if it cannot be carried out.
    fn replicas_for_setslot(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail>;
    /// The open slots of this node, for the data that a replica gets; empty: none.
    fn open_slots(&self) -> String;
    /// The nodes that may still claim imported slots, for the same data; empty: none.
    fn stale_claimants(&self) -> String;
    /// The retained slots whose import is closed, for the same data; `None` outside of a cluster.
    fn retained_field(&self) -> Option<String>;
    /// Other shards' slots in which this node may have the only copy of keys that came by MIGRATE.
    fn retained_slots(&self) -> SlotSet;
    /// The reply of a transaction with CLUSTER commands: given back if the node has done already
    /// what these want; else the client gets it as from [`Host::send_reply`] when that is so.
    /// Called without any lock.
    fn after_cluster(
        &self,
        client: &Arc<ClientInfo>,
        reply: crate::DelayedReply,
    ) -> Option<crate::DelayedReply>;
    /// CONFIG RESETSTAT, for the counters that the engine does not keep. Slots may be locked.
    fn reset_stats(&self);
    /// The view by which commands are routed; `None` outside cluster mode.
    fn routing(&self) -> Option<Arc<RoutingView>>;
    /// The cluster in numbers; `None` outside cluster mode. Called with no slot locked.
    fn cluster_figures(&self) -> Option<ClusterFigures>;
    /// The state of autopilot; `None` outside cluster mode. Called with no slot locked.
    fn autopilot_status(&self) -> Option<AutopilotStatus> {
        None
    }
    /// Passes a message on to the subscribers of the other nodes of the cluster, or with `sharded`
    /// of this shard. Called with slots locked: it only leaves it for another thread. The message
    /// waits until the log is committed up to `depends`.
    fn broadcast(&self, channel: &[u8], message: &[u8], sharded: bool, depends: Option<Offset>);
    /// This thread's calls of [`Host::broadcast`] may wait from here on. Their order stays.
    fn hold_broadcasts(&self);
    /// Passes on the messages that wait since [`Host::hold_broadcasts`], if there are any.
    fn release_broadcasts(&self);
    /// Ends the links of the cluster bus with a node: the one `to` it, the one `from` it.
    fn close_links(&self, node: NodeId, to: bool, from: bool);
}
