//! Which replica may replace a primary before the node timeout has passed.
//!
//! A primary whose process has ended is failed at once, though it may be back with its data a
//! moment later. So only a replica that was connected until the end takes over that early. The
//! replica checks its link. The voters check its offset, since a replica may be too isolated to
//! know when the primary ended, or may be a Redis or Valkey node.

use super::{BETTER_REPLICA_TIMEOUT, live_better_replica};
use crate::bus::{Header, MessageFlags};
use crate::context::Context;
use crate::lost_data::gives_way;
use crate::node::{Health, Node};
use crate::nodes::Nodes;
use crate::progress::Progress;
use tessera_slot::{Millis, NodeId, Offset};

/// The connections of a process that ends are closed within this many milliseconds.
const CLOSED_WITHIN: u64 = 250;
/// A replica has read the rest of a closed link after this many milliseconds.
const DRAINED_WITHIN: u64 = 2000;
/// The voters agree that a process is gone within this many milliseconds.
const AGREED_WITHIN: u64 = 1000;

/// Whether this replica must still give its failed primary time to return.
pub(super) fn replica_must_wait(
    nodes: &Nodes,
    primary: &Node,
    progress: Progress,
    context: &Context,
) -> bool {
    let Health::Failed { since, gone } = primary.health else { return false };
    let me = (nodes.my_id(), progress.offset());
    if gone && let Some(end) = primary.links.hung_up_at {
        let was_connected = progress.lost_at().is_some_and(|lost| {
            end.since(lost) <= CLOSED_WITHIN && lost.since(end) <= DRAINED_WITHIN
        });
        return !was_connected && is_too_early(nodes, primary, me, end, context);
    }
    // This node has not seen the process end. After a timeout the primary's last packet is old.
    let heard = primary.heartbeat.heard_before_failure.unwrap_or(primary.handshake.created);
    let was_connected = match progress.lost_at() {
        Some(lost) => lost <= since && since.since(lost) <= AGREED_WITHIN,
        None => progress.is_up() && primary.heartbeat.data_received >= Some(since),
    };
    !was_connected && is_too_early(nodes, primary, me, heard, context)
}

/// Whether a request for a vote must still wait for the return of the candidate's primary.
pub(crate) fn voter_must_wait(nodes: &Nodes, request: &Header, context: &Context) -> bool {
    let Some(primary) = request.primary.and_then(|id| nodes.get(id)) else { return false };
    let since = match primary.health {
        Health::Failed { since, gone: true } => since,
        // A forced request can overtake FAIL.
        Health::Ok | Health::Suspected { .. } if primary.links.hung_up => context.now(),
        _ => return false,
    };
    let end = primary.links.hung_up_at.map_or(since, |at| at.min(since));
    // The best replica of Valkey 9.1 sends a forced request by itself, right after the failure.
    let may_be_automatic = nodes.get(request.sender).is_some_and(Node::lacks_durable_writes)
        && context.now().since(since) <= AGREED_WITHIN
        && since.since(end) <= 2 * AGREED_WITHIN;
    if request.message_flags.contains(MessageFlags::FORCE_ACK) && !may_be_automatic {
        return false;
    }
    request.offset < primary.reported.samples.replicated_by(since)
        && is_too_early(nodes, primary, (request.sender, request.offset), end, context)
}

/// Whether a candidate that may have missed writes must wait. The primary was last alive at `end`.
fn is_too_early(
    nodes: &Nodes,
    primary: &Node,
    candidate: (NodeId, Offset),
    end: Millis,
    context: &Context,
) -> bool {
    let now = context.now();
    let timeout = context.config().node_timeout;
    let since = primary.failed_since().unwrap_or(now);
    if gives_way(primary, now) || since.since(end) >= timeout {
        return false;
    }
    match live_better_replica(nodes, primary.id, candidate, since) {
        // The better replica may have to wait for the timeout too, and then goes first.
        Some(_) => now < since.plus(timeout).plus(2 * BETTER_REPLICA_TIMEOUT),
        None => now < end.plus(timeout),
    }
}
