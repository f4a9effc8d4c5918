//! INFO. The node describes itself, but the fields about keys and memory are sums over all
//! primaries that have slots. One that does not reply soon is left out.

use crate::everywhere::ask;
use crate::reply;
use crate::task::{Task, shards};
use std::collections::BTreeMap;

/// The fields that are summed, beside those of the section Keyspace.
const SUMMED: &[&str] = &[
    "evicted_keys",
    "expired_fields",
    "expired_keys",
    "keyspace_hits",
    "keyspace_misses",
    "rdb_changes_since_last_save",
    "total_blocking_keys",
    "total_blocking_keys_on_nokey",
    "tracking_total_items",
    "tracking_total_keys",
];
/// The beginnings of the summed fields of the section Memory.
const SUMMED_MEMORY: &[&str] =
    &["used_memory", "maxmemory", "mem_", "allocator_", "rss_overhead_", "lazyfree"];
const KEYSPACE: &str = "# Keyspace";

/// The sums of a database's line.
#[derive(Default)]
struct Database {
    keys: u64,
    expires: u64,
    /// The sum of all times to live, in milliseconds.
    ttls: u128,
    with_volatile_items: u64,
}

/// Puts the sums into this node's reply to INFO.
pub(crate) async fn with_sums(task: &Task, own: Vec<u8>) -> Vec<u8> {
    let text = text_of(&own);
    let is_wanted = |line: &str| line == KEYSPACE || summed_field(line).is_some();
    let Some(view) = task.view().ok().filter(|_| text.lines().any(is_wanted)) else { return own };
    let nodes: Vec<_> = shards(&view).collect();
    let sections = text.lines().filter_map(|line| line.strip_prefix("# "));
    let words: Vec<&[u8]> = ["INFO"].into_iter().chain(sections).map(str::as_bytes).collect();
    let replies = ask(task, &nodes, &words).await;
    let texts: Vec<String> =
        replies.iter().filter(|(_, it)| !reply::is_error(it)).map(|(_, it)| text_of(it)).collect();
    if texts.is_empty() {
        return own;
    }
    let text = merge(&text, &texts);
    reply::make(task.caller.is_resp3, |reply| reply.verbatim("txt", text.as_bytes()))
}

/// The text of a bulk string, or of a verbatim one.
fn text_of(reply: &[u8]) -> String {
    let body = reply::body(reply).strip_suffix(b"\r\n").unwrap_or_default();
    String::from_utf8_lossy(body.strip_prefix(b"txt:").unwrap_or(body)).into_owned()
}

fn summed_field(line: &str) -> Option<(&str, i64)> {
    let (name, value) = line.split_once(':')?;
    let is_summed = SUMMED.contains(&name) || SUMMED_MEMORY.iter().any(|it| name.starts_with(it));
    is_summed.then_some((name, value.parse().ok()?))
}

/// The value of a field that is a sum, or is derived from sums.
fn total(name: &str, sums: &BTreeMap<&str, i64>) -> Option<String> {
    let sum = |name: &str| sums.get(name).copied();
    let ratio = |part: i64, whole: i64| format!("{:.2}", part as f64 / whole.max(1) as f64);
    let percent = |part: i64, whole: i64| ratio(part.saturating_mul(100), whole) + "%";
    if let Some(bytes) = name.strip_suffix("_human") {
        return Some(tessera_commands::human_bytes(sum(bytes)?.try_into().ok()?));
    }
    Some(match name {
        "mem_fragmentation_ratio" => ratio(sum("used_memory_rss")?, sum("used_memory")?),
        "allocator_frag_ratio" => ratio(sum("allocator_active")?, sum("allocator_allocated")?),
        "allocator_rss_ratio" => ratio(sum("allocator_resident")?, sum("allocator_active")?),
        "used_memory_peak_perc" => percent(sum("used_memory")?, sum("used_memory_peak")?),
        "used_memory_dataset_perc" => {
            let since_startup = sum("used_memory")?.saturating_sub(sum("used_memory_startup")?);
            let dataset = sum("used_memory_dataset")?;
            percent(dataset, since_startup.max(dataset))
        }
        _ => sum(name)?.to_string(),
    })
}

/// The number of a line's database, and the fields behind it.
fn database_of(line: &str) -> Option<(u32, &str)> {
    let (number, fields) = line.strip_prefix("db")?.split_once(':')?;
    fields.starts_with("keys=").then_some((number.parse().ok()?, fields))
}

/// The `own` text with the sums over the texts of the primaries.
fn merge(own: &str, primaries: &[String]) -> String {
    let (mut sums, mut databases) = (BTreeMap::<_, i64>::new(), BTreeMap::<_, Database>::new());
    for line in primaries.iter().flat_map(|text| text.lines()) {
        if let Some((name, value)) = summed_field(line) {
            let sum = sums.entry(name).or_default();
            *sum = sum.saturating_add(value);
        } else if let Some((number, fields)) = database_of(line) {
            databases.entry(number).or_default().add(fields);
        }
    }
    // One shard without a limit leaves the cluster without one.
    if primaries.iter().flat_map(|text| text.lines()).any(|line| line == "maxmemory:0") {
        sums.insert("maxmemory", 0);
    }
    let mut text = String::new();
    for line in own.lines().filter(|line| database_of(line).is_none()) {
        match line.split_once(':').and_then(|(name, _)| Some((name, total(name, &sums)?))) {
            Some((name, sum)) => text.push_str(&format!("{name}:{sum}\r\n")),
            None => text.push_str(&format!("{line}\r\n")),
        }
        if line == KEYSPACE {
            text.extend(databases.iter().map(|(number, database)| database.line(*number)));
        }
    }
    text
}

impl Database {
    fn add(&mut self, fields: &str) {
        let field = |name: &str| -> u64 {
            let value = fields.split(',').find_map(|field| field.strip_prefix(name));
            value.and_then(|value| value.parse().ok()).unwrap_or(0)
        };
        self.keys = self.keys.saturating_add(field("keys="));
        self.expires = self.expires.saturating_add(field("expires="));
        let ttls = u128::from(field("expires=")) * u128::from(field("avg_ttl="));
        self.ttls = self.ttls.saturating_add(ttls);
        let aging = field("keys_with_volatile_items=");
        self.with_volatile_items = self.with_volatile_items.saturating_add(aging);
    }

    fn line(&self, number: u32) -> String {
        let Database { keys, expires, ttls, with_volatile_items } = self;
        let ttl = ttls / u128::from(*expires).max(1);
        format!(
            "db{number}:keys={keys},expires={expires},avg_ttl={ttl},\
             keys_with_volatile_items={with_volatile_items}\r\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_and_limits_follow_from_the_sums_of_memory() {
        let own = "used_memory_human:1B\r\nmaxmemory:7\r\nmem_fragmentation_ratio:9.00\r\n";
        let shard = |limit| format!("used_memory:1024\nused_memory_rss:1536\nmaxmemory:{limit}");
        for (limits, total) in [([7, 8], "maxmemory:15"), ([7, 0], "maxmemory:0")] {
            let merged = merge(own, &limits.map(shard));
            let wanted = ["used_memory_human:2.00K", total, "mem_fragmentation_ratio:1.50"];
            assert_eq!(merged.lines().collect::<Vec<_>>(), wanted);
        }
    }

    #[test]
    fn fields_about_keys_are_summed_and_all_others_stay() {
        let own = "# Stats|expired_keys:1|evicted_keys:4|sync_full:1||# Keyspace|db7:keys=1|";
        let primaries = [
            "expired_keys:2|sync_full:5|db2:keys=3,expires=1,avg_ttl=100,keys_with_volatile_items=1|",
            "expired_keys:3|db0:keys=1,expires=0,avg_ttl=0|db2:keys=4,expires=3,avg_ttl=20|",
        ];
        let lines = |text: &str| text.replace('|', "\r\n");
        let merged = "# Stats|expired_keys:5|evicted_keys:4|sync_full:1||# Keyspace|\
            db0:keys=1,expires=0,avg_ttl=0,keys_with_volatile_items=0|\
            db2:keys=7,expires=4,avg_ttl=40,keys_with_volatile_items=1|";
        assert_eq!(merge(&lines(own), &primaries.map(lines)), lines(merged));
    }
}
