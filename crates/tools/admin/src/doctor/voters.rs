//! The findings about the voters and the voter rule.

use super::Find;
use super::outage::is_down;
use crate::survey::Survey;
use crate::voting::{Rule, Voting};

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let voting = survey.voting();
    too_few(survey, &voting, find);
    down(survey, &voting, find);
    switch(survey, &voting, find);
    idle_arbiters(survey, &voting, find);
}

fn too_few(survey: &Survey, voting: &Voting, find: &mut Find<'_>) {
    if voting.all_voters(survey).len() >= 3 {
        return;
    }
    if voting.rule != Rule::Primaries {
        find(
            false,
            format!("Only {} has a vote", survey.places_of(&voting.voters)),
            "If it fails, the cluster is down. Three voters need three nodes: add a replica or an \
             arbiter (cluster-arbiter yes).",
        );
        return;
    }
    let advice = match survey.is_durable() {
        false => {
            "Without a majority nobody takes over for a node that fails. Add nodes, or let the \
             replicas of a Tessera cluster vote (cluster-voters named)."
        }
        true => {
            "Without a majority nobody takes over for a node that fails, and writes wait for a \
             replica that cannot leave its in-sync set. Add nodes."
        }
    };
    find(false, "There are fewer than three primaries with slots".to_owned(), advice);
}

fn down(survey: &Survey, voting: &Voting, find: &mut Find<'_>) {
    let down = survey.missing.iter().filter(|node| is_down(survey, node)).map(|node| &node.id);
    let down = survey.places_of(down.filter(|id| voting.voters.contains(id)));
    if !down.is_empty() {
        find(
            false,
            format!("Of the {} voters, these are down: {down}", voting.voters.len()),
            "Start them. A majority replaces a failed voter after cluster-node-timeout, if another \
             node makes the cluster safer.",
        );
    }
}

fn switch(survey: &Survey, voting: &Voting, find: &mut Find<'_>) {
    if !voting.waiting_for.is_empty() {
        find(
            false,
            format!("Named voters wait for {}", survey.places_of(&voting.waiting_for)),
            "Until then a failover needs a majority of the primaries. Every member must be up, run \
             a Tessera with named voters, and not have cluster-voters primaries.",
        );
    } else if voting.rule == Rule::Switching {
        let mut what = "The voter rule is switching".to_owned();
        let missing = survey.places_of(survey.missing.iter().map(|node| &node.id));
        if !missing.is_empty() {
            what.push_str(&format!(", and may be waiting for {missing}"));
        }
        find(
            false,
            what,
            "Meanwhile a failover needs majorities of both the primaries and the named voters. If \
             it lasts, start or remove the members that are down.",
        );
    }
}

fn idle_arbiters(survey: &Survey, voting: &Voting, find: &mut Find<'_>) {
    let voters = voting.all_voters(survey);
    let advice = match voting.rule {
        Rule::Primaries => "Arbiters vote only with named voters. Set cluster-voters named.",
        Rule::Switching | Rule::Named => {
            "The cluster is as safe without it. An arbiter helps on a host or in a zone of its \
             own: check its cluster-host-id and availability-zone."
        }
    };
    for node in survey.nodes.iter().filter(|node| node.is_arbiter() && !voters.contains(&node.id)) {
        find(false, format!("The arbiter {} has no vote", node.place), advice);
    }
}

#[cfg(test)]
mod tests {
    use tessera_slot::SlotSet;

    use super::super::examine;
    use super::super::tests::{healthy, kill, name_voters};
    use super::*;

    fn found(survey: &Survey) -> Vec<String> {
        examine(survey).into_iter().map(|one| one.what).collect()
    }

    #[test]
    fn one_shard_and_an_arbiter_are_enough_only_with_named_voters() {
        let mut survey = healthy();
        survey.nodes.retain(|node| "013".contains(&node.id));
        survey.nodes[0].slots = SlotSet::FULL;
        survey.nodes[1].slots = SlotSet::EMPTY;
        survey.nodes[1].memory_limit = 0;
        survey.nodes[1].voting.arbiters = vec!["1".to_owned()];
        let few = "There are fewer than three primaries with slots";
        assert_eq!(found(&survey), [few, "The arbiter 10.0.0.1:7000 has no vote"]);
        name_voters(&mut survey, Rule::Named, "013");
        assert_eq!(found(&survey), [""; 0]);
    }

    #[test]
    fn the_majority_is_that_of_the_named_voters() {
        let mut survey = healthy();
        name_voters(&mut survey, Rule::Named, "045");
        kill(&mut survey, 0);
        kill(&mut survey, 0);
        assert_eq!(found(&survey)[1..], ["Of the 3 voters, these are down: 10.0.0.0:7000"]);
        kill(&mut survey, 3);
        assert!(found(&survey)[1].contains("1 of 3 voters are connected"));
    }

    #[test]
    fn the_member_that_prevents_the_switch_is_named() {
        let mut survey = healthy();
        survey.nodes[1].voting.waiting_for = vec!["5".to_owned()];
        assert_eq!(found(&survey), ["Named voters wait for 10.0.0.5:7000"]);
    }
}
