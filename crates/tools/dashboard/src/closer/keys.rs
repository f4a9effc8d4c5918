//! The key browser's list: SCAN over one primary after another.
//!
//! A cursor is the first slot of a primary and that node's own cursor, with the node's id between
//! them. A cursor of one node means nothing to another, so a shard begins again after a failover.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tessera_client::Reply;

use super::{gather, key_name, open};
use crate::failure::{Code, Failure};
use crate::link::Link;
use crate::monitor::{Member, Monitor, keys_by_database};
use crate::routes::Request;

/// A page ends once it has so many keys.
const PAGE: usize = 100;

/// A page also ends after this time, so that a rare pattern does not keep the nodes busy.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// The COUNT of a SCAN after one that has found nothing.
const SPARSE_COUNT: usize = 1000;

/// A page that is being filled.
struct Scan<'a> {
    database: u32,
    pattern: Option<&'a str>,
    kind: Option<&'a str>,
    begun: Instant,
    keys: Vec<Value>,
}

fn first_slot(member: &Member) -> u16 {
    member.slots.iter().next().map_or(0, |slot| slot.number())
}

pub(crate) fn page(monitor: &Monitor, request: &Request) -> Result<Value, Failure> {
    let invalid = || Code::Invalid.because("The cursor is not valid.");
    let (slot, id, position) =
        read_cursor(request.text("cursor").unwrap_or("0//0")).ok_or_else(invalid)?;
    let snapshot = monitor.watched()?;
    let primaries = snapshot.primaries();
    let databases = databases(monitor, &primaries);
    let mut scan = Scan {
        database: request.number("db")?,
        pattern: request.text("pattern"),
        kind: request.text("type"),
        begun: Instant::now(),
        keys: Vec::new(),
    };
    let (mut gaps, mut cursor) = (Vec::new(), None);
    for member in primaries.iter().filter(|member| first_slot(member) >= slot || member.id == id) {
        let from = if member.id == id { position } else { 0 };
        let rest = match scan.is_full() {
            true => Ok(Some(from)),
            false => open(monitor, member).and_then(|mut link| scan.go_on(&mut link, from)),
        };
        match rest {
            Ok(Some(position)) => {
                cursor = Some(format!("{}/{}/{position}", first_slot(member), member.id));
                break;
            }
            Ok(None) => {}
            Err(failure) => gaps.push(failure.gap(&member.place.to_string())),
        }
    }
    Ok(json!({ "keys": scan.keys, "cursor": cursor, "databases": databases, "gaps": gaps }))
}

/// Reads a cursor of the key browser: a slot, a node's id, and that node's own cursor.
pub fn read_cursor(text: &str) -> Option<(u16, &str, u64)> {
    let (slot, rest) = text.split_once('/')?;
    let (id, position) = rest.split_once('/')?;
    Some((slot.parse().ok()?, id, position.parse().ok()?))
}

/// Nodes that do not tell are left out.
fn databases(monitor: &Monitor, primaries: &[&Member]) -> Value {
    let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
    for (_, reply) in gather(monitor, primaries, |link, _| link.call(&["INFO", "keyspace"])).replies
    {
        for (database, keys) in keys_by_database(&reply.text().unwrap_or_default()) {
            *counts.entry(database).or_default() += keys;
        }
    }
    counts.iter().map(|(database, keys)| json!({ "db": database, "keys": keys })).collect()
}

/// Chooses a database. Database 0 takes no command, which the user may not be allowed.
pub(super) fn select(link: &mut Link, database: u32) -> Result<(), Failure> {
    if database != 0 {
        link.call(&["SELECT", &database.to_string()])?;
    }
    Ok(())
}

impl Scan<'_> {
    fn is_full(&self) -> bool {
        self.keys.len() >= PAGE || self.begun.elapsed() >= SEARCH_TIME
    }

    /// Scans a node from a position. Gives where to go on; `None`: the node is done.
    fn go_on(&mut self, link: &mut Link, mut position: u64) -> Result<Option<u64>, Failure> {
        select(link, self.database)?;
        let mut count = PAGE;
        loop {
            let (from, count_text) = (position.to_string(), count.to_string());
            let mut words = vec!["SCAN", &from, "COUNT", &count_text];
            words.extend(self.pattern.iter().flat_map(|pattern| ["MATCH", pattern]));
            words.extend(self.kind.iter().flat_map(|kind| ["TYPE", kind]));
            let reply = link.call(&words)?;
            let (next, names) = scanned(&reply)?;
            self.describe(link, names)?;
            (position, count) = (next, if names.is_empty() { SPARSE_COUNT } else { PAGE });
            if position == 0 || self.is_full() {
                return Ok(Some(position).filter(|position| *position != 0));
            }
        }
    }

    fn describe(&mut self, link: &mut Link, names: &[Reply]) -> Result<(), Failure> {
        let names: Vec<&[u8]> = names.iter().filter_map(Reply::bytes).collect();
        let commands = names.iter().flat_map(|&name| [[&b"TYPE"[..], name], [b"PTTL", name]]);
        let replies = link.ask_all(&commands.collect::<Vec<_>>())?;
        for (name, facts) in names.iter().zip(replies.as_chunks::<2>().0) {
            let mut entry = key_name(name, &link.place);
            entry["type"] = facts[0].text().into();
            entry["ttl"] = facts[1].integer().filter(|ttl| *ttl >= 0).into();
            if entry["type"] != "none" {
                self.keys.push(entry);
            }
        }
        Ok(())
    }
}

/// The cursor and the elements in a reply of the SCAN family.
pub(super) fn scanned(reply: &Reply) -> Result<(u64, &[Reply]), Failure> {
    let read = || {
        let [cursor, items] = reply.array()? else { return None };
        Some((cursor.text()?.parse().ok()?, items.array()?))
    };
    read().ok_or_else(|| Code::Refused.because("The node's reply to a scan has an unknown form."))
}
