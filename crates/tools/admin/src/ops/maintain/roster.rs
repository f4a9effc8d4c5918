//! Follows the members of a cluster while they restart, move to other addresses and change ids.

use std::collections::BTreeMap;
use std::time::Duration;

use tessera_client::cluster::{Connector, Link, LinkError, Refusal, SeenNode};
use tessera_client::{Reply, info_field};

use super::Reason;
use crate::migration::{self, Migration};
use crate::survey::{self, Missing, NodeStatus, Survey};
use crate::view::show_slots;
use crate::{concurrent, names};

const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The facts about a replying member that its [`NodeStatus`] lacks.
#[derive(Clone, Debug, Default)]
pub(super) struct Details {
    pub(super) port: u16,
    pub(super) run_id: String,
    pub(super) says_down: bool,
    pub(super) moves_slots: bool,
    pub(super) min_replicas_to_write: usize,
    /// The first and last slots of the ranges that it serves.
    pub(super) ranges: Vec<(u16, u16)>,
    /// The cluster as it sees it.
    pub(super) seen: Vec<SeenNode>,
}

/// All members at one moment.
#[derive(Debug, Default)]
pub(super) struct Picture {
    pub(super) survey: Survey,
    /// By id, for each node of the survey.
    pub(super) details: BTreeMap<String, Details>,
    /// By id, why a member that has an address is missing.
    pub(super) absent: BTreeMap<String, Reason>,
    /// Whether a node loads, synchronizes or moves data.
    pub(super) is_busy: bool,
    /// The bytes that each such task has done, by a name that stays the same if it is retried.
    pub(super) progress: Vec<(String, u64)>,
}

impl Picture {
    /// The member with this id, if it replies.
    pub(super) fn node(&self, id: &str) -> Option<&NodeStatus> {
        self.survey.nodes.iter().find(|node| node.id == id)
    }

    /// The id and the address of each member. Its place in the survey may have its host name.
    pub(super) fn members(&self) -> impl Iterator<Item = (&String, String)> {
        let replying = self.survey.nodes.iter().map(|it| (&it.id, &it.host, &it.place));
        let missing = self.survey.missing.iter().map(|it| (&it.id, &it.host, &it.place));
        replying.chain(missing).map(|(id, host, place)| (id, names::on_host(place, host)))
    }

    /// The host name that a member announces, or else the one that others remember.
    pub(super) fn hostname(&self, id: &str) -> Option<&str> {
        let views = self.details.get(id).into_iter().chain(self.details.values());
        let seen = views.flat_map(|details| &details.seen).filter(|node| node.id == id);
        seen.map(|node| node.hostname.as_str()).find(|name| !name.is_empty())
    }

    pub(super) fn is_member(&self, id: &str) -> bool {
        self.node(id).is_some() || self.survey.missing.iter().any(|node| node.id == id)
    }
}

/// The last known members, with links to them.
pub(super) struct Roster {
    connector: Connector,
    /// The links that work, by host and port.
    links: BTreeMap<(String, u16), Link>,
    /// The node whose view this is comes first.
    members: Vec<SeenNode>,
}

impl Roster {
    pub(super) fn open(connector: &Connector, host: &str, port: u16) -> Result<Roster, LinkError> {
        let connector = connector.with_timeout(REPLY_TIMEOUT);
        let view = connector.open(host, port)?.view()?;
        let mut roster = Roster { connector, links: BTreeMap::new(), members: Vec::new() };
        roster.learn(view, host);
        Ok(roster)
    }

    /// Sends a command that must succeed.
    pub(super) fn call(
        &mut self,
        picture: &Picture,
        node: &NodeStatus,
        words: &[&str],
    ) -> Result<(), LinkError> {
        let place = (node.host.clone(), picture.details[&node.id].port);
        let mut replies = self.ask_each(&[place], |_, link| link.ask(words));
        match replies.remove(0)? {
            Reply::Error(why) => Err(Refusal::new(node.place.clone(), &why).into()),
            _ => Ok(()),
        }
    }

    /// Asks the nodes at these places at the same time. `ask` gets the index of each. A link that
    /// fails is closed, since a late reply would pass for the next one.
    fn ask_each<T: Send>(
        &mut self,
        places: &[(String, u16)],
        ask: impl Fn(usize, &mut Link) -> Result<T, LinkError> + Sync,
    ) -> Vec<Result<T, LinkError>> {
        let Roster { connector, links, .. } = self;
        let taken: Vec<Option<Link>> = places.iter().map(|place| links.remove(place)).collect();
        let outcomes = concurrent::each(taken.into_iter().enumerate(), |(at, link)| {
            let (host, port) = &places[at];
            let mut link = link.map_or_else(|| connector.open(host, *port), Ok)?;
            Ok((ask(at, &mut link)?, link))
        });
        let mut answers = Vec::new();
        for (outcome, place) in outcomes.into_iter().zip(places) {
            answers.push(outcome.map(|(answer, link)| {
                links.insert(place.clone(), link);
                answer
            }));
        }
        answers
    }

    /// Asks every member about itself.
    pub(super) fn look(&mut self) -> Picture {
        self.refresh();
        let (reachable, mut missing): (Vec<_>, Vec<_>) =
            self.members.iter().cloned().partition(has_address);
        // With the primaries first, writes during the look do not count as lag.
        let (primaries, replicas): (Vec<_>, Vec<_>) =
            reachable.into_iter().partition(|member| member.primary.is_none());
        let mut picture = Picture::default();
        for members in [primaries, replicas] {
            let answers = self.ask_each(&places(&members), |at, link| {
                let mut part = Picture::default();
                Ok((describe(link, &members[at], &mut part)?, part))
            });
            for (member, answer) in members.into_iter().zip(answers) {
                let (absence, part) = answer.unwrap_or_else(|error| {
                    let why = error.to_string().replace('\n', " ");
                    (Some(Reason::Silent(name_of(&member), why)), Picture::default())
                });
                picture.survey.nodes.extend(part.survey.nodes);
                picture.details.extend(part.details);
                picture.is_busy |= part.is_busy;
                picture.progress.extend(part.progress);
                if let Some(reason) = absence {
                    picture.absent.insert(member.id.clone(), reason);
                    missing.push(member);
                }
            }
        }
        picture.survey.missing.extend(missing.into_iter().map(Missing::of));
        picture.survey.use_host_names();
        picture
    }

    /// Takes the members from the first node that still is the one that was known there.
    fn refresh(&mut self) {
        let known: Vec<SeenNode> =
            self.members.iter().filter(|it| has_address(it)).cloned().collect();
        let (first, others) = known.split_at(known.len().min(1));
        for members in [first, others] {
            let views = self.ask_each(&places(members), |_, link| link.view());
            for (member, view) in members.iter().zip(views) {
                let view = view.unwrap_or_default();
                if view.len() > 1 && view.iter().any(|node| node.myself && node.id == member.id) {
                    return self.learn(view, &member.host);
                }
            }
        }
    }

    fn learn(&mut self, mut view: Vec<SeenNode>, host: &str) {
        view.retain(|node| !node.handshake);
        view.sort_by_key(|node| !node.myself);
        for node in view.iter_mut().filter(|node| node.myself && node.host.is_empty()) {
            host.clone_into(&mut node.host);
        }
        self.members = view;
    }
}

/// Adds a member to the picture, or returns why it is absent.
fn describe(
    link: &mut Link,
    member: &SeenNode,
    picture: &mut Picture,
) -> Result<Option<Reason>, LinkError> {
    let info = link.call(&["INFO"])?.text().unwrap_or_default();
    let is_set = |name| info_field(&info, name) == Some("1");
    picture.is_busy |= is_set("loading") || is_set("master_sync_in_progress");
    let count = |name| info_field(&info, name).and_then(|it| it.parse().ok()).unwrap_or(0);
    for name in ["loading_loaded_bytes", "master_sync_read_bytes"] {
        picture.progress.push((format!("{} {name}", member.id), count(name)));
    }
    if is_set("loading") {
        return Ok(Some(Reason::Loading(name_of(member))));
    }
    let search = link.call(&["INFO", "search"])?.text().unwrap_or_default();
    if info_field(&search, "search_rebuilding") == Some("1") {
        let documents = info_field(&search, "search_documents").and_then(|it| it.parse().ok());
        picture.is_busy = true;
        picture.progress.push((format!("{} documents", member.id), documents.unwrap_or(0)));
        return Ok(Some(Reason::Indexing(name_of(member))));
    }
    let (mut status, seen) = survey::ask(link, &member.host, member.port)?;
    if status.id != member.id {
        return Ok(Some(Reason::NotJoined(name_of(member))));
    }
    // A user who may not read the limits must not pass for a node without them.
    let name = "min-replicas-to-write";
    let minimum = link.call(&["CONFIG", "GET", name])?.field(name).and_then(Reply::text);
    status.sync_settings = survey::sync_settings(link)?;
    let cluster = link.call(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    let exports = migration::exports(link)?.unwrap_or_default();
    let is_exporting = exports.iter().any(Migration::is_active);
    picture.is_busy |= is_exporting;
    for export in exports.iter().filter(|export| export.is_active()) {
        let name = format!("{} {}", member.id, show_slots(&export.slots));
        picture.progress.push((name, count("slot_migration_sent_bytes")));
    }
    for transfer in status.transfers.iter().filter(|it| it.kind != "backup") {
        picture.is_busy = true;
        if transfer.is_ok() {
            picture.progress.push((format!("{} {}", transfer.node, transfer.kind), transfer.sent));
        }
    }
    let details = Details {
        port: member.port,
        run_id: info_field(&info, "run_id").unwrap_or_default().to_owned(),
        says_down: info_field(&cluster, "cluster_state") != Some("ok"),
        moves_slots: is_exporting || status.has_open_slots,
        min_replicas_to_write: minimum.and_then(|count| count.parse().ok()).unwrap_or(0),
        ranges: seen.iter().filter(|it| it.myself).flat_map(|it| it.ranges.clone()).collect(),
        seen,
    };
    picture.details.insert(status.id.clone(), details);
    picture.survey.nodes.push(status);
    Ok(None)
}

fn name_of(member: &SeenNode) -> String {
    let host = if member.hostname.is_empty() { &member.host } else { &member.hostname };
    format!("{host}:{}", member.port)
}

fn places(members: &[SeenNode]) -> Vec<(String, u16)> {
    members.iter().map(|member| (member.host.clone(), member.port)).collect()
}

fn has_address(member: &SeenNode) -> bool {
    member.port != 0 && !member.host.is_empty() && !member.has_flag("noaddr")
}
