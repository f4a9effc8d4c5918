//! `--settings`: applies a backup's shared users and directives.
//!
//! The cluster keeps its shape, the nodes' login and this command's login. Its own files and
//! secrets hold those passwords, so replacing them would lock out new nodes, scheduled backups, and
//! a second attempt at this restore.

use std::collections::BTreeSet;

use tessera_client::{Reply, info_field};

use super::links::Links;
use super::{Error, shown};
use crate::ops::{Context, SavedSettings, text};

const DEFAULT: &[u8] = b"default";

/// The directives that describe the cluster that was backed up, by their main names.
const KEPT: [&str; 6] = [
    "cluster-autopilot",
    "cluster-shards",
    "cluster-replicas",
    "cluster-voters",
    "masteruser",
    "masterauth",
];

/// The commands that apply the settings.
#[derive(Default)]
pub(super) struct Changes<'a> {
    /// Each has a description without its values.
    commands: Vec<(String, Vec<&'a [u8]>)>,
    /// The names of the settings that are not applied.
    pub(super) skipped: Vec<String>,
}

impl<'a> Changes<'a> {
    /// Fails if the cluster cannot take shared settings. It changes nothing.
    pub(super) fn plan(
        cx: &Context<'_>,
        links: &mut Links,
        saved: &'a SavedSettings,
    ) -> Result<Changes<'a>, Error> {
        let mut logins = BTreeSet::from([cx.connector.user.clone().unwrap_or(DEFAULT.to_vec())]);
        for node in links.primaries() {
            let info = links.ask(node, &["CLUSTER", "INFO"])?.text().unwrap_or_default();
            if info_field(&info, "cluster_shared_settings") != Some("yes") {
                return Err(Error::Said(format!(
                    "{} does not share settings. --settings needs 'cluster-shared-settings yes' \
                     on all nodes.",
                    links.place(node)
                )));
            }
            let login = links.ask(node, &["CONFIG", "GET", "masteruser", "masterauth"])?;
            let value = |name| login.field(name)?.bytes().filter(|value| !value.is_empty());
            // Without a password, nodes do not log in.
            logins.insert(value("masterauth").and(value("masteruser")).unwrap_or(DEFAULT).to_vec());
        }
        Ok(Changes::of(saved, &logins))
    }

    fn of(saved: &'a SavedSettings, logins: &BTreeSet<Vec<u8>>) -> Changes<'a> {
        let mut changes = Changes::default();
        let mut pairs = Vec::new();
        for (name, value) in &saved.directives {
            let is_kept = tessera_config::find(name.bytes()).is_some_and(|directive| {
                KEPT.contains(&directive.name)
                    || directive.name == "requirepass" && logins.contains(DEFAULT)
            });
            match is_kept {
                true => changes.skipped.push(text(name.bytes())),
                false => pairs.extend([name.bytes(), value.bytes()]),
            }
        }
        // Directives come first, because `requirepass` replaces the default user's passwords.
        if !pairs.is_empty() {
            changes.add("directives".to_owned(), "CONFIG SHARED SET", pairs);
        }
        for (name, rules) in &saved.users {
            let name = name.bytes();
            let what = format!("user {}", shown(name));
            if logins.contains(name) {
                changes.skipped.push(what);
            } else if rules.bytes().is_empty() {
                changes.add(what, "ACL SHARED DELUSER", vec![name]);
            } else {
                let mut words = vec![name, b"reset", b"resetchannels"];
                words.extend(rules.bytes().split(|&byte| byte == b' '));
                changes.add(what, "ACL SHARED SETUSER", words);
            }
        }
        changes
    }

    fn add(&mut self, what: String, command: &'static str, arguments: Vec<&'a [u8]>) {
        let words = command.split(' ').map(str::as_bytes).chain(arguments);
        self.commands.push((what, words.collect()));
    }

    pub(super) fn apply(&self, links: &mut Links) -> Result<(), Error> {
        let node = links.owner(tessera_slot::Slot::MAX);
        for (what, words) in &self.commands {
            if let Reply::Error(why) = links.try_ask(node, words)? {
                let place = links.place(node);
                return Err(Error::Said(format!("{place} refuses the {what}: {}", text(&why))));
            }
        }
        Ok(())
    }
}
