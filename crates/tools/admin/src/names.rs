//! Shows nodes to people by the host names that they announce. Programs get addresses.

use std::collections::BTreeMap;

use crate::survey::Survey;

/// The port of a place, which is `host:port`.
fn port_of(place: &str) -> Option<&str> {
    place.rsplit_once(':').map(|(_, port)| port)
}

/// A place with another host.
pub(crate) fn on_host(place: &str, host: &str) -> String {
    port_of(place).map_or_else(|| place.to_owned(), |port| format!("{host}:{port}"))
}

/// `hostname:port` by id, from each node's id, host name and place. Nodes that would have the same
/// name get none, since it is that of a load balancer or of a machine and its successor.
pub(crate) fn by_id<'a>(
    nodes: impl Iterator<Item = (&'a str, &'a str, &'a str)>,
) -> BTreeMap<String, String> {
    let mut ids: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (id, hostname, place) in nodes {
        if !hostname.is_empty() && port_of(place).is_some_and(|port| port != "0") {
            ids.entry(on_host(place, hostname)).or_default().push(id);
        }
    }
    let unique = ids.into_iter().filter(|(_, ids)| ids.len() == 1);
    unique.map(|(name, ids)| (ids[0].to_owned(), name)).collect()
}

impl Survey {
    /// Replaces the places of the nodes by `hostname:port`, in the reports about them too.
    pub fn use_host_names(&mut self) {
        let replying = self.nodes.iter().map(|it| (&*it.id, &*it.hostname, &*it.place));
        let missing = self.missing.iter().map(|it| (&*it.id, &*it.hostname, &*it.place));
        let names = by_id(replying.chain(missing));

        let replying = self.nodes.iter_mut().map(|it| (&it.id, &it.host, &mut it.place));
        let missing = self.missing.iter_mut().map(|it| (&it.id, &it.host, &mut it.place));
        let mut by_address = BTreeMap::new();
        for (id, host, place) in replying.chain(missing) {
            if let Some(name) = names.get(id) {
                by_address.insert(on_host(place, host), name.as_str());
                place.clone_from(name);
            }
        }
        for node in &mut self.nodes {
            let sentence = node.autopilot.as_mut().map(|report| &mut report.text);
            for text in node.unreached.iter_mut().chain(sentence) {
                *text = replace_addresses(text, &by_address);
            }
        }
    }
}

fn replace_addresses(text: &str, names: &BTreeMap<String, &str>) -> String {
    let replace = |word: &str| {
        let address = word.trim_end_matches(|last: char| !last.is_ascii_digit());
        match names.get(address) {
            Some(name) => format!("{name}{}", &word[address.len()..]),
            None => word.to_owned(),
        }
    };
    text.split_inclusive([' ', '(']).map(replace).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::examine;
    use crate::doctor::tests::{healthy, kill};

    fn named(hostnames: [&str; 6]) -> Survey {
        let mut survey = healthy();
        for (node, hostname) in survey.nodes.iter_mut().zip(hostnames) {
            node.hostname = hostname.to_owned();
        }
        survey
    }

    #[test]
    fn only_a_name_that_identifies_a_node_is_used() {
        let mut survey = named(["a", "b", "balancer", "balancer", "", "f"]);
        survey.use_host_names();
        let places: Vec<&str> = survey.nodes.iter().map(|node| &*node.place).collect();
        let expected = "a:7000 b:7000 10.0.0.2:7000 10.0.0.3:7000 10.0.0.4:7000 f:7000";
        assert_eq!(places.join(" "), expected);
    }

    #[test]
    fn the_findings_stay_the_same_but_for_the_names() {
        let mut survey = named(["a", "b", "c", "d", "e", "f"]);
        kill(&mut survey, 0);
        let mut expected = examine(&survey);
        for finding in &mut expected {
            finding.what = finding.what.replace("10.0.0.0:", "a:");
        }
        survey.use_host_names();
        assert_eq!(examine(&survey), expected);
        assert!(expected[0].what.starts_with("No answer from a:7000. Meanwhile"), "{expected:?}");
    }

    #[test]
    fn only_whole_addresses_are_replaced_in_a_sentence() {
        let names = BTreeMap::from([("10.0.0.1:700".to_owned(), "a:700")]);
        let text = "10.0.0.1:700, (10.0.0.1:700) 110.0.0.1:700 10.0.0.1:7000 10.0.0.1:700.";
        let expected = "a:700, (a:700) 110.0.0.1:700 10.0.0.1:7000 a:700.";
        assert_eq!(replace_addresses(text, &names), expected);
    }
}
