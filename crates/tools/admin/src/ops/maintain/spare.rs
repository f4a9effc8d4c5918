//! Decides whether the cluster can spare a node. These are pure functions of one look.

use std::collections::BTreeMap;

use super::roster::Picture;
use crate::autopilot::Autopilot;
use crate::durability::Durability;
use crate::survey::NodeStatus;
use crate::voting::Rule;

/// How far a replica may be behind and count as caught up, in bytes.
const LAG_MAX: i64 = 4 << 20;

/// The reason why an operation cannot take its next step. Nodes are given by their addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// A member cannot be asked, with the error.
    #[error("{0} cannot be asked ({1})")]
    Silent(String, String),
    /// A member reads its files or its primary's snapshot.
    #[error("{0} is loading its data")]
    Loading(String),
    /// A member has loaded its data, and cannot answer searches yet.
    #[error("{0} is rebuilding its search indexes")]
    Indexing(String),
    /// A node has lost its nodes.conf, or was forgotten.
    #[error("{0} has not joined the cluster under its new id")]
    NotJoined(String),
    /// A node still has its old `run_id`.
    #[error("{0} has not restarted: it has the same run_id")]
    NotRestarted(String),
    /// A node reports `cluster_state:fail`.
    #[error("{0} says that the cluster is down")]
    ClusterDown(String),
    /// The first node has no link to the second, or an outdated view of it.
    #[error("{0} has no current view of {1}")]
    StaleView(String, String),
    /// A restart would abort a slot migration.
    #[error("{0} is moving slots")]
    MovingSlots(String),
    /// The witnesses of a shard may still be other nodes than the voters.
    #[error("the voters are changing")]
    VotersChanging,
    /// The number of voters that would be left, and of all voters.
    #[error("only {0} of {1} voters would be left")]
    NoMajority(usize, usize),
    /// A primary has no replica that is eligible and has its data.
    #[error("no replica can take over from {0}")]
    NoHeir(String),
    /// A shard would refuse writes.
    #[error("{directive} is {needed}, and {primary} would have {left} such replica(s)")]
    TooFewReplicas {
        /// The shard's primary.
        primary: String,
        /// The directive that sets the minimum.
        directive: &'static str,
        /// Its value.
        needed: usize,
        /// The replicas that would count toward it.
        left: usize,
    },
    /// A node lacks data of its shard.
    #[error("{0} is not in sync")]
    NotInSync(String),
    /// A planned failover is under way.
    #[error("{0} has not taken over")]
    NotPromoted(String),
    /// Autopilot's state and its own explanation.
    #[error("autopilot is {0}")]
    Autopilot(String),
}

impl Reason {
    pub(super) fn of_autopilot(report: Option<&Autopilot>) -> Reason {
        let off = || "off on every node that replies".to_owned();
        Reason::Autopilot(report.map_or_else(off, Autopilot::summary))
    }
}

/// The replicas that count as copies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum When {
    /// The ones that have the data.
    Now,
    /// All, since they will catch up.
    AtBest,
}

/// Checks that the replying members serve, know each other's slots, and move no slots.
pub(super) fn check_calm(picture: &Picture) -> Result<(), Reason> {
    for node in &picture.survey.nodes {
        let details = &picture.details[&node.id];
        if details.says_down {
            return Err(Reason::ClusterDown(node.place.clone()));
        }
        if details.moves_slots {
            return Err(Reason::MovingSlots(node.place.clone()));
        }
        let view: BTreeMap<_, _> = details.seen.iter().map(|seen| (&seen.id, seen)).collect();
        for other in &picture.survey.nodes {
            let seen = view.get(&other.id);
            let ranges = &picture.details[&other.id].ranges;
            if !seen.is_some_and(|it| it.linked && !it.failing && it.ranges == *ranges) {
                return Err(Reason::StaleView(node.place.clone(), other.place.clone()));
            }
        }
    }
    let voting = picture.survey.voting();
    if voting.rule == Rule::Named && voting.is_changing {
        return Err(Reason::VotersChanging);
    }
    Ok(())
}

/// Checks that the node's shard and the voters can spare it together with the other nodes of
/// `group`, which are given by id. For a primary, returns the replica that must take over first.
pub(super) fn check_spare<'a>(
    picture: &'a Picture,
    node: &NodeStatus,
    group: &[String],
    when: When,
) -> Result<Option<&'a NodeStatus>, Reason> {
    let heir = check_shard(picture, node, group, when)?;
    let survey = &picture.survey;
    for electorate in survey.voting().electorates(survey) {
        // A primary's vote passes to its heir, unless the voters are named.
        let stays = |other: &&NodeStatus| !electorate.is_named || !group.contains(&other.id);
        let left = electorate.count(survey.nodes.iter().filter(stays));
        if !electorate.is_majority(left) {
            return Err(Reason::NoMajority(left, electorate.ids.len()));
        }
    }
    Ok(heir)
}

fn check_shard<'a>(
    picture: &'a Picture,
    node: &NodeStatus,
    group: &[String],
    when: When,
) -> Result<Option<&'a NodeStatus>, Reason> {
    let Some(primary) = picture.node(node.primary_id()) else {
        return Err(Reason::NotInSync(node.place.clone()));
    };
    if primary.slots.is_empty() {
        return Ok(None);
    }
    if when == When::Now && durable(primary).is_some_and(|report| report.state != "leading") {
        return Err(Reason::NotInSync(primary.place.clone()));
    }
    let mut linked: Vec<&NodeStatus> = replicas(picture, primary).collect();
    linked.retain(|it| {
        !group.contains(&it.id) && (when == When::AtBest || has_caught_up(it, primary))
    });
    let mut in_sync = linked.clone();
    if durable(primary).is_some() {
        in_sync.retain(|it| is_eligible(it) && (when == When::AtBest || is_member(it, primary)));
    }
    let mut heir = None;
    if group.contains(&primary.id) {
        let best = in_sync.iter().filter(|it| !it.never_fails_over).max_by_key(|it| it.offset);
        heir = Some(*best.ok_or_else(|| Reason::NoHeir(primary.place.clone()))?);
    }
    let leader = heir.unwrap_or(primary);
    let promoted = usize::from(heir.is_some());
    let require = |directive, needed: usize, left: usize| {
        if left >= needed {
            return Ok(());
        }
        Err(Reason::TooFewReplicas { primary: leader.place.clone(), directive, needed, left })
    };
    let needed = picture.details[&leader.id].min_replicas_to_write;
    require("min-replicas-to-write", needed, linked.len() - promoted)?;
    if let Some(settings) = leader.sync_settings_in_force() {
        // A full set admits another replica only after it has lost this one.
        let room = usize::try_from(settings.target - 1).unwrap_or(usize::MAX);
        require("min-sync-replicas", settings.minimum, (in_sync.len() - promoted).min(room))?;
    }
    Ok(heir.filter(|_| node.id == primary.id))
}

/// Whether a node has all the data that its role calls for.
pub(super) fn is_in_sync(picture: &Picture, node: &NodeStatus) -> bool {
    if node.autopilot.as_ref().is_some_and(|report| !report.not_ready.is_empty()) {
        return false;
    }
    let Some(primary) = &node.replica_of else { return true };
    let Some(primary) = picture.node(primary) else { return false };
    let target = primary.sync_settings.and_then(|it| usize::try_from(it.target).ok());
    let belongs_in_set = durable(primary).is_some_and(|report| {
        let others = report.members.iter().filter(|id| **id != node.id).count();
        !primary.slots.is_empty()
            && is_eligible(node)
            && !report.left_out.contains(&node.id)
            && target.is_none_or(|it| others <= it)
    });
    has_caught_up(node, primary) && (!belongs_in_set || is_member(node, primary))
}

/// Whether a replica could take over from its primary now.
pub(super) fn can_take_over(replica: &NodeStatus, primary: &NodeStatus) -> bool {
    has_caught_up(replica, primary) && (durable(primary).is_none() || is_member(replica, primary))
}

pub(super) fn replicas<'a>(
    picture: &'a Picture,
    primary: &'a NodeStatus,
) -> impl Iterator<Item = &'a NodeStatus> {
    picture.survey.nodes.iter().filter(|node| node.replica_of.as_ref() == Some(&primary.id))
}

fn durable(node: &NodeStatus) -> Option<&Durability> {
    node.durability.as_ref().filter(|report| report.is_on())
}

fn has_caught_up(replica: &NodeStatus, primary: &NodeStatus) -> bool {
    replica.is_linked && primary.offset - replica.offset <= LAG_MAX
}

fn is_eligible(replica: &NodeStatus) -> bool {
    replica.sync_settings.is_some_and(|settings| settings.is_eligible)
}

/// Both must say so, because the primary still lists a replica that has just lost its data.
fn is_member(replica: &NodeStatus, primary: &NodeStatus) -> bool {
    durable(primary).is_some_and(|report| report.members.contains(&replica.id))
        && durable(replica).is_some_and(|report| report.state == "in-sync")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::tests::{healthy, kill, name_voters};
    use crate::durability::SyncSettings;
    use crate::survey::Survey;

    /// Makes the shard of the nodes 0 and 3 durable, with a member for each digit.
    fn make_durable(survey: &mut Survey, members: &str, minimum: usize) {
        for (at, state) in [(0, "leading"), (3, "in-sync")] {
            let members = members.chars().map(String::from).collect();
            let node = &mut survey.nodes[at];
            node.durability =
                Some(Durability { state: state.into(), members, ..Durability::default() });
            node.sync_settings = Some(SyncSettings { target: -1, minimum, is_eligible: true });
        }
    }

    #[test]
    fn a_primary_is_spared_only_with_an_heir_its_minimum_and_a_majority() {
        type Change = fn(&mut Survey);
        let lose_a_voter: Change = |survey| {
            name_voters(survey, Rule::Named, "015");
            kill(survey, 5);
        };
        // The reason now, and whether it lasts.
        let cases: [(Change, &str, bool); 9] = [
            (|_| {}, "", false),
            (|survey| make_durable(survey, "03", 0), "", false),
            (|survey| survey.nodes[3].is_linked = false, "no replica can", false),
            (|survey| survey.nodes[0].offset = 1 << 30, "no replica can", false),
            (|survey| make_durable(survey, "0", 0), "no replica can", false),
            (|survey| survey.nodes[3].never_fails_over = true, "no replica can", true),
            (|survey| make_durable(survey, "03", 1), "min-sync-replicas is 1", true),
            (|survey| name_voters(survey, Rule::Named, "0"), "only 0 of 1 voters", true),
            (lose_a_voter, "only 1 of 3 voters", true),
        ];
        for (change, expected, lasts) in cases {
            let mut survey = healthy();
            change(&mut survey);
            let details = survey.nodes.iter().map(|it| (it.id.clone(), Default::default()));
            let picture = Picture { details: details.collect(), survey, ..Picture::default() };
            let check =
                |when| check_spare(&picture, &picture.survey.nodes[0], &["0".to_owned()], when);
            match check(When::Now) {
                Ok(heir) => assert!(expected.is_empty() && heir.is_some_and(|it| it.id == "3")),
                Err(why) => assert!(!expected.is_empty() && why.to_string().contains(expected)),
            }
            assert_eq!(check(When::AtBest).is_err(), lasts, "{expected}");
        }
    }
}
