//! The findings about sick hosts, and about data that was set aside.

use tessera_slot::Impairment;

use super::Find;
use crate::durability::Durability;
use crate::survey::{NodeStatus, Survey};

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    for node in &survey.nodes {
        if let Some(report) = &node.durability {
            impairment(node, report, find);
            set_aside(node, report, find);
        }
    }
}

/// Disk errors have findings of their own.
fn impairment(node: &NodeStatus, report: &Durability, find: &mut Find<'_>) {
    let remedies = [
        (Impairment::SlowDisk, "Repair its disk, or drain the node. A healthy replica takes over."),
        (
            Impairment::FewReplicas,
            "Check the network and the client ports between its shard's hosts.",
        ),
        (Impairment::Restarted, "A replica takes over within seconds. Find out why it restarted."),
        (
            Impairment::WrongClock,
            "Set its clock (NTP). As a primary it expires keys by that clock.",
        ),
    ];
    if let Some((impairment, advice)) = remedies.iter().find(|it| it.0.word() == report.impairment)
    {
        let what = format!("{} is impaired: {}", node.place, impairment.description());
        find(!node.slots.is_empty(), what, advice);
    }
}

fn set_aside(node: &NodeStatus, report: &Durability, find: &mut Find<'_>) {
    let place = &node.place;
    if report.is_set_aside_failing {
        find(
            true,
            format!("{place} cannot set its data aside, and waits"),
            "It may have the only copy of acknowledged writes. Free or repair its disk.",
        );
    }
    if report.set_aside_copies > 0 {
        let count = report.set_aside_copies;
        find(
            false,
            format!("{place} has {count} folder(s) in set-aside, in its data directory"),
            "They have damaged files, or keys that no other node may have; reason.txt says which. \
             Get back what you need (troubleshooting.md), and then delete them.",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::healthy;
    use super::*;

    /// The only finding if this node reports that, and whether it is urgent.
    fn found(at: usize, report: Durability) -> (String, bool) {
        let mut survey = healthy();
        survey.nodes[at].durability = Some(Durability { state: "off".to_owned(), ..report });
        match &examine(&survey)[..] {
            [finding] => (finding.what.clone(), finding.is_urgent),
            findings => panic!("{findings:?}"),
        }
    }

    #[test]
    fn an_impairment_is_urgent_on_a_primary() {
        let slow = || Durability { impairment: "slow-disk".to_owned(), ..Default::default() };
        let what = "10.0.0.0:7000 is impaired: the disk is too slow to commit writes";
        assert_eq!(found(0, slow()), (what.to_owned(), true));
        assert!(!found(3, slow()).1);
    }

    #[test]
    fn data_that_was_set_aside_is_named() {
        let (what, is_urgent) = found(3, Durability { set_aside_copies: 2, ..Default::default() });
        assert!(what.contains("2 folder(s) in set-aside") && !is_urgent, "{what}");
        assert!(found(3, Durability { is_set_aside_failing: true, ..Default::default() }).1);
    }
}
