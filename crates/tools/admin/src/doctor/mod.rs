//! Finds the problems of a cluster in its survey, each with advice.

mod autopilot;
mod backup;
mod balance;
pub(crate) mod change;
mod checkup;
mod durable;
mod handover;
mod health;
mod indexes;
mod memory;
mod outage;
mod placement;
mod scripts;
mod shared_settings;
mod sizes;
mod transfers;
pub(crate) mod values;
mod voters;

use std::collections::BTreeSet;

use tessera_slot::{SLOT_COUNT, SlotSet};

use crate::survey::{NodeStatus, Survey};
use crate::view::show_slots;

/// How far clocks may be apart, in milliseconds.
const CLOCKS_MAX: i64 = 1000;

/// How much a replica may lack, in bytes.
const LAG_MAX: i64 = 64 << 20;

/// Something that is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Something does not work now. Otherwise it will not once something else fails.
    pub is_urgent: bool,
    /// The problem, in a sentence.
    pub what: String,
    /// The remedy, for the operator.
    pub advice: &'static str,
}

/// The findings, for programs.
pub fn json(findings: &[Finding]) -> serde_json::Value {
    let one = |finding: &Finding| {
        serde_json::json!({
            "urgent": finding.is_urgent,
            "what": finding.what,
            "advice": finding.advice,
        })
    };
    findings.iter().map(one).collect()
}

/// Everything that is wrong, the urgent first.
pub fn examine(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut find = |is_urgent, what: String, advice| {
        findings.push(Finding { is_urgent, what, advice });
    };
    autopilot::examine(survey, &mut find);
    if autopilot::is_unformed(survey) {
        return findings;
    }
    outage::examine(survey, &mut find);
    handover::examine(survey, &mut find);
    slots(survey, &mut find);
    unreachable_keys(survey, &mut find);
    writes(survey, &mut find);
    links(survey, &mut find);
    voters::examine(survey, &mut find);
    replicas(survey, &mut find);
    transfers::examine(survey, &mut find);
    placement::examine(survey, &mut find);
    durable::examine(survey, &mut find);
    health::examine(survey, &mut find);
    checkup::examine(survey, &mut find);
    memory::examine(survey, &mut find);
    sizes::host_memory(survey, &mut find);
    sizes::backlogs(survey, &mut find);
    sizes::disks(survey, &mut find);
    values::examine(survey, &mut find);
    scripts::examine(survey, &mut find);
    indexes::examine(survey, &mut find);
    backup::examine(survey, &mut find);
    versions(survey, &mut find);
    shared_settings::examine(survey, &mut find);
    findings.sort_by_key(|finding| !finding.is_urgent);
    findings
}

/// Only the finding about nodes that do not reply, which needs no INFO.
pub fn examine_silence(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    outage::silent_nodes(survey, &mut |is_urgent, what, advice| {
        findings.push(Finding { is_urgent, what, advice });
    });
    findings
}

type Find<'a> = dyn FnMut(bool, String, &'static str) + 'a;

/// The primaries that no replica follows, and whether the missing nodes account for that.
fn without_replica(survey: &Survey) -> (String, bool) {
    let shards = survey.shards().into_iter();
    let alone =
        shards.filter(|(primary, replicas)| !primary.slots.is_empty() && replicas.is_empty());
    let alone: Vec<&NodeStatus> = alone.map(|(primary, _)| primary).collect();
    let arbiters = survey.voting().arbiters;
    let missing = survey.missing.iter().filter(|node| !arbiters.contains(&node.id));
    let possible_replicas = missing.filter(|node| node.slots.is_empty()).count();
    (places(alone.iter().copied()), (1..=possible_replicas).contains(&alone.len()))
}

fn slots(survey: &Survey, find: &mut Find<'_>) {
    let owned = survey.nodes.iter().map(|node| &node.slots);
    let owned = owned.chain(survey.missing.iter().map(|node| &node.slots));
    let covered: SlotSet = owned.flat_map(SlotSet::iter).collect();
    if covered.len() < SLOT_COUNT {
        let missing = tessera_slot::Slot::all().filter(|slot| !covered.contains(*slot)).collect();
        find(
            true,
            format!("Nobody serves the slots {}", show_slots(&missing)),
            "`tessera cluster fix` gives them to the nodes that are there.",
        );
    }
    if !survey.agrees {
        find(
            true,
            "The nodes do not agree about who serves which slots".to_owned(),
            "Wait some seconds. If it stays so, `tessera cluster fix` repairs it.",
        );
    }
    let open = places(survey.nodes.iter().filter(|node| node.has_open_slots));
    if !open.is_empty() {
        find(
            false,
            format!("Slots are on their way on {open}"),
            "If nobody moves them now, `tessera cluster fix` ends what was interrupted.",
        );
    }
}

fn unreachable_keys(survey: &Survey, find: &mut Find<'_>) {
    for node in survey.nodes.iter().filter(|node| !node.unreachable_keys.is_empty()) {
        let count: u64 = node.unreachable_keys.values().sum();
        let slots = show_slots(&node.unreachable_keys.keys().copied().collect());
        find(
            true,
            format!(
                "{} has {count} key(s) that no client can reach, in slots that it does not serve: \
                 {slots}",
                node.place
            ),
            "`tessera cluster fix` moves unreachable keys to the owners of their slots.",
        );
    }
}

fn writes(survey: &Survey, find: &mut Find<'_>) {
    for node in &survey.nodes {
        if node.has_disk_error && node.replica_of.is_some() {
            find(
                false,
                format!("Replica {} cannot write its data files", node.place),
                "Free or repair its disk; its log has the error. As a primary it may refuse writes.",
            );
        }
        if let Some(why) = &node.refusal {
            find(
                true,
                format!("{} refuses writes: {why}", node.place),
                "Give it the replicas, the disk or the memory that it lacks, or change the setting.",
            );
        }
    }
}

fn links(survey: &Survey, find: &mut Find<'_>) {
    let replies = |place: &&str| survey.missing.iter().all(|node| node.place != *place);
    for node in &survey.nodes {
        let unreached: Vec<&str> =
            node.unreached.iter().map(String::as_str).filter(replies).collect();
        if unreached.is_empty() {
            continue;
        }
        find(
            true,
            format!("{} does not reach {}", node.place, unreached.join(", ")),
            "Nodes talk by ports of their own, usually 10000 above those for clients. Open them.",
        );
    }
    let clocks = survey.nodes.iter().map(|node| node.clock);
    let apart = clocks.clone().max().unwrap_or(0) - clocks.min().unwrap_or(0);
    if apart > CLOCKS_MAX {
        find(
            false,
            format!("The clocks of the nodes are {:.1} s apart", apart as f64 / 1000.0),
            "Keys expire by the clock. Let all machines follow the same time (NTP).",
        );
    }
}

fn replicas(survey: &Survey, find: &mut Find<'_>) {
    if let (alone, false) = without_replica(survey)
        && !alone.is_empty()
    {
        let advice = if survey.autopilot().is_some() {
            "If it fails, its slots are not served. Autopilot adds replicas from empty nodes, up to \
             cluster-replicas."
        } else {
            "If it fails, its slots are not served. `tessera cluster add-node … --cluster-slave`."
        };
        find(false, format!("No replica follows {alone}"), advice);
    }
    for (primary, replicas) in survey.shards() {
        // Such a primary lets no replica connect, and has a finding already.
        if outage::is_out_of_service(survey, &primary.id) {
            continue;
        }
        for replica in replicas {
            if !replica.is_linked && transfers::is_resyncing(primary, replica) {
                find(
                    true,
                    format!("{} is still in a full resync", replica.place),
                    "It cannot take over until that ends. `tessera cluster status` shows the progress.",
                );
            } else if !replica.is_linked {
                find(
                    true,
                    format!("{} is not connected to its primary", replica.place),
                    "Its log says why. Often it is a password (masterauth) or a closed port. \
                     If it has halted, INFO replication shows replica_apply_error.",
                );
            } else if primary.offset - replica.offset > LAG_MAX {
                let lag = (primary.offset - replica.offset) >> 20;
                find(
                    false,
                    format!("{} lacks {lag} MiB of its primary's writes", replica.place),
                    "It cannot follow: look at its processor, its disk and the network.",
                );
            }
        }
    }
}

fn versions(survey: &Survey, find: &mut Find<'_>) {
    let versions: BTreeSet<&str> = survey.nodes.iter().map(|node| node.version.as_str()).collect();
    if versions.len() > 1 {
        let versions: Vec<&str> = versions.into_iter().collect();
        find(
            false,
            format!("The nodes run different versions: {}", versions.join(", ")),
            "That is fine while you upgrade; then finish it.",
        );
    }
}

fn places<'a>(nodes: impl Iterator<Item = &'a NodeStatus>) -> String {
    nodes.map(|node| node.place.as_str()).collect::<Vec<_>>().join(", ")
}

/// The places of the data nodes that meet a condition, or `all nodes`; `None`: none does.
fn places_where(survey: &Survey, holds: impl Fn(&NodeStatus) -> bool) -> Option<String> {
    let data_nodes = || survey.nodes.iter().filter(|node| !node.is_arbiter());
    let chosen: Vec<&NodeStatus> = data_nodes().filter(|node| holds(node)).collect();
    match chosen.len() {
        0 => None,
        count if count == data_nodes().count() => Some("all nodes".to_owned()),
        _ => Some(places(chosen.into_iter())),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::survey::Missing;
    use crate::voting::Rule;

    fn node(number: u16, replica_of: Option<u16>, slots: SlotSet) -> NodeStatus {
        NodeStatus {
            place: format!("10.0.0.{number}:7000"),
            host: format!("10.0.0.{number}"),
            id: number.to_string(),
            replica_of: replica_of.map(|primary| primary.to_string()),
            slots,
            memory_limit: 1 << 30,
            is_linked: true,
            version: "tessera 0.1.0".to_owned(),
            ..NodeStatus::default()
        }
    }

    pub(crate) fn healthy() -> Survey {
        let slots = |third: usize| {
            tessera_slot::Slot::all().filter(|slot| slot.index() % 3 == third).collect()
        };
        let primaries = (0..3).map(|number| node(number, None, slots(number.into())));
        let replicas = (0..3).map(|number| node(number + 3, Some(number), SlotSet::EMPTY));
        Survey { nodes: primaries.chain(replicas).collect(), missing: Vec::new(), agrees: true }
    }

    /// All nodes report this rule, and a voter for each digit.
    pub(crate) fn name_voters(survey: &mut Survey, rule: Rule, ids: &str) {
        for node in &mut survey.nodes {
            node.voting.rule = rule;
            node.voting.voters = ids.chars().map(String::from).collect();
        }
    }

    #[test]
    fn a_healthy_cluster_has_no_findings() {
        assert_eq!(examine(&healthy()), []);
    }

    /// The node at this place stops replying, and the others notice.
    pub(crate) fn kill(survey: &mut Survey, at: usize) {
        let NodeStatus { place, host, hostname, id, replica_of, slots, .. } =
            survey.nodes.remove(at);
        for node in &mut survey.nodes {
            node.unreached.push(place.clone());
            node.is_linked = node.replica_of.as_ref() != Some(&id);
        }
        let missing =
            Missing { place, host, hostname, id, primary: replica_of, slots, refusal: None };
        survey.missing.push(missing);
    }

    #[test]
    fn one_dead_primary_is_one_finding_before_and_after_the_failover() {
        let mut survey = healthy();
        kill(&mut survey, 0);
        let only = |survey: &Survey| match &examine(survey)[..] {
            [finding] => finding.what.clone(),
            findings => panic!("{findings:?}"),
        };
        assert!(only(&survey).contains("10.0.0.0:7000. Meanwhile nobody serves the slots [0],[3]"));
        survey.nodes[2].slots = std::mem::take(&mut survey.missing[0].slots);
        survey.nodes[2].replica_of = None;
        let expected = "No answer from 10.0.0.0:7000. Meanwhile no replica follows 10.0.0.3:7000";
        assert_eq!(only(&survey), expected);
    }

    #[test]
    fn each_problem_is_found() {
        type Change = fn(&mut Survey);
        let cases: [(Change, bool, &str); 16] = [
            (|survey| survey.nodes[4].has_disk_error = true, false, "cannot write its data files"),
            (|survey| kill(survey, 4), true, "No answer from 10.0.0.4:7000"),
            (|survey| survey.nodes[1].refusal = Some("x".into()), true, ":7000 refuses writes: x"),
            (
                |survey| survey.nodes[0].slots = SlotSet::EMPTY,
                true,
                "Nobody serves the slots [0],[3]",
            ),
            (|survey| survey.agrees = false, true, "do not agree"),
            (
                |survey| survey.nodes[1].has_open_slots = true,
                false,
                "on their way on 10.0.0.1:7000",
            ),
            (|survey| survey.nodes[1].unreached = vec!["x:1".into()], true, "does not reach x:1"),
            (|survey| survey.nodes[2].clock = 1500, false, "1.5 s apart"),
            (|survey| drop(survey.nodes.remove(4)), false, "No replica follows 10.0.0.1:7000"),
            (
                |survey| survey.nodes.iter_mut().for_each(|node| node.host = "a".into()),
                false,
                "All nodes are on one host",
            ),
            (
                |survey| survey.nodes[3].host = "10.0.0.0".into(),
                false,
                "of 10.0.0.0:7000 are on one host",
            ),
            (|survey| survey.nodes[5].is_linked = false, true, "10.0.0.5:7000 is not connected"),
            (|survey| survey.nodes[0].offset = 100 << 20, false, "lacks 100 MiB"),
            (|survey| survey.nodes[0].memory_limit = 0, false, "No memory limit on 10.0.0.0:7000"),
            (
                |survey| {
                    survey.nodes[0].memory = 1 << 30;
                    survey.nodes[0].policy = "noeviction".into();
                },
                true,
                "nearly full",
            ),
            (
                |survey| survey.nodes[0].version = "redis 7.0.15".into(),
                false,
                "redis 7.0.15, tessera",
            ),
        ];
        for (change, is_urgent, expected) in cases {
            let mut survey = healthy();
            change(&mut survey);
            let findings = examine(&survey);
            let found = findings.iter().find(|finding| finding.what.contains(expected));
            assert_eq!(found.map(|one| one.is_urgent), Some(is_urgent), "{expected}: {findings:?}");
        }
    }
}
