//! The parts and statistics that shards send, and their bytes.
//!
//! | item | layout |
//! | --- | --- |
//! | part | version byte, total, skipped, count of rows, rows |
//! | row | key, count of values, values |
//! | value | 0 (missing), 1 (null), 2 and a number, 3 and a text, or 4, a count and values |
//!
//! Counts, numbers and texts are encoded by postcard. Values are read here, because a derived
//! decoder would recurse without a limit. Statistics are a version byte and postcard.

use crate::Error;
use crate::meter::Meter;
use crate::value::{Row, Value};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

const VERSION: u8 = 1;
/// The levels of lists at most. A shard sends two.
const DEPTH_MAX: usize = 4;

/// A shard's share of a request's result.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ShardResult {
    /// The number of results, including those that have no row here.
    pub(crate) total: u64,
    /// The number of leading rows that the only shard has left out, because LIMIT skips them.
    pub(crate) skipped: usize,
    pub(crate) rows: Vec<Row>,
}

impl ShardResult {
    pub(crate) fn of(rows: Vec<Row>) -> ShardResult {
        ShardResult { total: rows.len() as u64, skipped: 0, rows }
    }

    /// The rows and totals of all parts together.
    pub(crate) fn join(parts: Vec<ShardResult>, meter: &Meter<'_>) -> Result<ShardResult, Error> {
        if parts.len() > 1 && parts.iter().any(|part| part.skipped > 0) {
            return Err(Error::malformed());
        }
        for row in parts.iter().flat_map(|part| &part.rows) {
            meter.hold(row.memory())?;
        }
        let joined = parts.into_iter().reduce(|mut all, mut part| {
            all.total = all.total.saturating_add(part.total);
            all.rows.append(&mut part.rows);
            all
        });
        Ok(joined.unwrap_or_default())
    }

    /// An upper bound of the length of [`ShardResult::encode`], but for a few bytes.
    pub fn encoded_bound(&self) -> usize {
        self.rows.iter().map(Row::memory).sum()
    }

    /// Its bytes, for another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_bound());
        out.push(VERSION);
        put(&mut out, &(self.total, self.skipped, self.rows.len()));
        for row in &self.rows {
            put(&mut out, &Bytes::new(&row.key));
            put_values(&mut out, &row.values);
        }
        out
    }

    /// Reads what [`ShardResult::encode`] has written. The bytes are not trusted.
    pub fn decode(bytes: &[u8]) -> Result<ShardResult, Error> {
        ShardResult::decode_until(bytes, &|| false)
    }

    /// As [`ShardResult::decode`], but it fails with a timeout once `stop` returns true.
    pub fn decode_until(bytes: &[u8], stop: &dyn Fn() -> bool) -> Result<ShardResult, Error> {
        let meter = Meter::new(stop, usize::MAX);
        let mut reader = Reader::new(bytes)?;
        let (total, skipped, count): (u64, usize, usize) = reader.take()?;
        let mut rows = Vec::new();
        for _ in 0..count {
            let row = Row { key: reader.text()?, values: reader.values(0)? };
            meter.pass(row.memory())?;
            rows.push(row);
        }
        reader.end(ShardResult { total, skipped, rows })
    }
}

/// The term statistics of some shards, from which scores are computed.
#[derive(Debug, Clone, Default)]
pub struct Statistics(pub(crate) tessera_index::Statistics);

impl Statistics {
    /// Adds the statistics of other shards.
    pub fn add(&mut self, other: &Statistics) {
        self.0.add(&other.0);
    }

    /// Its bytes, for another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put(&mut out, &self.0);
        out
    }

    /// Reads what [`Statistics::encode`] has written. The bytes are not trusted.
    pub fn decode(bytes: &[u8]) -> Result<Statistics, Error> {
        let mut reader = Reader::new(bytes)?;
        let statistics = reader.take()?;
        reader.end(Statistics(statistics))
    }
}

fn put(out: &mut Vec<u8>, item: &impl Serialize) {
    postcard::serialize_with_flavor(item, out).expect("a vector grows");
}

fn put_values(out: &mut Vec<u8>, values: &[Value]) {
    put(out, &values.len());
    for value in values {
        match value {
            Value::Missing => out.push(0),
            Value::Null => out.push(1),
            Value::Number(number) => put(out, &(2u8, number)),
            Value::Text(text) => put(out, &(3u8, Bytes::new(text))),
            Value::List(items) => {
                out.push(4);
                put_values(out, items);
            }
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8]) -> Result<Reader<'a>, Error> {
        bytes.strip_prefix(&[VERSION]).map(Reader).ok_or_else(Error::malformed)
    }

    fn take<T: Deserialize<'a>>(&mut self) -> Result<T, Error> {
        let (item, rest) = postcard::take_from_bytes(self.0).map_err(|_| Error::malformed())?;
        self.0 = rest;
        Ok(item)
    }

    fn text(&mut self) -> Result<Vec<u8>, Error> {
        self.take::<&[u8]>().map(Vec::from)
    }

    fn values(&mut self, depth: usize) -> Result<Vec<Value>, Error> {
        let count: usize = self.take()?;
        let mut values = Vec::with_capacity(count.min(16));
        for _ in 0..count {
            values.push(match self.take::<u8>()? {
                0 => Value::Missing,
                1 => Value::Null,
                2 => Value::Number(self.take()?),
                3 => Value::Text(self.text()?),
                4 if depth < DEPTH_MAX => Value::List(self.values(depth + 1)?),
                _ => return Err(Error::malformed()),
            });
        }
        Ok(values)
    }

    fn end<T>(self, item: T) -> Result<T, Error> {
        if self.0.is_empty() { Ok(item) } else { Err(Error::malformed()) }
    }
}
