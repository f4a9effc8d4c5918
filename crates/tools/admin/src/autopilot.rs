//! The state of autopilot, as nodes report it in CLUSTER AUTOPILOT STATUS.

use serde_json::{Value, json};
use tessera_client::{Reply, info_field};

use crate::Query;
use crate::survey::{NodeStatus, Survey};

/// The activity of an autopilot that is on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The node is in no cluster yet.
    Forming,
    /// A member or an operator keeps it from acting.
    Paused,
    /// It has work that it cannot do yet.
    Waiting,
    /// A step is under way.
    Working,
    /// The cluster has the wanted shape.
    #[default]
    Idle,
}

impl State {
    /// Its name in CLUSTER INFO.
    pub fn word(self) -> &'static str {
        match self {
            State::Forming => "forming",
            State::Paused => "paused",
            State::Waiting => "waiting",
            State::Working => "working",
            State::Idle => "idle",
        }
    }

    fn read(word: &str) -> Option<State> {
        let all = [State::Forming, State::Paused, State::Waiting, State::Working, State::Idle];
        all.into_iter().find(|state| state.word() == word)
    }
}

/// A node's report. Nodes are given by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Autopilot {
    /// Its activity.
    pub state: State,
    /// A sentence with the present step and its reason, or with the reason to wait.
    pub text: String,
    /// Empty until the cluster is formed.
    pub cluster_id: String,
    /// The node that orders the steps; empty if there is none.
    pub leader: String,
    /// The wanted number of shards.
    pub shards: i64,
    /// The wanted number of replicas of each shard.
    pub replicas: i64,
    /// The empty nodes that wait for a role.
    pub spares: Vec<String>,
    /// The nodes that are to be emptied.
    pub draining: Vec<String>,
    /// The nodes that have been emptied, and may be stopped.
    pub drained: Vec<String>,
    /// Why this node has not joined or is not in sync; empty if it is ready.
    pub not_ready: String,
}

impl Autopilot {
    /// Asks the node that has given this CLUSTER INFO; `None`: it has autopilot off, or has none.
    pub fn ask<Q: Query>(session: &mut Q, info: &str) -> Result<Option<Autopilot>, Q::Error> {
        let Some(state) = info_field(info, "cluster_autopilot").and_then(State::read) else {
            return Ok(None);
        };
        let reply = session.ask(&["CLUSTER", "AUTOPILOT", "STATUS"])?;
        let text = |name| reply.field(name).and_then(Reply::text);
        let number = |name| reply.field(name).and_then(Reply::integer).unwrap_or(0);
        let ids = |name| {
            let items = reply.field(name).and_then(Reply::array).unwrap_or_default();
            items.iter().filter_map(Reply::text).collect()
        };
        Ok(Some(Autopilot {
            state: text("state").and_then(|word| State::read(&word)).unwrap_or(state),
            text: text("text").unwrap_or_else(|| "CLUSTER AUTOPILOT STATUS is refused".to_owned()),
            cluster_id: text("cluster-id").unwrap_or_default(),
            leader: text("leader").unwrap_or_default(),
            shards: number("shards"),
            replicas: number("replicas"),
            spares: ids("spares"),
            draining: ids("draining"),
            drained: ids("drained"),
            not_ready: text("not-ready").unwrap_or_default(),
        }))
    }

    /// The state with its explanation.
    pub fn summary(&self) -> String {
        format!("{}: {}", self.state.word(), self.text.trim_end_matches('.'))
    }

    /// The report for programs.
    pub fn json(&self) -> Value {
        json!({
            "state": self.state.word(),
            "text": self.text,
            "cluster_id": (!self.cluster_id.is_empty()).then_some(&self.cluster_id),
            "leader": (!self.leader.is_empty()).then_some(&self.leader),
            "shards": self.shards,
            "replicas": self.replicas,
            "spares": self.spares,
            "draining": self.draining,
            "drained": self.drained,
        })
    }
}

impl Survey {
    /// The report of the leader that most nodes follow, or else that of a member.
    pub fn autopilot(&self) -> Option<&Autopilot> {
        let reports = || self.nodes.iter().filter_map(|it| Some((&it.id, it.autopilot.as_ref()?)));
        let rank = |&(id, report): &(&String, &Autopilot)| {
            let followers = || reports().filter(|(_, other)| other.leader == *id).count();
            (report.state != State::Forming, (report.leader == *id).then(followers))
        };
        reports().max_by_key(rank).map(|(_, report)| report)
    }

    /// Whether a node belongs to no shard of a cluster with autopilot.
    pub fn is_spare(&self, node: &NodeStatus) -> bool {
        node.replica_of.is_none()
            && node.slots.is_empty()
            && !node.is_arbiter()
            && self.nodes.iter().any(|other| other.autopilot.is_some())
            && self.nodes.iter().all(|other| other.replica_of.as_ref() != Some(&node.id))
    }
}
