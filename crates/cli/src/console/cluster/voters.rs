//! Waits for the cluster to choose its voters after its members have changed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::voting::Voting;

use super::nodes::Cluster;
use super::plan::ended_by;
use super::{Manager, Tone};
use crate::console::session::Failure;
use crate::console::stop::Stop;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the voters may take to settle.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until all nodes report the same voters and no change that is due. After the timeout it
/// warns and returns false.
pub(super) fn await_settled(
    manager: &Manager,
    cluster: &mut Cluster,
    stop: Option<&Stop>,
) -> Result<bool, Failure> {
    let begun = Instant::now();
    while !are_settled(cluster)? {
        stop.map_or(Ok(()), ended_by)?;
        if begun.elapsed() > SETTLE_TIMEOUT {
            let text = "[WARNING] The voters have not settled. `tessera cluster doctor` says more.";
            manager.say(Tone::Warning, text);
            return Ok(false);
        }
        sleep(LOOK_EVERY);
    }
    Ok(true)
}

fn are_settled(cluster: &mut Cluster) -> Result<bool, Failure> {
    for node in &mut cluster.nodes {
        node.voting = Voting::ask(node.session())?;
    }
    let is_settled =
        |voting: &Voting| !voting.is_changing && voting.voters == cluster.nodes[0].voting.voters;
    Ok(cluster.nodes.iter().all(|node| is_settled(&node.voting)))
}

/// Fails if a live voter is to leave while the voters change, since that can cost the majority.
pub(super) fn prepare_removal(
    manager: &Manager,
    cluster: &mut Cluster,
    id: &str,
    stop: Option<&Stop>,
) -> Result<(), Failure> {
    // A dead node has no vote to lose, and may be what the change waits for.
    let Some(at) = cluster.find(id) else { return Ok(()) };
    if await_settled(manager, cluster, stop)? {
        return Ok(());
    }
    let node = &cluster.nodes[at];
    if node.voting.voters.contains(&node.id) || node.voting.joining.contains(&node.id) {
        let place = node.place();
        return manager.fail(&format!("[ERR] The voter {place} cannot leave until they have."));
    }
    Ok(())
}
