//! Decides, before anything is written, whether the cluster can take the backup and may get it.

use tessera_client::{Reply, info_field};
use tessera_datatype::{ModuleId, RESTORE_PART};
use tessera_rdb::ValueType;
use tessera_slot::{Millis, Slot};

use super::check::Contents;
use super::commands::{Commands, Formats};
use super::links::Links;
use super::pipeline::{Pipeline, Repeat};
use super::{Error, counts};

/// How long after its start an attempt is taken up again without a question, in milliseconds.
const RESUME_WITHIN: u64 = 3_600_000;

/// Types of module values, each with a command of the servers that know it.
const MODULE_COMMANDS: &[(&str, &str)] = &[
    ("ReJSON-RL", "JSON.SET"),
    ("MBbloom--", "BF.ADD"),
    ("MBbloomCF", "CF.ADD"),
    ("CMSk-TYPE", "CMS.INCRBY"),
    ("TopK-TYPE", "TOPK.ADD"),
    ("TDIS-TYPE", "TDIGEST.ADD"),
    ("TSDB-TYPE", "TS.ADD"),
    ("vectorset", "VADD"),
    ("array", "ARSET"),
    ("trietype0", "FT.SUGADD"),
];

/// Asks every primary, and gives the formats that all of them read.
pub(super) fn check_abilities(links: &mut Links, contents: &Contents) -> Result<Formats, Error> {
    let mut field_forms = vec![ValueType::HashExpiry, ValueType::HashValkeyExpiry];
    let mut has_stream3 = true;
    let mut has_parts = true;
    for node in links.primaries() {
        has_parts &= has_command(links, node, RESTORE_PART)?;
    }
    for node in links.primaries() {
        let (info, place) = (links.info(node, "server")?, links.place(node));
        let cannot =
            |why: String| Err(Error::Said(format!("{place} cannot take the backup: {why}")));
        let is_tessera = info_field(&info, "tessera_version").is_some();
        let (redis, valkey) = (version(&info, "redis_version"), version(&info, "valkey_version"));
        if redis < (7, 0) {
            return cannot("it is older than Redis 7.0.".to_owned());
        }
        has_stream3 &= redis >= (7, 2);
        field_forms.retain(|form| match form {
            ValueType::HashExpiry => is_tessera || redis >= (7, 4),
            _ => is_tessera || valkey >= (9, 0),
        });
        if let Some(key) = contents.expiring_hash.as_ref().filter(|_| field_forms.is_empty()) {
            return cannot(format!(
                "key {key} has hash fields that expire. That needs Tessera, or Redis 7.4 or \
                 Valkey 9 on all primaries."
            ));
        }
        if let Some(why) = lack(links, node, contents, has_parts)? {
            return cannot(why);
        }
    }
    Ok(Formats { expiring_hash: field_forms.first().copied(), has_stream3, has_parts })
}

/// A setting or a module that a node lacks.
fn lack(
    links: &mut Links,
    node: usize,
    contents: &Contents,
    has_parts: bool,
) -> Result<Option<String>, Error> {
    if let Some((highest @ 1.., _)) = contents.tally.databases().last()
        && let Err(why) = links.connection(node, highest)
    {
        return Ok(Some(format!(
            "the backup has keys in database {highest}, which needs `cluster-databases {}` or more \
             (Tessera, Valkey 9). {why}",
            u64::from(highest) + 1
        )));
    }
    // A user who may not ask learns of the limit from the write.
    let reply = links.try_ask(node, &["CONFIG", "GET", "proto-max-bulk-len"])?;
    let limit = reply.array().and_then(|pair| pair.get(1)?.text()?.parse::<u64>().ok());
    let (bytes, key) = match has_parts {
        true => &contents.longest,
        false => (&contents.longest).max(&contents.longest_with_parts),
    };
    if let Some(limit) = limit.filter(|limit| limit < bytes) {
        return Ok(Some(format!(
            "key {key} needs a proto-max-bulk-len of {bytes} bytes, and the node has {limit}."
        )));
    }
    for (&id, key) in &contents.modules {
        let built_in = contents.type_of(ModuleId(id));
        let name = built_in.map_or_else(|| ModuleId(id).name(), |it| it.name.to_owned());
        let reply = match MODULE_COMMANDS.iter().find(|(known, _)| *known == name) {
            Some((_, command)) => links.try_ask(node, &["COMMAND", "INFO", command])?,
            None => links.try_ask(node, &["MODULE", "LIST"])?,
        };
        let is_tessera = info_field(&links.info(node, "server")?, "tessera_version").is_some();
        if matches!(reply.array(), Some([] | [Reply::Null])) || is_tessera && built_in.is_none() {
            return Ok(Some(format!(
                "key {key} has the module type {name}, which the node lacks."
            )));
        }
    }
    Ok(None)
}

fn has_command(links: &mut Links, node: usize, name: &str) -> Result<bool, Error> {
    let reply = links.try_ask(node, &["COMMAND", "INFO", name])?;
    Ok(matches!(reply.array(), Some([entry]) if *entry != Reply::Null))
}

/// The major and minor number of a version in INFO; zeros if the field is not there.
fn version(info: &str, field: &str) -> (u32, u32) {
    let mut numbers = info_field(info, field).unwrap_or_default().split('.');
    let mut next = || numbers.next().and_then(|number| number.parse().ok()).unwrap_or(0);
    (next(), next())
}

/// The key that marks an unfinished restore of one backup. It is written first and removed last.
///
/// Its value has three words: the time of the first attempt in Unix ms, `empty` or `used` for the
/// cluster's state at that time, and the time of the last attempt. As a key it is replicated and
/// saved with the data, and FLUSHALL removes it with the data.
pub(super) struct Marker {
    key: String,
    slot: Slot,
}

/// The state in which a restore finds the cluster.
pub(super) struct Start {
    pub(super) is_resumed: bool,
    /// When the first attempt began.
    pub(super) first: Millis,
    /// The cluster had no keys before the first attempt.
    was_empty: bool,
    /// The cluster is to hold nothing but the backup.
    pub(super) is_exact: bool,
}

impl Marker {
    pub(super) fn of(contents: &Contents) -> Marker {
        let key = format!("tessera-restore:{}", contents.fingerprint);
        Marker { slot: Slot::of_key(key.as_bytes()), key }
    }

    /// The time and `was_empty` of an earlier attempt. After [`RESUME_WITHIN`] the cluster counts
    /// as used.
    fn read(&self, links: &mut Links, now: Millis) -> Result<Option<(Millis, bool)>, Error> {
        let owner = links.owner(self.slot);
        let mut reply = links.try_ask(owner, &["GET", &self.key])?;
        if let Reply::Error(why) = &reply {
            let mut node = owner;
            if let Some(to) = tessera_client::Redirection::read(why) {
                node = links.client.addresses.target_of(owner, &to);
                links.ask(node, &["ASKING"])?;
            }
            reply = links.ask(node, &["GET", &self.key])?;
        }
        Ok(reply.text().and_then(|value| {
            let [first, state, last] = value.split(' ').collect::<Vec<_>>()[..] else {
                return None;
            };
            let is_recent = now.since(Millis(last.parse().ok()?)) < RESUME_WITHIN;
            Some((Millis(first.parse().ok()?), state == "empty" && is_recent))
        }))
    }

    /// Whether the write was acknowledged.
    pub(super) fn set(&self, pipeline: &mut Pipeline, start: &Start) -> Result<bool, Error> {
        let state = if start.was_empty { "empty" } else { "used" };
        let value = format!("{} {state} {}", start.first.0, super::now().0);
        self.call(pipeline, &[b"SET", self.key.as_bytes(), value.as_bytes()])
    }

    pub(super) fn remove(&self, pipeline: &mut Pipeline) -> Result<(), Error> {
        match self.call(pipeline, &[b"UNLINK", self.key.as_bytes()])? {
            true => Ok(()),
            false => Err(Error::Said(format!("Could not remove the key {}.", self.key))),
        }
    }

    fn call(&self, pipeline: &mut Pipeline, words: &[&[u8]]) -> Result<bool, Error> {
        let mut commands = Commands::default();
        commands.add(words);
        pipeline.call((self.slot, 0), &mut commands, Repeat::Harmless)
    }
}

impl Start {
    /// Refuses a cluster with data of its own, unless that may be replaced.
    pub(super) fn decide(
        links: &mut Links,
        contents: &Contents,
        marker: &Marker,
        replaces: bool,
        now: Millis,
    ) -> Result<Start, Error> {
        let keys: u64 = counts::keys(links)?.values().sum();
        let earlier = marker.read(links, now)?;
        let (first, was_empty) = earlier.unwrap_or((now, keys == 0));
        let start = Start {
            is_resumed: earlier.is_some(),
            first,
            was_empty,
            is_exact: keys == 0 || !replaces,
        };
        if replaces {
            return Ok(start);
        }
        if !was_empty || keys > contents.tally.keys() + contents.expired + 1 {
            return Err(Error::Said(format!(
                "The cluster is not empty: it has {keys} keys. With --cluster-replace, keys of the \
                 same name are replaced and the others stay."
            )));
        }
        check_libraries(links, contents)?;
        Ok(start)
    }
}

/// Refuses to replace a function library by another of the same name.
fn check_libraries(links: &mut Links, contents: &Contents) -> Result<(), Error> {
    if contents.functions.is_empty() {
        return Ok(());
    }
    for node in links.primaries() {
        let libraries = links.ask(node, &["FUNCTION", "LIST", "WITHCODE"])?;
        for library in libraries.array().unwrap_or_default() {
            let name = library.field("library_name").and_then(Reply::text).unwrap_or_default();
            let code = library.field("library_code").and_then(Reply::bytes);
            if contents.functions.get(&name).is_some_and(|ours| Some(&ours[..]) != code) {
                return Err(Error::Said(format!(
                    "{} has another function library named {name}. --cluster-replace replaces it.",
                    links.place(node)
                )));
            }
        }
    }
    Ok(())
}
