//! The merged result of a request, and its reply in RESP2 and RESP3.

use crate::Library;
use crate::pipeline::Output;
use crate::request::{Corrections, Info, Profile};
use crate::value::{Row, Value};
use std::sync::Arc;
use std::time::Duration;
use tessera_collections::{DoubleText, all_digits};
use tessera_resp::{Protocol, Reply};

/// The result of a request.
pub struct Answer(pub(crate) Content);

pub(crate) enum Content {
    Rows(Table),
    Tags(Vec<Row>),
    Info(Box<Info>),
    Profile(Box<Profile>),
    Corrections(Corrections),
}

/// The result of FT.SEARCH, FT.AGGREGATE or FT.HYBRID.
pub(crate) struct Table {
    pub(crate) layout: Arc<Layout>,
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
}

/// How a request's rows are written.
pub(crate) struct Layout {
    pub(crate) command: Command,
    pub(crate) output: Output,
}

pub(crate) enum Command {
    /// The columns of WITHSCORES and WITHSORTKEYS.
    Search {
        score: Option<usize>,
        sort_key: Option<usize>,
        has_content: bool,
    },
    Aggregate(Option<CursorOptions>),
    Hybrid,
}

/// WITHCURSOR, and the settings that apply to the cursor.
#[derive(Clone, Copy)]
pub(crate) struct CursorOptions {
    pub(crate) count: usize,
    pub(crate) idle_ms: u64,
    /// The cursors of one index at most.
    pub(crate) cursors_max: usize,
}

impl Answer {
    /// Whether it must be passed to [`Cursors::open`](crate::Cursors::open) instead of written.
    pub fn wants_cursor(&self) -> bool {
        matches!(&self.0, Content::Rows(table) if table.layout.cursor().is_some())
    }

    /// Whether rows are left for a cursor after its first batch.
    pub fn keeps_cursor(&self) -> bool {
        let Content::Rows(table) = &self.0 else { return false };
        table.layout.cursor().is_some_and(|options| table.rows.len() > options.count)
    }

    /// About the most bytes that its rows take in the reply, or in the first batch of a cursor. The
    /// frames there are smaller than the fixed parts of rows and values.
    pub fn reply_bytes(&self) -> usize {
        let table = match &self.0 {
            Content::Rows(table) => table,
            Content::Profile(profile) => &profile.table,
            Content::Tags(rows) => return rows.iter().map(Row::memory).sum(),
            Content::Info(_) | Content::Corrections(_) => return 0,
        };
        let count = table.layout.cursor().map_or(usize::MAX, |options| options.count);
        let names = table.layout.output.name_bytes();
        table.rows.iter().take(count).map(|row| row.memory() + names).sum()
    }

    /// Gives it the form that a client library can read.
    pub fn adapt_to(&mut self, library: Library) {
        if let Content::Profile(profile) = &mut self.0 {
            profile.is_flat = library == Library::Glide;
        }
    }

    /// Writes the whole reply. FT.HYBRID and FT.PROFILE report the time that they have taken.
    pub fn write(&self, reply: &mut Reply, elapsed: Duration) {
        match &self.0 {
            Content::Rows(table) if matches!(table.layout.command, Command::Hybrid) => {
                table.write_hybrid(reply, elapsed);
            }
            Content::Rows(table) => table.layout.write(table.total, &table.rows, reply),
            Content::Tags(rows) => {
                reply.set(rows.len());
                rows.iter().for_each(|row| reply.bulk(&row.key));
            }
            Content::Info(info) => info.write(reply),
            Content::Profile(profile) => profile.write(reply, elapsed),
            Content::Corrections(corrections) => corrections.write(reply),
        }
    }
}

impl Table {
    fn write_hybrid(&self, reply: &mut Reply, elapsed: Duration) {
        reply.map(4);
        reply.simple("total_results");
        write_count(self.total, reply);
        reply.simple("results");
        reply.array(self.rows.len());
        self.rows.iter().for_each(|row| self.layout.output.write(row, reply));
        reply.simple("warnings");
        reply.array(0);
        reply.simple("execution_time");
        write_double(elapsed.as_nanos() as f64 / 1e6, reply);
    }
}

impl Layout {
    pub(crate) fn cursor(&self) -> Option<CursorOptions> {
        if let Command::Aggregate(cursor) = self.command { cursor } else { None }
    }

    /// Writes the reply of FT.SEARCH or FT.AGGREGATE, or one batch of a cursor.
    pub(crate) fn write(&self, total: u64, rows: &[Row], reply: &mut Reply) {
        if reply.protocol == Protocol::Resp2 {
            reply.array(1 + rows.len() * self.items_per_row());
            write_count(total, reply);
            return rows.iter().for_each(|row| self.write_row(row, reply));
        }
        reply.map(5);
        reply.simple("attributes");
        reply.array(0);
        reply.simple("format");
        reply.simple("STRING");
        reply.simple("results");
        reply.array(rows.len());
        for row in rows {
            reply.map(self.items_per_row() + 1);
            self.write_row(row, reply);
            reply.simple("values");
            reply.array(0);
        }
        reply.simple("total_results");
        write_count(total, reply);
        reply.simple("warning");
        reply.array(0);
    }

    fn items_per_row(&self) -> usize {
        let Command::Search { score, sort_key, has_content } = self.command else { return 1 };
        1 + usize::from(score.is_some())
            + usize::from(sort_key.is_some())
            + usize::from(has_content)
    }

    fn write_row(&self, row: &Row, reply: &mut Reply) {
        let label = |name: &str, reply: &mut Reply| {
            if reply.protocol == Protocol::Resp3 {
                reply.simple(name);
            }
        };
        if let Command::Search { score, sort_key, has_content } = self.command {
            label("id", reply);
            reply.bulk(&row.key);
            if let Some(column) = score {
                label("score", reply);
                write_double(row.get(column).number().unwrap_or(0.0), reply);
            }
            if let Some(column) = sort_key {
                label("sortkey", reply);
                match row.get(column) {
                    Value::Number(number) => {
                        reply.bulk(format!("#{}", all_digits(*number)).as_bytes())
                    }
                    Value::Text(text) => reply.bulk(&[b"$", &text[..]].concat()),
                    _ => reply.null(),
                }
            }
            if !has_content {
                return;
            }
        }
        label("extra_attributes", reply);
        self.output.write(row, reply);
    }
}

pub(crate) fn write_count(count: u64, reply: &mut Reply) {
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}

pub(crate) fn write_double(number: f64, reply: &mut Reply) {
    reply.double_text(DoubleText::default().format(number));
}
