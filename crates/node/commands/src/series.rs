//! The label queries of time series. A standalone server runs them here, one slot at a time, and a
//! cluster through the coordinator of search (`indexer/src/series.rs`).

use tessera_engine::exec::scratch::Scratch;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_memory::Consumer;
use tessera_table::{Args, Done, Flags, KeyUse, Rights};
use tessera_types::modules::series::LabelQuery;
use tessera_types::modules::{TIME_SERIES, fail_of};

const READ: Flags = Flags::READONLY.union(Flags::WALKS);
const READS: Rights = Rights::Others(KeyUse::RO_ACCESS);
const BY_SAMPLES: &str = "O(N+M) for N series with the rarest label, and M samples in the range";
const BY_SERIES: &str = "O(N) for N series with the rarest label";
const RANGE: &str = "from to [option ...] FILTER condition [condition ...]";

pub(super) const COMMANDS: &[CommandEntry] = &[
    CommandEntry::new("ts.mrange", -4, run).flags(READ).rights(READS).doc(
        TIME_SERIES,
        "8.0.0",
        BY_SAMPLES,
        "Returns a range of samples from each series that has some labels.",
        RANGE,
    ),
    CommandEntry::new("ts.mrevrange", -4, run).flags(READ).rights(READS).doc(
        TIME_SERIES,
        "8.0.0",
        BY_SAMPLES,
        "Returns a range of samples from each series that has some labels, newest first.",
        RANGE,
    ),
    CommandEntry::new("ts.mget", -3, run).flags(READ).rights(READS).doc(
        TIME_SERIES,
        "8.0.0",
        BY_SERIES,
        "Returns the last sample of each series that has some labels.",
        "[option ...] FILTER condition [condition ...]",
    ),
    CommandEntry::new("ts.queryindex", -2, run).flags(READ).rights(READS).doc(
        TIME_SERIES,
        "8.0.0",
        BY_SERIES,
        "Lists the series that have some labels.",
        "condition [condition ...]",
    ),
    CommandEntry::new("ts.querylabels", -2, run).flags(READ).rights(READS).doc(
        TIME_SERIES,
        "8.10.0",
        "O(N) for N series with the rarest label, or for all series",
        "Lists the names of labels, or the values of one label.",
        "<LABELS|VALUES label> [FILTER condition [condition ...]]",
    ),
    CommandEntry::new("timeseries.refreshcluster", -1, refresh_cluster).flags(Flags::NOSCRIPT).doc(
        TIME_SERIES,
        "8.0.0",
        "O(1)",
        "Does nothing, because label queries always use the current slot map.",
        "",
    ),
];

#[allow(clippy::unnecessary_wraps, reason = "the table needs this signature")]
fn refresh_cluster(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.ok();
    Ok(())
}

/// A query reserves its memory in steps of so many bytes.
const SCRATCH_STEP: usize = 1 << 20;

fn run(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let mut query = LabelQuery::parse(args)?;
    if cx.config.cluster.enabled {
        return super::search::coordinate(cx, args);
    }
    let pass = cx.pass(args);
    let mut scratch = Scratch::new(Consumer::Queries);
    for key in query.candidates() {
        query.add(db, &pass, &key)?;
        // The merge may copy all samples once more.
        scratch.reserve(cx, (2 * query.part.bytes()).next_multiple_of(SCRATCH_STEP))?;
    }
    query.query.finish(vec![query.part], cx.reply).map_err(|error| fail_of(error, ""))
}
