//! Waits for the cluster to choose its voters after its members have changed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::nodes::LiveCluster;
use super::{Context, Error, Obstacle, Risk};
use crate::voting::Voting;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the voters may take to settle.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until all nodes report the same voters and no change that is due. After the timeout it
/// warns and returns false.
pub(super) fn await_settled(cx: &Context<'_>, cluster: &mut LiveCluster) -> Result<bool, Error> {
    let begun = Instant::now();
    while !are_settled(cluster)? {
        cx.check_stop()?;
        if begun.elapsed() > SETTLE_TIMEOUT {
            cx.risk(Risk::UnsettledVoters);
            return Ok(false);
        }
        sleep(LOOK_EVERY);
    }
    Ok(true)
}

fn are_settled(cluster: &mut LiveCluster) -> Result<bool, Error> {
    cluster.ask_nodes(|node| {
        node.voting = Voting::ask(node.link())?;
        Ok(())
    })?;
    let is_settled =
        |voting: &Voting| !voting.is_changing && voting.voters == cluster.nodes[0].voting.voters;
    Ok(cluster.nodes.iter().all(|node| is_settled(&node.voting)))
}

/// Fails if a live voter is to leave while the voters change, since that can cost the majority.
pub(super) fn prepare_removal(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    id: &str,
) -> Result<(), Error> {
    // A dead node has no vote to lose, and may be what the change waits for.
    let Some(at) = cluster.find(id) else { return Ok(()) };
    if await_settled(cx, cluster)? {
        return Ok(());
    }
    let node = &cluster.nodes[at];
    if node.voting.voters.contains(&node.id) || node.voting.joining.contains(&node.id) {
        let place = node.place();
        return Err(Obstacle::VoterNeeded { place }.into());
    }
    Ok(())
}
