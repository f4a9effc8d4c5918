//! The table of commands, and what their handlers share.

mod add;
mod create;
mod join;
mod links;
mod read;

use crate::Series;
pub use links::renamed;
use tessera_datatype::KeyUse::{Delete, Insert, Read, ReadUpdate, Update};
use tessera_datatype::{Call, Command, Context, Error, Keys};

const NO_KEY: Error = Error::new("ERR TSDB: the key does not exist");
const WRONG_TYPE: Error =
    Error::new("ERR WRONGTYPE Operation against a key holding the wrong kind of value");

const INCREMENT: &str = "key value [TIMESTAMP timestamp] [RETENTION milliseconds] \
    [ENCODING <COMPRESSED|UNCOMPRESSED>] [CHUNK_SIZE size] [DUPLICATE_POLICY policy] \
    [IGNORE max-time-diff max-value-diff] [LABELS <label value>...]";
const RANGE: &str = "key from to [LATEST] [FILTER_BY_TS timestamp...] [FILTER_BY_VALUE min max] \
    [COUNT count] [ALIGN align] [AGGREGATION aggregators duration [BUCKETTIMESTAMP edge] [EMPTY]]";
const JOIN: &str = "numkeys key [key ...] from to [LATEST] [FILTER_BY_TS timestamp...] \
    [FILTER_BY_VALUE min max] [COUNT count] [ALIGN align] \
    [AGGREGATION aggregators... duration [BUCKETTIMESTAMP edge] [EMPTY]]";
const JOIN_COST: &str = "O(K * M) for K keys and M timestamps in the range";
const WRITE_COST: &str = "O(R) for R rules; an earlier timestamp rewrites a chunk and a bucket";
const RANGE_COST: &str = "O(log N + M) for M samples in the chunks of the range";

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("ts.add", -4, Update, add::add).doc(
        WRITE_COST,
        "Adds a sample to a time series, and creates the series if necessary.",
        "key timestamp value [RETENTION milliseconds] [ENCODING <COMPRESSED|UNCOMPRESSED>] \
         [CHUNK_SIZE size] [DUPLICATE_POLICY policy] [ON_DUPLICATE override] \
         [IGNORE max-time-diff max-value-diff] [LABELS <label value>...]",
    ),
    Command::new("ts.alter", -2, Update, create::alter).doc(
        "O(L log N) for L labels",
        "Changes the settings or the labels of a time series.",
        "key [RETENTION milliseconds] [CHUNK_SIZE size] [DUPLICATE_POLICY policy] \
         [IGNORE max-time-diff max-value-diff] [LABELS <label value>...]",
    ),
    Command::new("ts.create", -2, Insert, create::create).fast().doc(
        "O(L log N) for L labels",
        "Creates an empty time series.",
        "key [RETENTION milliseconds] [ENCODING <COMPRESSED|UNCOMPRESSED>] [CHUNK_SIZE size] \
         [DUPLICATE_POLICY policy] [IGNORE max-time-diff max-value-diff] [LABELS <label value>...]",
    ),
    Command::new("ts.createrule", -6, ReadUpdate, links::createrule)
        .fast()
        .needs_no_memory()
        .keys(Keys::FirstTwo)
        .doc(
            "O(R) for R rules",
            "Makes a time series write one sample for each bucket to another one.",
            "source-key destination-key AGGREGATION aggregator duration [alignment]",
        ),
    Command::new("ts.decrby", -3, Update, add::decrby).doc(
        WRITE_COST,
        "Adds a sample that is less than the last one by a number.",
        INCREMENT,
    ),
    Command::new("ts.del", 4, Delete, add::del).doc(
        "O(M) for M chunks in the range",
        "Deletes the samples in a range of a time series.",
        "key from to",
    ),
    Command::new("ts.deleterule", 3, Delete, links::deleterule).fast().keys(Keys::FirstTwo).doc(
        "O(R) for R rules",
        "Deletes a compaction rule.",
        "source-key destination-key",
    ),
    Command::new("ts.get", -2, Read, read::get).fast().doc(
        "O(1)",
        "Returns the last sample of a time series.",
        "key [LATEST]",
    ),
    Command::new("ts.incrby", -3, Update, add::incrby).doc(
        WRITE_COST,
        "Adds a sample that is greater than the last one by a number.",
        INCREMENT,
    ),
    Command::new("ts.info", -2, Read, read::info).fast().doc(
        "O(L + R) for L labels and R rules, or O(N) with DEBUG",
        "Describes a time series.",
        "key [DEBUG]",
    ),
    Command::new("ts.madd", -4, Update, add::madd).keys(Keys::Triples).doc(
        "As TS.ADD, for each sample",
        "Adds samples to existing time series.",
        "<key timestamp value>...",
    ),
    Command::new("ts.nrange", -5, Read, join::nrange).keys(Keys::Counted).doc(
        JOIN_COST,
        "Returns a range of several time series, with one row for each timestamp.",
        JOIN,
    ),
    Command::new("ts.nrevrange", -5, Read, join::nrevrange).keys(Keys::Counted).doc(
        JOIN_COST,
        "Returns a range of several time series from the end, with one row for each timestamp.",
        JOIN,
    ),
    Command::new("ts.range", -4, Read, read::range).doc(
        RANGE_COST,
        "Returns or aggregates a range of a time series.",
        RANGE,
    ),
    Command::new("ts.read", -3, Read, read::read).doc(
        RANGE_COST,
        "Returns the samples of a time series from a timestamp on.",
        "key timestamp [MAX_COUNT count]",
    ),
    Command::new("ts.revrange", -4, Read, read::revrange).doc(
        RANGE_COST,
        "Returns or aggregates a range of a time series, from the end.",
        RANGE,
    ),
];

/// The words of a command to propagate.
type Words = Vec<Vec<u8>>;

fn words(args: &[&[u8]]) -> Words {
    args.iter().map(|arg| arg.to_vec()).collect()
}

/// The result for a key that must hold a series.
fn required<T>(found: Result<Option<T>, Error>) -> Result<T, Error> {
    match found {
        Err(Error::WrongType) => Err(WRONG_TYPE),
        found => found?.ok_or(NO_KEY),
    }
}

/// Whether a key has a value of any type.
fn exists(call: &mut Call<'_>, key: &[u8]) -> bool {
    !matches!(call.peek(key, |_: &Series, _| Ok(())), Ok(None))
}

/// Counts a change, and sends its event.
fn announce(cx: &mut dyn Context, event: &'static str, key: &[u8]) {
    cx.changed(1);
    cx.notify(event, key);
}
