//! The key browser's view of one value: a table, page by page.

use serde_json::{Value, json};
use tessera_client::{Redirection, Reply};
use tessera_slot::Slot;

use super::keys::{scanned, select};
use super::{key_name, open};
use crate::failure::{Code, Failure};
use crate::link::Link;
use crate::monitor::Monitor;
use crate::routes::Request;
use crate::text::{from_hex, hex, shown, shown_json};

/// The elements of a page.
const PAGE: u64 = 100;

/// The bytes of a string's page, and the most that an element shows.
const STRING_PAGE: usize = 16 << 10;

/// The most that is shown of a JSON document, in bytes.
const DOCUMENT_MAX: usize = 256 << 10;

/// The most rows of a page. A compact encoding comes whole, whatever the COUNT.
const ROWS_MAX: usize = 10_000;

/// One page of a value.
#[derive(Default)]
struct Table {
    length: Option<i64>,
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
    cursor: Option<String>,
}

/// A key on its node.
struct Reader<'a> {
    link: Link,
    key: &'a [u8],
    /// The key has moved to this node ahead of its slot, so each command needs ASKING.
    asks: bool,
}

pub(crate) fn page(monitor: &Monitor, request: &Request) -> Result<Value, Failure> {
    let key = from_hex(request.text("id").unwrap_or_default());
    let key = key.ok_or_else(|| Code::Invalid.because("`id` is not hexadecimal."))?;
    let (mut reader, kind) = locate(monitor, &key, request.number("db")?)?;
    let table = match kind.as_str() {
        "none" => return Err(Code::Missing.because("The key does not exist.")),
        "string" => reader.string(request.number("cursor")?)?,
        "list" => reader.list(request.number("cursor")?)?,
        "zset" => reader.sorted_set(request.number("cursor")?)?,
        "set" => reader.scan(["SCARD", "SSCAN"], &["member"], request.number("cursor")?)?,
        "hash" => reader.scan(["HLEN", "HSCAN"], &["field", "value"], request.number("cursor")?)?,
        "stream" => reader.stream(request.text("cursor").unwrap_or("-"))?,
        "ReJSON-RL" => {
            let document = reader.call(&["JSON.GET"], &[])?;
            let rows = vec![vec![shown_json(document.bytes().unwrap_or_default(), DOCUMENT_MAX)]];
            Table { columns: &["json"], rows, ..Table::default() }
        }
        "MBbloom--" => reader.properties("BF.INFO")?,
        "MBbloomCF" => reader.properties("CF.INFO")?,
        "CMSk-TYPE" => reader.properties("CMS.INFO")?,
        "TDIS-TYPE" => reader.properties("TDIGEST.INFO")?,
        "TopK-TYPE" => reader.top_k()?,
        "trietype0" => reader.suggestions()?,
        "TSDB-TYPE" => reader.series(request.number("cursor")?)?,
        "vectorset" => reader.vector_set(request.text("cursor"))?,
        "array" => reader.array(request.number("cursor")?)?,
        _ => Table::default(),
    };
    let mut value = key_name(&key, &reader.link.place);
    value["type"] = kind.into();
    value["ttl"] = reader.ask(&["PTTL"], &[])?.integer().filter(|ttl| *ttl >= 0).into();
    value["memory"] = reader.ask(&["MEMORY", "USAGE"], &[])?.integer().into();
    (value["length"], value["cursor"]) = (table.length.into(), table.cursor.into());
    (value["columns"], value["rows"]) = (json!(table.columns), table.rows.into());
    Ok(value)
}

/// Finds a key's node and its type. A redirection is followed only to a member of the cluster.
fn locate<'a>(
    monitor: &Monitor,
    key: &'a [u8],
    database: u32,
) -> Result<(Reader<'a>, String), Failure> {
    let snapshot = monitor.watched()?;
    let mut member =
        snapshot.primaries().into_iter().find(|one| one.slots.contains(Slot::of_key(key)));
    let mut asks = false;
    for _ in 0..3 {
        let Some(owner) = member else { break };
        let mut reader = Reader { link: open(monitor, owner)?, key, asks };
        select(&mut reader.link, database)?;
        let why = match reader.ask(&["TYPE"], &[])? {
            Reply::Error(why) => why,
            kind => return Ok((reader, kind.text().unwrap_or_default())),
        };
        let to = Redirection::read(&why).ok_or_else(|| Failure::of_reply(&why))?;
        let host = to.host_or(&owner.place.host);
        member =
            snapshot.members.iter().find(|one| one.place.port == to.port && one.place.host == host);
        asks = to.asks;
    }
    Err(Code::Unreachable.because("No known node serves the key's slot."))
}

fn cell(reply: &Reply) -> Value {
    match reply.integer() {
        Some(number) => shown(number.to_string().as_bytes(), STRING_PAGE),
        None => shown(reply.bytes().unwrap_or_default(), STRING_PAGE),
    }
}

fn rows(items: &[Reply], width: usize) -> Vec<Vec<Value>> {
    items.chunks_exact(width).take(ROWS_MAX).map(|row| row.iter().map(cell).collect()).collect()
}

/// The table of pairs that begin with a number. The pair after the page gives the cursor.
fn numbered_page(reply: &Reply, columns: &'static [&'static str]) -> Table {
    let pairs = reply.array().unwrap_or_default();
    let next = pairs.get(PAGE as usize).and_then(|pair| pair.array()?.first());
    let cursor = next.and_then(|it| it.integer().map(|it| it.to_string()).or_else(|| it.text()));
    let row = |pair: &Reply| pair.array().unwrap_or_default().iter().map(cell).collect();
    let rows = pairs.iter().take(PAGE as usize).map(row).collect();
    Table { length: None, columns, rows, cursor }
}

/// The cursor of the page that begins at `next`, if the value is that long.
fn cursor_at(next: u64, length: Option<i64>) -> Option<String> {
    (next < length? as u64).then(|| next.to_string())
}

impl Reader<'_> {
    /// Sends a command with the key between these words.
    fn ask(&mut self, before: &[&str], after: &[&str]) -> Result<Reply, Failure> {
        self.ask_bytes(before, &after.iter().map(|word| word.as_bytes()).collect::<Vec<_>>())
    }

    fn ask_bytes(&mut self, before: &[&str], after: &[&[u8]]) -> Result<Reply, Failure> {
        if self.asks {
            self.link.call(&["ASKING"])?;
        }
        let words = before.iter().map(|word| word.as_bytes()).chain([self.key]);
        self.link.ask(&words.chain(after.iter().copied()).collect::<Vec<_>>())
    }

    fn call(&mut self, before: &[&str], after: &[&str]) -> Result<Reply, Failure> {
        match self.ask(before, after)? {
            Reply::Error(why) => Err(Failure::of_reply(&why)),
            reply => Ok(reply),
        }
    }

    fn string(&mut self, from: u32) -> Result<Table, Failure> {
        let length = self.call(&["STRLEN"], &[])?.integer();
        let last = u64::from(from) + STRING_PAGE as u64 - 1;
        let reply = self.call(&["GETRANGE"], &[&from.to_string(), &last.to_string()])?;
        let mut bytes = reply.bytes().unwrap_or_default();
        // A character that the page would cut in two goes to the next.
        if let Err(error) = std::str::from_utf8(bytes)
            && error.error_len().is_none()
            && bytes.len() == STRING_PAGE
        {
            bytes = &bytes[..error.valid_up_to()];
        }
        let cursor = cursor_at(u64::from(from) + bytes.len() as u64, length);
        Ok(Table {
            length,
            columns: &["value"],
            rows: vec![vec![shown(bytes, STRING_PAGE)]],
            cursor,
        })
    }

    fn list(&mut self, from: u32) -> Result<Table, Failure> {
        let (length, next) = (self.call(&["LLEN"], &[])?.integer(), u64::from(from) + PAGE);
        let reply = self.call(&["LRANGE"], &[&from.to_string(), &(next - 1).to_string()])?;
        let items = (i64::from(from)..).zip(reply.array().unwrap_or_default());
        let rows = items.map(|(at, item)| vec![cell(&Reply::Integer(at)), cell(item)]).collect();
        Ok(Table { length, columns: &["index", "value"], rows, cursor: cursor_at(next, length) })
    }

    fn sorted_set(&mut self, from: u32) -> Result<Table, Failure> {
        let (length, next) = (self.call(&["ZCARD"], &[])?.integer(), u64::from(from) + PAGE);
        let range = [&from.to_string(), &(next - 1).to_string(), "WITHSCORES"];
        let rows = rows(self.call(&["ZRANGE"], &range)?.array().unwrap_or_default(), 2);
        Ok(Table { length, columns: &["member", "score"], rows, cursor: cursor_at(next, length) })
    }

    fn scan(
        &mut self,
        [count, scan]: [&str; 2],
        columns: &'static [&'static str],
        from: u64,
    ) -> Result<Table, Failure> {
        let length = self.call(&[count], &[])?.integer();
        let reply = self.call(&[scan], &[&from.to_string(), "COUNT", &PAGE.to_string()])?;
        let (next, items) = scanned(&reply)?;
        let cursor = (next != 0).then(|| next.to_string());
        Ok(Table { length, columns, rows: rows(items, columns.len()), cursor })
    }

    fn properties(&mut self, command: &str) -> Result<Table, Failure> {
        let rows = rows(self.call(&[command], &[])?.array().unwrap_or_default(), 2);
        Ok(Table { columns: &["property", "value"], rows, ..Table::default() })
    }

    fn top_k(&mut self) -> Result<Table, Failure> {
        let reply = self.call(&["TOPK.LIST"], &["WITHCOUNT"])?;
        let items = reply.array().unwrap_or_default();
        let length = Some(items.len() as i64 / 2);
        Ok(Table { length, columns: &["item", "count"], rows: rows(items, 2), cursor: None })
    }

    /// Only the best ones, since no command pages through them.
    fn suggestions(&mut self) -> Result<Table, Failure> {
        let length = self.call(&["FT.SUGLEN"], &[])?.integer();
        let reply = self.call(&["FT.SUGGET"], &["", "WITHPAYLOADS", "MAX", &PAGE.to_string()])?;
        let rows = rows(reply.array().unwrap_or_default(), 2);
        Ok(Table { length, columns: &["suggestion", "payload"], rows, cursor: None })
    }

    /// The cursor is the time of the page's first sample.
    fn series(&mut self, from: u64) -> Result<Table, Failure> {
        let info = self.call(&["TS.INFO"], &[])?;
        let mut properties = info.array().unwrap_or_default().as_chunks::<2>().0.iter();
        let total = properties.find(|pair| pair[0].bytes() == Some(b"totalSamples"));
        let range = [&from.to_string(), "+", "COUNT", &(PAGE + 1).to_string()];
        let page = numbered_page(&self.call(&["TS.RANGE"], &range)?, &["time", "value"]);
        Ok(Table { length: total.and_then(|pair| pair[1].integer()), ..page })
    }

    /// The cursor is the index of the page's first element.
    fn array(&mut self, from: u64) -> Result<Table, Failure> {
        let length = self.call(&["ARCOUNT"], &[])?.integer();
        let last = (u64::MAX - 1).to_string();
        let range = [&from.to_string(), &last, "LIMIT", &(PAGE + 1).to_string()];
        Ok(Table { length, ..numbered_page(&self.call(&["ARSCAN"], &range)?, &["index", "value"]) })
    }

    /// The cursor is the page's first element in hexadecimal.
    fn vector_set(&mut self, from: Option<&str>) -> Result<Table, Failure> {
        let first = from_hex(from.unwrap_or_default());
        let first = first.ok_or_else(|| Code::Invalid.because("The cursor is not valid."))?;
        let start = if first.is_empty() { b"-".to_vec() } else { [b"[", &first[..]].concat() };
        let length = self.call(&["VCARD"], &[])?.integer();
        let count = (PAGE + 1).to_string();
        let reply = self.ask_bytes(&["VRANGE"], &[&start, b"+", count.as_bytes()])?;
        if let Reply::Error(why) = &reply {
            return Err(Failure::of_reply(why));
        }
        let elements = reply.array().unwrap_or_default();
        let cursor = elements.get(PAGE as usize).and_then(Reply::bytes).map(hex);
        let mut rows = Vec::new();
        for element in elements.iter().take(PAGE as usize) {
            let attributes =
                self.ask_bytes(&["VGETATTR"], &[element.bytes().unwrap_or_default()])?;
            rows.push(vec![cell(element), cell(&attributes)]);
        }
        Ok(Table { length, columns: &["element", "attributes"], rows, cursor })
    }

    /// The cursor is the id of the page's first entry.
    fn stream(&mut self, from: &str) -> Result<Table, Failure> {
        let length = self.call(&["XLEN"], &[])?.integer();
        let reply = self.call(&["XRANGE"], &[from, "+", "COUNT", &(PAGE + 1).to_string()])?;
        let mut table = Table { length, columns: &["id", "field", "value"], ..Table::default() };
        for (at, entry) in reply.array().unwrap_or_default().iter().enumerate() {
            let Some([id, fields]) = entry.array() else { continue };
            if at as u64 == PAGE || table.rows.len() >= ROWS_MAX {
                table.cursor = id.text();
                break;
            }
            let fields = rows(fields.array().unwrap_or_default(), 2).into_iter();
            table.rows.extend(fields.map(|pair| [vec![cell(id)], pair].concat()));
        }
        Ok(table)
    }
}
