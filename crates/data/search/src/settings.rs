//! The options of FT.CONFIG.

use crate::Error;
use crate::args::{Args, is, wrong_arity};
use crate::error::shown;
use std::ops::RangeInclusive;
use std::time::Duration;
use tessera_index::Scorer;
use tessera_resp::{Protocol, Reply};

/// The values of FT.CONFIG's options.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    pub(crate) timeout_ms: usize,
    pub(crate) dialect: usize,
    pub(crate) min_prefix: usize,
    pub(crate) search_results_max: usize,
    pub(crate) aggregate_results_max: usize,
    pub(crate) query_bytes_max: usize,
    pub(crate) cursor_idle_ms: usize,
    pub(crate) cursors_max: usize,
    pub(crate) tanh_factor: usize,
    pub(crate) scorer: String,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            timeout_ms: 10_000,
            dialect: 1,
            min_prefix: 2,
            search_results_max: 1_000_000,
            aggregate_results_max: RESULTS_MAX,
            query_bytes_max: 256 << 20,
            cursor_idle_ms: 300_000,
            cursors_max: 128,
            tanh_factor: 4,
            scorer: "BM25STD".into(),
        }
    }
}

/// The limit on results that stands for none, as in Redis.
const RESULTS_MAX: usize = 1 << 31;
const ANY: usize = i64::MAX as usize;

struct Setting {
    name: &'static str,
    help: &'static str,
    kind: Kind,
}

enum Kind {
    Number(fn(&mut Settings) -> &mut usize, RangeInclusive<usize>),
    /// A number, or -1 for the largest.
    Results(fn(&mut Settings) -> &mut usize),
    Scorer,
    /// Always `fail`: there are no partial results.
    OnTimeout,
}

const SETTINGS: [Setting; 11] = [
    Setting {
        name: "TIMEOUT",
        help: "The time limit of a query in milliseconds, or 0 for none",
        kind: Kind::Number(|it| &mut it.timeout_ms, 0..=ANY),
    },
    Setting {
        name: "ON_TIMEOUT",
        help: "What a query does at its time limit. It always fails",
        kind: Kind::OnTimeout,
    },
    Setting {
        name: "DEFAULT_DIALECT",
        help: "The dialect of a query without DIALECT",
        kind: Kind::Number(|it| &mut it.dialect, 1..=4),
    },
    Setting {
        name: "DEFAULT_SCORER",
        help: "The scorer of a query without SCORER",
        kind: Kind::Scorer,
    },
    Setting {
        name: "BM25STD_TANH_FACTOR",
        help: "The divisor of scores in BM25STD.TANH",
        kind: Kind::Number(|it| &mut it.tanh_factor, 1..=10_000),
    },
    Setting {
        name: "MINPREFIX",
        help: "The minimum length of a prefix in a query",
        kind: Kind::Number(|it| &mut it.min_prefix, 1..=ANY),
    },
    Setting {
        name: "MAXSEARCHRESULTS",
        help: "The largest offset and count of LIMIT in FT.SEARCH and FT.HYBRID",
        kind: Kind::Results(|it| &mut it.search_results_max),
    },
    Setting {
        name: "MAXAGGREGATERESULTS",
        help: "The maximum number of rows in the result of FT.AGGREGATE",
        kind: Kind::Results(|it| &mut it.aggregate_results_max),
    },
    Setting {
        name: "MAX_QUERY_MEMORY",
        help: "The maximum bytes of one query's rows on one node",
        kind: Kind::Number(|it| &mut it.query_bytes_max, 1024..=ANY),
    },
    Setting {
        name: "CURSOR_MAX_IDLE",
        help: "The milliseconds after which an unused cursor is deleted",
        kind: Kind::Number(|it| &mut it.cursor_idle_ms, 1..=ANY),
    },
    Setting {
        name: "INDEX_CURSOR_LIMIT",
        help: "The maximum number of cursors of one index on one node",
        kind: Kind::Number(|it| &mut it.cursors_max, 0..=65_536),
    },
];

impl Setting {
    fn value(&self, settings: &Settings) -> String {
        match self.kind {
            Kind::Number(field, _) | Kind::Results(field) => {
                field(&mut settings.clone()).to_string()
            }
            Kind::Scorer => settings.scorer.clone(),
            Kind::OnTimeout => "fail".into(),
        }
    }
}

impl Settings {
    /// The time limit of a query without TIMEOUT.
    pub fn timeout(&self) -> Option<Duration> {
        (self.timeout_ms > 0).then(|| Duration::from_millis(self.timeout_ms as u64))
    }

    /// Sets an option.
    pub fn set(&mut self, name: &[u8], value: &[u8]) -> Result<(), Error> {
        let Some(setting) = SETTINGS.iter().find(|setting| is(name, setting.name)) else {
            return Err(Error::new(format!("Invalid option: {} is not supported", shown(name))));
        };
        let within = |range: &RangeInclusive<usize>| {
            let number = Args::new(&[value]).count(setting.name)?;
            let bounds = || Error::new("Value is outside acceptable bounds");
            range.contains(&number).then_some(number).ok_or_else(bounds)
        };
        match &setting.kind {
            Kind::Number(field, range) => *field(self) = within(range)?,
            Kind::Results(field) if value == b"-1" => *field(self) = RESULTS_MAX,
            Kind::Results(field) => *field(self) = within(&(0..=ANY))?.min(RESULTS_MAX),
            Kind::Scorer => {
                Scorer::parse(value)?;
                self.scorer = shown(value);
            }
            Kind::OnTimeout if is(value, "fail") => {}
            Kind::OnTimeout => {
                return Err(Error::unsupported(&format!("ON_TIMEOUT {}", shown(value))));
            }
        }
        Ok(())
    }

    /// Runs a whole FT.CONFIG command line: GET, HELP or SET.
    pub fn command(&mut self, args: &[&[u8]], reply: &mut Reply) -> Result<(), Error> {
        match *args {
            [_, action, name] if is(action, "GET") => self.describe(name, false, reply),
            [_, action, name] if is(action, "HELP") => self.describe(name, true, reply),
            [_, action, name, value] if is(action, "SET") => {
                self.set(name, value)?;
                reply.ok();
            }
            [_, action, _, ..] if !["GET", "HELP", "SET"].iter().any(|it| is(action, it)) => {
                return Err(Error::new("No such configuration action"));
            }
            _ => return Err(wrong_arity(args)),
        }
        Ok(())
    }

    fn describe(&self, name: &[u8], with_help: bool, reply: &mut Reply) {
        let wanted = || SETTINGS.iter().filter(|setting| name == b"*" || is(name, setting.name));
        let is_resp3 = reply.protocol == Protocol::Resp3;
        if is_resp3 {
            reply.map(wanted().count())
        } else {
            reply.array(wanted().count())
        }
        for setting in wanted() {
            if !is_resp3 {
                reply.array(if with_help { 5 } else { 2 });
            }
            reply.simple(setting.name);
            if with_help {
                if is_resp3 {
                    reply.map(2);
                }
                ["Description", setting.help, "Value"].iter().for_each(|text| reply.simple(text));
            }
            reply.bulk(setting.value(self).as_bytes());
        }
    }
}
