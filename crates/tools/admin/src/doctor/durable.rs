//! The findings about durable writes. There are none while no node asks for the mode.

use std::collections::BTreeMap;

use super::{Find, places};
use crate::durability::Durability;
use crate::survey::{NodeStatus, Survey};

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    broken_promises(survey, find);
    if !awaits_upgrade(survey, find) {
        directives(survey, find);
    }
    for (primary, replicas) in survey.shards() {
        // A primary in any other state has no in-sync set of its own yet.
        let report = primary.durability.as_ref().filter(|report| report.state == "leading");
        if let Some(report) = report.filter(|_| !primary.slots.is_empty()) {
            copies(primary, report, find);
            replicas_out_of_sync(primary, report, &replicas, find);
            far_members(primary, report, &replicas, find);
        }
    }
}

pub(super) fn waiting_shards(survey: &Survey, find: &mut Find<'_>) {
    for (primary, awaited) in survey.waiting_shards(|_| true) {
        let node = survey.nodes.iter().find(|node| node.id == primary);
        let report = node.and_then(|node| node.durability.as_ref());
        if report.is_some_and(|report| report.state == "leading") {
            // It waits for witnesses, not for data. A primary that leads refuses TAKEOVER.
            let primary = survey.place_of(primary);
            let awaited = survey.places_of(awaited);
            find(
                true,
                format!(
                    "The shard of {primary} can neither fail over nor change its in-sync set \
                     without the votes of {awaited}"
                ),
                "Start them. If they are gone for good, remove them with `tessera cluster \
                 del-node`, or with `tessera cluster recover` if they were the majority.",
            );
            continue;
        }
        let shard = survey.nodes.iter().filter(|node| node.primary_id() == primary);
        let most = shard.max_by_key(|node| (node.offset, node.replica_of.is_none()));
        let most = places(most.into_iter());
        let is_back = |id: &&String| {
            let node = survey.nodes.iter().find(|node| node.id == **id);
            node.and_then(|node| node.durability.as_ref()).is_some_and(Durability::awaits_data)
        };
        let are_all_back = awaited.iter().all(is_back);
        let (primary, awaited) = (survey.place_of(primary), survey.places_of(awaited));
        if are_all_back {
            find(
                true,
                format!(
                    "The shard of {primary} waits, because {awaited} restarted and may lack \
                     acknowledged writes. Of its nodes, {most} has the most data"
                ),
                "Start one of them with its complete files. If there are none, CLUSTER FAILOVER \
                 TAKEOVER on the node with the most data accepts the loss.",
            );
            continue;
        }
        find(
            true,
            format!(
                "The shard of {primary} waits for {awaited}. Of its nodes that answer, {most} has \
                 the most data"
            ),
            "Start them. If they are gone for good, CLUSTER FAILOVER TAKEOVER on the node with the \
             most data accepts the loss of acknowledged writes.",
        );
    }
}

/// One foreign voter breaks the promise of all shards, so those with one reason are one finding.
fn broken_promises(survey: &Survey, find: &mut Find<'_>) {
    let mut by_reason: BTreeMap<&str, Vec<&NodeStatus>> = BTreeMap::new();
    for node in survey.nodes.iter().filter(|node| !node.slots.is_empty()) {
        let is_broken = |it: &&Durability| it.is_on() && !it.holds || it.is_suspended();
        let report = node.durability.as_ref().filter(is_broken);
        if let Some(report) = report.filter(|report| report.waiting_for.is_empty()) {
            by_reason.entry(&report.reason).or_default().push(node);
        }
    }
    for (reason, primaries) in by_reason {
        let words: Vec<&str> = reason.split(' ').map(|word| survey.place_of(word)).collect();
        let (primaries, reason) = (places(primaries.into_iter()), words.join(" "));
        find(
            true,
            format!("Writes to {primaries} are not durable: {reason}"),
            "Upgrade or remove a node that the reason names, or change a directive that it names. \
             Until then a failover can lose writes. A new primary needs a moment.",
        );
    }
}

/// Names the member for which `auto` leaves the cluster asynchronous. True if there is one.
fn awaits_upgrade(survey: &Survey, find: &mut Find<'_>) -> bool {
    let mut reports = survey.nodes.iter().filter_map(|node| node.durability.as_ref());
    let Some(report) = reports.find(|it| it.awaits_upgrade() && !it.is_on()) else { return false };
    if survey.nodes.iter().any(|node| node.replica_of.is_some()) {
        let words: Vec<&str> = report.reason.split(' ').map(|word| survey.place_of(word)).collect();
        find(
            false,
            format!("Replication is asynchronous: {}", words.join(" ")),
            "A failover can lose writes until every such node is upgraded or removed.",
        );
    }
    true
}

fn far_members(
    primary: &NodeStatus,
    report: &Durability,
    replicas: &[&NodeStatus],
    find: &mut Find<'_>,
) {
    let is_far = |id| report.far_replicas.contains(id) && report.members.contains(id);
    for replica in replicas.iter().filter(|replica| is_far(&replica.id)) {
        find(
            false,
            format!("{} is in sync, but over 10 ms away from {}", replica.place, primary.place),
            "Each write waits for that round trip, which an overloaded host also lengthens. With \
             target-sync-replicas auto, a nearer replica takes its place. If another replica can \
             take over, sync-eligible no keeps this one out, and it is never elected then.",
        );
    }
}

fn directives(survey: &Survey, find: &mut Find<'_>) {
    let is_set = |node: &NodeStatus| node.sync_settings.map(|settings| settings.target != 0);
    let data_nodes = || survey.nodes.iter().filter(|node| !node.is_arbiter());
    let without = places(data_nodes().filter(|node| is_set(node) == Some(false)));
    if !without.is_empty() && data_nodes().any(|node| is_set(node) == Some(true)) {
        find(
            false,
            format!("target-sync-replicas is set on some nodes, but not on {without}"),
            "A shard has the mode of its primary, so a failover can turn it off. Set it on all \
             nodes, and in their files.",
        );
    }
}

fn copies(primary: &NodeStatus, report: &Durability, find: &mut Find<'_>) {
    let (place, in_sync) = (&primary.place, report.members.len().saturating_sub(1));
    let minimum = primary.sync_settings.map_or(0, |settings| settings.minimum);
    if in_sync < minimum {
        find(
            true,
            format!(
                "{place} refuses writes: min-sync-replicas is {minimum}, and it has {in_sync} in \
                 sync"
            ),
            "Start or add replicas, or lower min-sync-replicas.",
        );
    } else if in_sync == 0 && primary.has_append_only_file {
        find(
            false,
            format!("{place} is the only in-sync copy of its shard"),
            "If it fails, its slots are down until it is back. Start or add a replica.",
        );
    } else if in_sync == 0 {
        find(
            false,
            format!("{place} is the only in-sync copy of its shard, and has no append-only file"),
            "If it crashes, acknowledged writes are lost. Start or add a replica, and set \
             appendonly yes.",
        );
    }
}

/// A replica is left out on purpose if it is not eligible, or if the set has what is wanted.
fn replicas_out_of_sync(
    primary: &NodeStatus,
    report: &Durability,
    replicas: &[&NodeStatus],
    find: &mut Find<'_>,
) {
    let target = primary.sync_settings.map_or(-1, |settings| settings.target);
    if usize::try_from(target).is_ok_and(|target| report.members.len() > target) {
        return;
    }
    for replica in replicas {
        let is_eligible = replica.durability.is_some()
            && !report.left_out.contains(&replica.id)
            && replica.sync_settings.is_none_or(|settings| settings.is_eligible);
        // A replica without a link has a finding already.
        if is_eligible && replica.is_linked && !report.members.contains(&replica.id) {
            find(
                false,
                format!("{} is not in sync, and cannot replace {}", replica.place, primary.place),
                "It joins by itself when it has caught up. If it does not, look at its log, and at \
                 sync-replica-timeout.",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::{healthy, kill};
    use super::*;
    use crate::durability::SyncSettings;

    /// Nodes 0 to 2 are primaries, and nodes 3 to 5 their in-sync replicas.
    fn durable() -> Survey {
        let mut survey = healthy();
        for (at, node) in survey.nodes.iter_mut().enumerate() {
            let members = vec![(at % 3).to_string(), (at % 3 + 3).to_string()];
            let state = if at < 3 { "leading" } else { "in-sync" }.to_owned();
            node.durability =
                Some(Durability { holds: true, state, members, ..Default::default() });
            node.sync_settings = Some(SyncSettings { target: -1, minimum: 0, is_eligible: true });
            node.has_append_only_file = true;
        }
        survey
    }

    fn report(survey: &mut Survey, at: usize) -> &mut Durability {
        survey.nodes[at].durability.as_mut().expect("it has one")
    }

    fn settings(survey: &mut Survey, at: usize) -> &mut SyncSettings {
        survey.nodes[at].sync_settings.as_mut().expect("it has them")
    }

    /// The findings after a change. Urgent ones begin with an exclamation mark.
    fn found(change: impl Fn(&mut Survey)) -> Vec<String> {
        let mut survey = durable();
        change(&mut survey);
        let findings = examine(&survey).into_iter();
        let lines =
            findings.map(|one| format!("{}{}", ["", "!"][one.is_urgent as usize], one.what));
        lines.map(|line| line.replace("10.0.0.", "n").replace(":7000", "")).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_findings_with_the_mode_or_without() {
        assert_eq!(found(|_| ()), [""; 0]);
        let turn_off = |survey: &mut Survey| {
            for at in 0..6 {
                *report(survey, at) = Durability { state: "off".to_owned(), ..Default::default() };
                settings(survey, at).target = 0;
            }
        };
        assert_eq!(found(turn_off), [""; 0]);
    }

    #[test]
    fn a_foreign_voter_is_named_once() {
        let findings = found(|survey| {
            survey.nodes[2].durability = None;
            for at in 0..2 {
                report(survey, at).holds = false;
                report(survey, at).state = ["leading", "off"][at].to_owned();
                settings(survey, at).minimum = at + 1;
                report(survey, at).reason = "voter 2 is old".to_owned();
            }
        });
        assert_eq!(findings, ["!Writes to n0, n1 are not durable: voter n2 is old"]);
    }

    #[test]
    fn nodes_without_the_directive_are_named() {
        let findings = found(|survey| settings(survey, 4).target = 0);
        assert_eq!(findings, ["target-sync-replicas is set on some nodes, but not on n4"]);
    }

    #[test]
    fn a_far_replica_is_named_only_while_writes_wait_for_it() {
        let far = |survey: &mut Survey| report(survey, 0).far_replicas = vec!["3".to_owned()];
        assert_eq!(found(far), ["n3 is in sync, but over 10 ms away from n0"]);
        let findings = found(|survey| {
            let (place, host) = ("n6".to_owned(), "n6".to_owned());
            let spare = NodeStatus { id: "6".into(), place, host, ..survey.nodes[3].clone() };
            survey.nodes.push(spare);
            report(survey, 0).far_replicas = vec!["6".to_owned()];
            report(survey, 0).left_out = vec!["6".to_owned()];
        });
        assert_eq!(findings, [""; 0]);
    }

    #[test]
    fn of_the_rules_of_auto_only_an_older_member_is_a_finding() {
        let under = |rule: &str, reason: &str| {
            found(|survey| {
                for at in 0..6 {
                    let (state, auto_rule, reason) = ("off".into(), rule.into(), reason.into());
                    *report(survey, at) =
                        Durability { state, auto_rule, reason, ..Default::default() };
                }
            })
        };
        assert_eq!(under("cache", "any key is evicted"), [""; 0]);
        assert_eq!(under("no-replicas", "it has none"), [""; 0]);
        let older = under("older-member", "node 4 is old");
        assert_eq!(older, ["Replication is asynchronous: node n4 is old"]);
    }

    #[test]
    fn a_primary_that_has_lost_its_replica() {
        let alone = |change: fn(&mut Survey)| {
            found(|survey| {
                report(survey, 0).members.truncate(1);
                change(survey);
            })
        };
        let only = "n0 is the only in-sync copy of its shard";
        let out = "n3 is not in sync, and cannot replace n0";
        assert_eq!(alone(|_| ()), [only, out]);
        assert_eq!(alone(|survey| settings(survey, 3).is_eligible = false), [only]);
        assert_eq!(
            alone(|survey| survey.nodes[0].has_append_only_file = false),
            [&format!("{only}, and has no append-only file"), out]
        );
        assert_eq!(
            alone(|survey| settings(survey, 0).minimum = 1),
            ["!n0 refuses writes: min-sync-replicas is 1, and it has 0 in sync", out]
        );
    }

    #[test]
    fn a_replica_beyond_the_target_is_no_finding() {
        let with_target = |target| {
            found(|survey| {
                let (place, host) = ("n6".to_owned(), "n6".to_owned());
                let spare = NodeStatus { id: "6".into(), place, host, ..survey.nodes[3].clone() };
                survey.nodes.push(spare);
                settings(survey, 0).target = target;
            })
        };
        assert_eq!(with_target(1), [""; 0]);
        assert_eq!(with_target(2), ["n6 is not in sync, and cannot replace n0"]);
    }

    #[test]
    fn a_shard_that_waits_names_the_awaited_and_the_best_that_is_left() {
        let findings = found(|survey| {
            report(survey, 3).waiting_for = vec!["0".to_owned()];
            kill(survey, 0);
        });
        let expected =
            "!The shard of n0 waits for n0. Of its nodes that answer, n3 has the most data";
        assert_eq!(findings[1..], [expected]);
    }

    #[test]
    fn a_leading_primary_that_lacks_witnesses_is_not_told_to_take_over() {
        let mut survey = durable();
        report(&mut survey, 0).waiting_for = vec!["4".to_owned()];
        kill(&mut survey, 4);
        let findings = examine(&survey);
        let stuck = findings.iter().find(|finding| finding.what.contains("without the votes"));
        assert!(stuck.is_some_and(|stuck| stuck.advice.contains("del-node")), "{findings:?}");
        assert!(!findings.iter().any(|finding| finding.advice.contains("TAKEOVER")));
    }

    #[test]
    fn two_primaries_cannot_drop_a_replica_without_each_other() {
        let mut survey = durable();
        survey.nodes.retain(|node| node.primary_id() != "2");
        let findings = examine(&survey);
        let few = findings.iter().find(|finding| finding.what.contains("fewer than three"));
        assert!(few.is_some_and(|few| few.advice.contains("in-sync set")), "{findings:?}");
    }
}
