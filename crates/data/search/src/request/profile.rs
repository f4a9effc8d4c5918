//! FT.PROFILE: a query's reply, and what each shard has done for it.
//!
//! A shard appends its figures to its part, as one more row.

use crate::answer::{Table, write_count, write_double};
use crate::args::Args;
use crate::meter::Meter;
use crate::value::{Row, Value};
use crate::{Error, ShardResult};
use std::time::Duration;
use tessera_resp::{Protocol, Reply};

/// The counts of a shard, in the order of its row. Its time in microseconds precedes them.
const COUNTS: [&str; 3] = ["Results", "Documents loaded", "Rows sent"];
const TIME: &str = "Total profile time";

/// The figures of one part.
#[derive(Clone, Copy)]
pub(super) struct Figures {
    micros: u64,
    counts: [u64; COUNTS.len()],
}

/// The result of FT.PROFILE.
pub(crate) struct Profile {
    pub(crate) table: Table,
    pub(super) shards: Vec<Figures>,
    /// The text of FT.EXPLAIN.
    pub(super) query: Vec<u8>,
    /// Whether the figures are one list of names and numbers, which is all that GLIDE can read.
    pub(crate) is_flat: bool,
}

/// Reads the arguments before the query. Returns the command that they name.
pub(super) fn read_head(args: &mut Args<'_>) -> Result<&'static [u8], Error> {
    let command: &[u8] = if args.eat("SEARCH") {
        b"FT.SEARCH"
    } else if args.eat("AGGREGATE") {
        b"FT.AGGREGATE"
    } else {
        return Err(Error::new("No `SEARCH` or `AGGREGATE` provided"));
    };
    // This shortens Redis' list of iterators.
    args.eat("LIMITED");
    args.eat("QUERY").then_some(command).ok_or_else(|| Error::new("The QUERY keyword is expected"))
}

impl Figures {
    /// Appends a shard's figures to its part.
    pub(super) fn append(part: &mut ShardResult, micros: u64, meter: &Meter<'_>) {
        let figures = [micros, part.total, meter.loads.get(), part.rows.len() as u64];
        let values = figures.map(|figure| Value::Number(figure as f64)).into();
        part.rows.push(Row { key: Vec::new(), values });
    }

    /// Takes them off again.
    pub(super) fn take(part: &mut ShardResult) -> Result<Figures, Error> {
        let row = part.rows.pop().ok_or_else(Error::malformed)?;
        let figure = |column| row.get(column).number().unwrap_or(0.0) as u64;
        Ok(Figures { micros: figure(0), counts: std::array::from_fn(|at| figure(at + 1)) })
    }

    /// Writes the entries of a map.
    fn write(&self, reply: &mut Reply) {
        reply.simple(TIME);
        write_double(self.micros as f64 / 1e3, reply);
        for (name, count) in COUNTS.iter().zip(self.counts) {
            reply.simple(name);
            write_count(count, reply);
        }
    }
}

impl Profile {
    pub(crate) fn write(&self, reply: &mut Reply, elapsed: Duration) {
        let is_resp3 = reply.protocol == Protocol::Resp3;
        if is_resp3 {
            reply.map(2);
            reply.simple("Results");
        } else {
            reply.array(2);
        }
        self.table.layout.write(self.table.total, &self.table.rows, reply);
        if is_resp3 {
            reply.simple("Profile");
        }
        let whole = self.whole(elapsed);
        if self.is_flat {
            reply.map(1 + COUNTS.len());
            return whole.write(reply);
        }
        reply.map(2);
        reply.simple("Shards");
        reply.array(self.shards.len());
        for shard in &self.shards {
            reply.map(1 + COUNTS.len());
            shard.write(reply);
        }
        reply.simple("Coordinator");
        reply.map(2 + COUNTS.len());
        whole.write(reply);
        reply.simple("Parsed query");
        reply.bulk(&self.query);
    }

    /// The figures of the command as the client sees it.
    fn whole(&self, elapsed: Duration) -> Figures {
        let loads = self.shards.iter().fold(0, |sum: u64, it| sum.saturating_add(it.counts[1]));
        let counts = [self.table.total, loads, self.table.rows.len() as u64];
        Figures { micros: elapsed.as_micros() as u64, counts }
    }
}
