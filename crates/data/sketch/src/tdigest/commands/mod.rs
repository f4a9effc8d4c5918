//! The table of the TDIGEST commands.

mod read;
mod write;

use tessera_datatype::KeyUse::{Insert, Read, Update};
use tessera_datatype::{Command, Error, Keys};

const NO_KEY: Error = Error::new("ERR T-Digest: key does not exist");
const SEARCH: &str = "O(log C) for each argument, and O(C) after a write, with compression C";
const RANKS: &str = "key rank [rank ...]";
const VALUES: &str = "key value [value ...]";

pub(super) const COMMANDS: &[Command] = &[
    Command::new("tdigest.add", -3, Update, write::add).doc(
        "O(log C) for each value, amortized, with compression C",
        "Adds observations to a t-digest.",
        VALUES,
    ),
    Command::new("tdigest.byrank", -3, Read, read::byrank).fast().doc(
        SEARCH,
        "Estimates the values at ranks of a t-digest, counted from the lowest.",
        RANKS,
    ),
    Command::new("tdigest.byrevrank", -3, Read, read::byrevrank).fast().doc(
        SEARCH,
        "Estimates the values at ranks of a t-digest, counted from the highest.",
        RANKS,
    ),
    Command::new("tdigest.cdf", -3, Read, read::cdf).fast().doc(
        SEARCH,
        "Estimates the fractions of a t-digest's observations that are below values.",
        VALUES,
    ),
    Command::new("tdigest.create", -2, Insert, write::create).fast().doc(
        "O(1)",
        "Creates an empty t-digest.",
        "key [COMPRESSION compression]",
    ),
    Command::new("tdigest.info", 2, Read, read::info).fast().doc(
        "O(1)",
        "Describes a t-digest.",
        "key",
    ),
    Command::new("tdigest.max", 2, Read, read::max).fast().doc(
        "O(1)",
        "Returns the highest observation of a t-digest.",
        "key",
    ),
    Command::new("tdigest.merge", -4, Update, write::merge).keys(Keys::Merge).doc(
        "O(C) for each source, with compression C",
        "Adds the observations of t-digests to one, which is created if necessary.",
        "destination numkeys key [key ...] [COMPRESSION compression] [OVERRIDE]",
    ),
    Command::new("tdigest.min", 2, Read, read::min).fast().doc(
        "O(1)",
        "Returns the lowest observation of a t-digest.",
        "key",
    ),
    Command::new("tdigest.quantile", -3, Read, read::quantile).fast().doc(
        SEARCH,
        "Estimates quantiles of a t-digest.",
        "key quantile [quantile ...]",
    ),
    Command::new("tdigest.rank", -3, Read, read::rank).fast().doc(
        SEARCH,
        "Estimates the numbers of a t-digest's observations that are below values.",
        VALUES,
    ),
    Command::new("tdigest.reset", 2, Update, write::reset).fast().doc(
        "O(1)",
        "Removes all observations from a t-digest.",
        "key",
    ),
    Command::new("tdigest.revrank", -3, Read, read::revrank).fast().doc(
        SEARCH,
        "Estimates the numbers of a t-digest's observations that are above values.",
        VALUES,
    ),
    Command::new("tdigest.trimmed_mean", 4, Read, read::trimmed_mean).doc(
        "O(C) with compression C",
        "Estimates the mean of a t-digest's observations between two quantiles.",
        "key low-cut-quantile high-cut-quantile",
    ),
];
