//! Follows the members of a cluster while they restart, move to other addresses and change ids.

use std::collections::BTreeMap;
use std::time::Duration;

use tessera_client::cluster::{Addresses, ClusterClient, Connector, LinkError, Refusal, SeenNode};
use tessera_client::{Reply, info_field};

use super::Reason;
use crate::migration::{self, Migration};
use crate::survey::{self, Missing, NodeStatus, Survey};
use crate::view::show_slots;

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
    /// Whether a node loads, synchronises or moves data.
    pub(super) is_busy: bool,
    /// The bytes that each such task has done, by a name that stays the same if it is retried.
    pub(super) progress: Vec<(String, u64)>,
}

impl Picture {
    /// The member with this id, if it replies.
    pub(super) fn node(&self, id: &str) -> Option<&NodeStatus> {
        self.survey.nodes.iter().find(|node| node.id == id)
    }

    /// The id and the address of each member.
    pub(super) fn members(&self) -> impl Iterator<Item = (&String, &String)> {
        let replying = self.survey.nodes.iter().map(|node| (&node.id, &node.place));
        replying.chain(self.survey.missing.iter().map(|node| (&node.id, &node.place)))
    }

    /// The host name that a member announces, or else the one that others remember.
    pub(super) fn hostname(&self, id: &str) -> Option<&str> {
        let views = self.details.get(id).into_iter().chain(self.details.values());
        let seen = views.flat_map(|details| &details.seen).filter(|node| node.id == id);
        seen.map(|node| node.hostname.as_str()).find(|name| !name.is_empty())
    }

    pub(super) fn is_member(&self, id: &str) -> bool {
        self.members().any(|(member, _)| member == id)
    }
}

/// The last known members, with links to them.
pub(super) struct Roster {
    client: ClusterClient,
    /// The node whose view this is comes first.
    members: Vec<SeenNode>,
}

impl Roster {
    pub(super) fn open(connector: &Connector, host: &str, port: u16) -> Result<Roster, LinkError> {
        let connector = connector.with_timeout(REPLY_TIMEOUT);
        let view = connector.open(host, port)?.view()?;
        let client = ClusterClient::new(connector, Addresses::default());
        let mut roster = Roster { client, members: Vec::new() };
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
        let number = self.client.addresses.number(&node.host, picture.details[&node.id].port);
        match self.client.ask(number, words)? {
            Reply::Error(why) => Err(Refusal::new(node.place.clone(), &why).into()),
            _ => Ok(()),
        }
    }

    /// Asks every member about itself.
    pub(super) fn look(&mut self) -> Picture {
        self.refresh();
        let mut members = self.members.clone();
        // With the primaries first, writes during the look do not count as lag.
        members.sort_by_key(|member| member.primary.is_some());
        let mut picture = Picture::default();
        for member in members {
            let place = format!("{}:{}", member.host, member.port);
            if has_address(&member) {
                let number = self.client.addresses.number(&member.host, member.port);
                let outcome = self.ask(number, &member, &mut picture).unwrap_or_else(|error| {
                    self.client.disconnect(number);
                    Some(Reason::Silent(place.clone(), error.to_string().replace('\n', " ")))
                });
                let Some(reason) = outcome else { continue };
                picture.absent.insert(member.id.clone(), reason);
            }
            let slots = member.slots();
            let SeenNode { host, id, primary, .. } = member;
            picture.survey.missing.push(Missing { place, host, id, primary, slots, refusal: None });
        }
        picture
    }

    /// Takes the members from the first node that still is the one that was known there.
    fn refresh(&mut self) {
        for member in self.members.clone().into_iter().filter(has_address) {
            let number = self.client.addresses.number(&member.host, member.port);
            let view = self.client.link(number).and_then(|link| link.view()).unwrap_or_default();
            if view.len() > 1 && view.iter().any(|node| node.myself && node.id == member.id) {
                self.learn(view, &member.host);
                return;
            }
            self.client.disconnect(number);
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

    /// Adds a member to the picture, or returns why it is absent.
    fn ask(
        &mut self,
        number: usize,
        member: &SeenNode,
        picture: &mut Picture,
    ) -> Result<Option<Reason>, LinkError> {
        let link = self.client.link(number)?;
        let info = link.call(&["INFO"])?.text().unwrap_or_default();
        let is_set = |name| info_field(&info, name) == Some("1");
        picture.is_busy |= is_set("loading") || is_set("master_sync_in_progress");
        let count = |name| info_field(&info, name).and_then(|it| it.parse().ok()).unwrap_or(0);
        for name in ["loading_loaded_bytes", "master_sync_read_bytes"] {
            picture.progress.push((format!("{} {name}", member.id), count(name)));
        }
        if is_set("loading") {
            return Ok(Some(Reason::Loading(link.place())));
        }
        let (mut status, seen) = survey::ask(link, &member.host, member.port)?;
        if status.id != member.id {
            return Ok(Some(Reason::NotJoined(link.place())));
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
                picture
                    .progress
                    .push((format!("{} {}", transfer.node, transfer.kind), transfer.sent));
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
}

fn has_address(member: &SeenNode) -> bool {
    member.port != 0 && !member.host.is_empty() && member.flags.iter().all(|flag| flag != "noaddr")
}
