//! Lists that all nodes contribute to: hot keys, slow commands, clients and configuration.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tessera_client::Reply;

use super::{gather, key_name};
use crate::failure::{Code, Failure};
use crate::monitor::{Member, Monitor};
use crate::text::printable;

const HOT_KEYS_MAX: usize = 50;
const SLOW_MAX: usize = 500;
const CLIENTS_MAX: usize = 1000;

/// The directives that name a node or its files, by a part of their names.
const PER_NODE: [&str; 12] = [
    "-port",
    "bind",
    "announce",
    "file",
    "unixsocket",
    "nodename",
    "replicaof",
    "slaveof",
    "availability-zone",
    "cpulist",
    "-dir",
    "dirname",
];

/// The items with the largest numbers in this field, largest first.
fn largest(items: impl IntoIterator<Item = Value>, field: &str, count: usize) -> Vec<Value> {
    let mut items: Vec<Value> = items.into_iter().collect();
    items.sort_by_cached_key(|item| Reverse(item[field].as_i64()));
    items.truncate(count);
    items
}

/// Samples the primaries. A search that somebody else has started is left alone.
pub(crate) fn hot_keys(monitor: &Monitor, body: &Value) -> Result<Value, Failure> {
    let seconds = body.get("seconds").map_or(Some(3), Value::as_u64);
    let seconds = seconds.filter(|seconds| (1..=10).contains(seconds));
    let seconds = seconds.ok_or_else(|| Code::Invalid.because("`seconds` is from 1 to 10."))?;
    let snapshot = monitor.watched()?;
    // The nodes stop by themselves, whatever becomes of this process.
    let start = format!("HOTKEYS START METRICS 2 CPU NET COUNT {HOT_KEYS_MAX} DURATION {seconds}");
    let start: Vec<&str> = start.split(' ').collect();
    let started = gather(monitor, &snapshot.primaries(), |link, _| link.call(&start));
    let members: Vec<&Member> = started.replies.iter().map(|(member, _)| *member).collect();
    if !members.is_empty() {
        std::thread::sleep(Duration::from_secs(seconds));
    }
    let found = gather(monitor, &members, |link, member| {
        link.ask(&["HOTKEYS", "STOP"])?;
        let reply = link.call(&["HOTKEYS", "GET"])?;
        let fields = reply.array().and_then(<[Reply]>::first).unwrap_or(&Reply::Null);
        let mut keys: BTreeMap<&[u8], [i64; 2]> = BTreeMap::new();
        for (at, name) in ["by-cpu-time-us", "by-net-bytes"].into_iter().enumerate() {
            for pair in
                fields.field(name).and_then(Reply::array).unwrap_or_default().as_chunks::<2>().0
            {
                let key = pair[0].bytes().unwrap_or_default();
                keys.entry(key).or_default()[at] = pair[1].integer().unwrap_or(0);
            }
        }
        let describe = |(key, [cpu, network]): (&[u8], [i64; 2])| {
            let mut entry = key_name(key, &member.place);
            (entry["cpu"], entry["network"]) = (cpu.into(), network.into());
            entry
        };
        Ok(keys.into_iter().map(describe).collect::<Vec<_>>())
    });
    let keys = largest(found.replies.into_iter().flat_map(|(_, keys)| keys), "cpu", HOT_KEYS_MAX);
    let gaps = [started.gaps, found.gaps].concat();
    Ok(json!({ "seconds": seconds, "keys": keys, "gaps": gaps }))
}

pub(crate) fn slow_log(monitor: &Monitor) -> Result<Value, Failure> {
    let snapshot = monitor.watched()?;
    let members: Vec<&Member> = snapshot.members.iter().collect();
    let gathered = gather(monitor, &members, |link, member| {
        let text = |reply: &Reply| printable(reply.bytes().unwrap_or_default());
        let describe = |entry: &Reply| {
            let [_, time, duration, command, client, name, ..] = entry.array()? else {
                return None;
            };
            Some(json!({
                "node": member.place.to_string(),
                "time": time.integer()?.saturating_mul(1000),
                "duration": duration.integer()?,
                "command": command.array()?.iter().map(text).collect::<Value>(),
                "client": text(client),
                "name": text(name),
            }))
        };
        let reply = link.call(&["SLOWLOG", "GET", "128"])?;
        Ok(reply.array().unwrap_or_default().iter().filter_map(describe).collect::<Vec<_>>())
    });
    let entries = gathered.replies.into_iter().flat_map(|(_, entries)| entries);
    Ok(json!({ "entries": largest(entries, "time", SLOW_MAX), "gaps": gathered.gaps }))
}

/// The clients of all nodes, or of the one with this address.
pub(crate) fn clients(monitor: &Monitor, node: Option<&str>) -> Result<Value, Failure> {
    let snapshot = monitor.watched()?;
    let is_chosen = |member: &&Member| node.is_none_or(|node| member.place.to_string() == node);
    let members: Vec<&Member> = snapshot.members.iter().filter(is_chosen).collect();
    if members.is_empty() {
        return Err(Code::Missing.because("The cluster has no such node."));
    }
    let mut gathered = gather(monitor, &members, |link, _| {
        let list = link.call(&["CLIENT", "LIST"])?.text().unwrap_or_default();
        let mut lines: Vec<&str> = list.lines().collect();
        lines.sort_by_cached_key(|line| Reverse(client_number(line, "tot-mem")));
        Ok((
            lines.len(),
            lines.into_iter().take(CLIENTS_MAX).map(str::to_owned).collect::<Vec<_>>(),
        ))
    });
    let total: usize = gathered.replies.iter().map(|(_, (count, _))| count).sum();
    let mut lines: Vec<(&Member, String)> = Vec::new();
    for (member, (_, own)) in gathered.replies.drain(..) {
        lines.extend(own.into_iter().map(|line| (member, line)));
    }
    lines.sort_by_cached_key(|(_, line)| Reverse(client_number(line, "tot-mem")));
    let clients = lines.iter().take(CLIENTS_MAX).map(|(member, line)| client(member, line));
    Ok(json!({ "total": total, "clients": clients.collect::<Value>(), "gaps": gathered.gaps }))
}

fn client_field<'a>(line: &'a str, name: &str) -> &'a str {
    line.split(' ')
        .find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
        .unwrap_or_default()
}

fn client_number(line: &str, name: &str) -> u64 {
    client_field(line, name).parse().unwrap_or(0)
}

fn client(member: &Member, line: &str) -> Value {
    let (text, number) = (|name| client_field(line, name), |name| client_number(line, name));
    json!({
        "node": member.place.to_string(),
        "id": number("id"),
        "address": text("addr"),
        "name": text("name"),
        "user": printable(text("user").as_bytes()),
        "library": format!("{} {}", text("lib-name"), text("lib-ver")).trim(),
        "db": number("db"),
        "age": number("age"),
        "idle": number("idle"),
        "command": text("cmd"),
        "flags": text("flags"),
        "memory": number("tot-mem"),
    })
}

fn is_secret(name: &str) -> bool {
    name.ends_with("auth") || ["pass", "secret", "token"].iter().any(|word| name.contains(word))
}

pub(crate) fn config(monitor: &Monitor) -> Result<Value, Failure> {
    let snapshot = monitor.watched()?;
    let members: Vec<&Member> = snapshot.members.iter().collect();
    let gathered = gather(monitor, &members, |link, _| link.call(&["CONFIG", "GET", "*"]));
    let mut directives: BTreeMap<String, BTreeMap<String, Vec<String>>> = BTreeMap::new();
    for (member, reply) in &gathered.replies {
        for pair in reply.array().unwrap_or_default().as_chunks::<2>().0 {
            let [name, value] = [0, 1].map(|at| printable(pair[at].bytes().unwrap_or_default()));
            if !is_secret(&name) {
                directives
                    .entry(name)
                    .or_default()
                    .entry(value)
                    .or_default()
                    .push(member.place.to_string());
            }
        }
    }
    let compared = directives.len();
    directives.retain(|_, values| values.len() > 1);
    let describe = |(name, values): (String, BTreeMap<String, Vec<String>>)| {
        let mut values: Vec<_> = values.into_iter().collect();
        values.sort_by_key(|(_, nodes)| Reverse(nodes.len()));
        let values = values.iter().map(|(value, nodes)| json!({ "value": value, "nodes": nodes }));
        let is_expected = PER_NODE.iter().any(|part| format!("-{name}").contains(part));
        json!({ "name": name, "expected": is_expected, "values": values.collect::<Value>() })
    };
    let mut differences: Vec<Value> = directives.into_iter().map(describe).collect();
    differences.sort_by_key(|one| one["expected"] == true);
    Ok(json!({ "compared": compared, "differences": differences, "gaps": gathered.gaps }))
}
