//! The findings about nodes that differ although the cluster shares its settings.

use std::collections::{BTreeMap, BTreeSet};

use super::{Find, places};
use crate::settings::Sharing;
use crate::survey::{NodeStatus, Survey};

/// The most settings that one finding names.
const NAMES_MAX: usize = 10;

type Member<'a> = (&'a NodeStatus, &'a Sharing);

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let members: Vec<Member<'_>> = survey
        .nodes
        .iter()
        .filter_map(|node| Some((node, node.checkup.sharing.as_ref()?)))
        .collect();
    if members.is_empty() {
        return;
    }
    let off = places(survey.nodes.iter().filter(|node| node.checkup.sharing.is_none()));
    if members.iter().any(|(_, sharing)| sharing.is_mixed) {
        find(
            false,
            "Shared settings cannot change while a Redis, Valkey or older node is a member"
                .to_owned(),
            "Upgrade or remove those nodes. Until then, the proxy port's changes are not saved.",
        );
    } else if !off.is_empty() {
        find(
            false,
            format!("Shared users and directives do not reach {off}"),
            "Set `cluster-shared-settings yes` there.",
        );
    }
    ids(&members, find);
    members.iter().for_each(|member| not_in_effect(*member, find));
    let (joined, waiting): (Vec<Member<'_>>, _) =
        members.iter().partition(|(_, it)| it.id.is_some());
    if joined.is_empty() || waiting.is_empty() {
        unshared(&members, find);
        return;
    }
    find(
        true,
        format!("The shared settings have not reached {}", places(waiting.iter().map(|it| it.0))),
        "Give all nodes the same `cluster-bus-secret`. `cluster-bus-trusted` does not replace it.",
    );
    unshared(&joined, find);
}

fn ids(members: &[Member<'_>], find: &mut Find<'_>) {
    let groups = group_by(members, |sharing| sharing.id.as_ref());
    if groups.len() > 1 {
        find(
            true,
            format!(
                "Nodes have the shared settings of different clusters: {}",
                groups.join(" versus ")
            ),
            "A change reaches only one group. Stop the nodes of the other, delete their \
             nodes.conf.settings, and start them again.",
        );
    }
}

fn not_in_effect((node, sharing): Member<'_>, find: &mut Find<'_>) {
    for (name, reason) in sharing.failed.iter().take(NAMES_MAX) {
        find(
            true,
            format!("{} cannot apply the shared setting '{name}': {reason}", node.place),
            "Remove the cause and set it again with `tessera cluster config`, or set another value.",
        );
    }
    if !sharing.changed.is_empty() {
        find(
            false,
            format!(
                "{} differs from the shared settings in {}",
                node.place,
                list(&sharing.changed)
            ),
            "A change on the normal port lasts until that node restarts. `tessera cluster config` \
             sets a value on all nodes.",
        );
    }
}

fn unshared(members: &[Member<'_>], find: &mut Find<'_>) {
    let reports = members.iter().filter_map(|(_, sharing)| sharing.unshared.as_ref());
    let names: BTreeSet<&String> = reports.flat_map(BTreeMap::keys).collect();
    let mut splits: BTreeMap<Vec<String>, Vec<String>> = BTreeMap::new();
    for name in names {
        let groups = group_by(members, |sharing| Some(sharing.unshared.as_ref()?.get(name)));
        if groups.len() > 1 {
            splits.entry(groups).or_default().push(name.clone());
        }
    }
    for (groups, names) in splits {
        find(
            false,
            format!(
                "The nodes' own settings differ in {}: {}",
                list(&names),
                groups.join(" versus ")
            ),
            "Unless that is intended, share one value with `tessera cluster config`.",
        );
    }
}

/// The addresses of the members with each key. Those without a key are left out.
fn group_by<'a, K: Ord>(
    members: &[Member<'a>],
    key: impl Fn(&'a Sharing) -> Option<K>,
) -> Vec<String> {
    let mut groups: BTreeMap<K, Vec<&NodeStatus>> = BTreeMap::new();
    for &(node, sharing) in members {
        if let Some(key) = key(sharing) {
            groups.entry(key).or_default().push(node);
        }
    }
    let mut groups: Vec<String> = groups.into_values().map(|it| places(it.into_iter())).collect();
    groups.sort_unstable();
    groups
}

fn list(names: &[String]) -> String {
    match names.len().saturating_sub(NAMES_MAX) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..NAMES_MAX].join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::healthy;
    use super::*;

    #[test]
    fn a_node_that_does_not_get_the_settings_is_named() {
        let with_id = |id: &str| Some(Sharing { id: Some(id.to_owned()), ..Sharing::default() });
        let found = |first| {
            let mut survey = healthy();
            survey.nodes.iter_mut().for_each(|node| node.checkup.sharing = with_id("a"));
            survey.nodes[0].checkup.sharing = first;
            examine(&survey).into_iter().map(|one| one.what).collect::<String>()
        };
        assert_eq!(found(with_id("a")), "");
        assert_eq!(found(None), "Shared users and directives do not reach 10.0.0.0:7000");
        assert!(found(with_id("b")).contains("different clusters: 10.0.0.0:7000 versus "));
        assert!(found(Some(Sharing { is_mixed: true, ..Sharing::default() })).contains("older"));
    }
}
