//! Whether clients are to be sent here, and if not, why.
//!
//! A node is ready when it answers reads of its data, and this is not old: the data is loaded, the
//! cluster serves commands, and a replica is up to date with its primary. A node with a
//! very slow disk is not ready, nor is one whose proxy port reaches fewer shards than another's.

use crate::replication::receiver::{Primary, ReceiverStatus};
use crate::server::Server;
use crate::system::time;
use tessera_cluster::{ClusterState, FailReason};
use tessera_config::table::replication::Replication;
use tessera_engine::Mode;
use tessera_replication::LinkPhase;
use tessera_slot::Millis;

/// The reasons why the server is not ready for clients.
pub(super) fn obstacles(server: &Server) -> Vec<String> {
    let mut all = Vec::new();
    let mode = server.engine.mode();
    if server.stop.is_asked() {
        all.push("the server is shutting down".to_owned());
    }
    if mode.intersects(Mode::HOLDS_LOGINS) {
        all.push("this node is catching up on the shared settings".to_owned());
    }
    if mode.intersects(Mode::LOADING) {
        all.push(loading(server));
    }
    if let Some(percent) = server.engine.search.rebuild_progress() {
        all.push(format!("the search indexes are being rebuilt: {percent} %"));
    }
    if let Some(error) = server.receiver.error() {
        all.push(format!("this replica cannot apply what its primary sends: {error}"));
    }
    if let Some((primary, status)) = server.receiver.shown() {
        let replication = &server.engine.config().replication;
        all.extend(lateness(&primary, status.as_ref(), replication, time::monotonic()));
    }
    if let Some(cluster) = &server.cluster {
        // Before the first view there is nothing that could be served.
        let state = cluster.routing().map_or(ClusterState::Fail(FailReason::Settling), |v| v.state);
        all.extend(cluster_down(state, cluster.figures().size));
        all.extend(cluster.unhealthiness().map(str::to_owned));
        all.extend(cluster.autopilot_status().not_ready.map(|why| format!("autopilot: {why}")));
    }
    all
}

fn loading(server: &Server) -> String {
    let load = server.persistence.status(server).load;
    match load.total {
        0 => "the data is being loaded".to_owned(),
        total => format!("the data is being loaded: {} %", load.done.min(total) * 100 / total),
    }
}

/// The problem with a replica's link to its primary, if any.
fn lateness(
    Primary { host, port, .. }: &Primary,
    status: Option<&ReceiverStatus>,
    config: &Replication,
    now: Millis,
) -> Option<String> {
    let Some(status) = status.filter(|status| status.is_up()) else {
        let is_syncing =
            status.is_some_and(|status| status.loading || status.link.phase == LinkPhase::Sync);
        return Some(match is_syncing {
            true => format!("a full synchronization with the primary {host}:{port} is under way"),
            false => format!("the link to the primary {host}:{port} is down"),
        });
    };
    let limit = u64::from(config.min_replicas_max_lag);
    if limit == 0 {
        return None;
    }
    let since = |at: Option<Millis>| at.map_or(0, |at| now.since(at) / 1000);
    // A primary without writes is heard once in a while only.
    let silence = since(status.last_io);
    if silence > limit + u64::from(config.repl_ping_replica_period) {
        return Some(format!("nothing has come from the primary {host}:{port} for {silence} s"));
    }
    let behind = since(status.level_at);
    (behind > limit).then(|| {
        format!("this replica has not kept up with the primary {host}:{port} for {behind} s")
    })
}

/// `size`: the number of primaries with slots.
fn cluster_down(state: ClusterState, size: usize) -> Option<String> {
    let why = match state {
        ClusterState::Ok => return None,
        ClusterState::Fail(_) if size == 0 => "no node has slots yet",
        ClusterState::Fail(FailReason::Settling) => "this node has just come, and waits for news",
        ClusterState::Fail(FailReason::Coverage) => "some slots have no node that serves them",
        ClusterState::Fail(FailReason::Minority) => "most primaries cannot be reached",
    };
    Some(format!("the cluster is down: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_replication::LinkStatus;

    #[test]
    fn a_replica_is_late_when_its_link_is_down_silent_or_slow() {
        let primary = Primary { host: "p".to_owned(), port: 1, id: None };
        let config = Replication::default();
        assert_eq!((config.min_replicas_max_lag, config.repl_ping_replica_period), (10, 10));
        let status = |phase, last_io: u64, level_at: u64| ReceiverStatus {
            link: LinkStatus { phase, last_io_seconds: None, down_seconds: None, transfer: None },
            loading: false,
            last_io: Some(Millis(last_io * 1000)),
            level_at: Some(Millis(level_at * 1000)),
        };
        let now = Millis(100_000);
        let said = |status: Option<ReceiverStatus>| {
            lateness(&primary, status.as_ref(), &config, now).unwrap_or_default()
        };
        let up = LinkPhase::Connected;
        assert_eq!(said(None), "the link to the primary p:1 is down");
        assert_eq!(said(Some(status(LinkPhase::Connect, 99, 99))), said(None));
        assert!(said(Some(status(LinkPhase::Sync, 99, 99))).starts_with("a full synchronization"));
        let loading = ReceiverStatus { loading: true, ..status(up, 99, 99) };
        assert!(said(Some(loading)).starts_with("a full synchronization"));
        assert_eq!(said(Some(status(up, 99, 99))), "");
        assert_eq!(said(Some(status(up, 80, 99))), "");
        let silent = "nothing has come from the primary p:1 for 21 s";
        assert_eq!(said(Some(status(up, 79, 99))), silent);
        let slow = "this replica has not kept up with the primary p:1 for 11 s";
        assert_eq!(said(Some(status(up, 99, 89))), slow);
        assert_eq!(said(Some(status(up, 99, 90))), "");
        let config = Replication { min_replicas_max_lag: 0, ..config };
        assert_eq!(lateness(&primary, Some(&status(up, 1, 1)), &config, now), None);
    }

    #[test]
    fn a_cluster_that_is_down_says_why() {
        assert_eq!(cluster_down(ClusterState::Ok, 3), None);
        let minority = ClusterState::Fail(FailReason::Minority);
        let why = cluster_down(minority, 3);
        assert_eq!(why.as_deref(), Some("the cluster is down: most primaries cannot be reached"));
        let why = cluster_down(minority, 0);
        assert_eq!(why.as_deref(), Some("the cluster is down: no node has slots yet"));
    }
}
