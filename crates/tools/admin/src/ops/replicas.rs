//! Waits for new replicas, and notices those that their primary does not accept.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::info_field;

use super::nodes::LiveCluster;
use super::{Context, Error, Obstacle, Risk};

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a replica may stay without a link before `apply` fails. It retries every second.
const FAIL_AFTER: Duration = Duration::from_secs(10);

/// The same for the subcommands of redis-cli, which only warn.
const WARN_AFTER: Duration = Duration::from_secs(3);

/// The state of a replica's link to its primary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Link {
    Down,
    Syncing,
    Up,
}

fn link(cluster: &mut LiveCluster, replica: usize) -> Result<Link, Error> {
    let node = &mut cluster.nodes[replica];
    let info = node.ask(&["INFO", "replication"])?.text().unwrap_or_default();
    if info_field(&info, "master_link_status") == Some("up") {
        return Ok(Link::Up);
    }
    if info_field(&info, "master_sync_in_progress") == Some("1") {
        return Ok(Link::Syncing);
    }
    // Only the primary knows of a replica that waits for a snapshot to begin.
    node.look_again()?;
    let primary = cluster.nodes[replica].primary.as_ref().and_then(|id| cluster.find(id));
    let Some(primary) = primary else { return Ok(Link::Down) };
    let info = cluster.nodes[primary].ask(&["INFO", "replication"])?.text().unwrap_or_default();
    Ok(if info.contains("state=wait_bgsave") { Link::Syncing } else { Link::Down })
}

fn complaint(cluster: &LiveCluster, replicas: &[usize]) -> Risk {
    let places: Vec<String> = replicas.iter().map(|&at| cluster.nodes[at].place()).collect();
    Risk::Unlinked { places }
}

/// Waits until these replicas have the data, for as long as any of them is getting it.
pub(super) fn await_data(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    mut replicas: Vec<usize>,
) -> Result<(), Error> {
    let mut last_progress = Instant::now();
    loop {
        for at in std::mem::take(&mut replicas) {
            match link(cluster, at)? {
                Link::Up => continue,
                Link::Syncing => last_progress = Instant::now(),
                Link::Down => {}
            }
            replicas.push(at);
        }
        if replicas.is_empty() {
            return Ok(());
        }
        if last_progress.elapsed() > FAIL_AFTER {
            return Err(Obstacle::Unlinked(complaint(cluster, &replicas)).into());
        }
        cx.check_stop()?;
        sleep(LOOK_EVERY);
    }
}

/// Warns of the replicas that do not begin to synchronize soon.
pub(super) fn warn_of_unlinked(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    mut replicas: Vec<usize>,
) {
    let begun = Instant::now();
    while !replicas.is_empty() && begun.elapsed() < WARN_AFTER {
        sleep(LOOK_EVERY);
        replicas.retain(|&at| !matches!(link(cluster, at), Ok(Link::Syncing | Link::Up)));
    }
    if !replicas.is_empty() {
        cx.risk(complaint(cluster, &replicas));
    }
}
