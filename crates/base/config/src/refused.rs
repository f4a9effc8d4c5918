//! The reasons why the value of a directive is refused.

use crate::args::UnbalancedQuotes;

/// Why a value was refused, in Redis' words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum Refused {
    #[error("wrong number of arguments")]
    Arity,
    #[error("argument is not valid UTF-8")]
    NotUtf8,
    #[error("argument must be 'yes' or 'no'")]
    NotYesOrNo,
    #[error("argument couldn't be parsed into an integer")]
    NotInteger,
    #[error("argument couldn't be parsed as an octal number")]
    NotOctal,
    #[error("argument must be a memory value")]
    NotMemory,
    #[error("argument must be a memory or percent value")]
    NotMemoryOrPercent,
    #[error("argument must be between {low} and {high} inclusive")]
    OutOfRange { low: i128, high: i128 },
    #[error("argument must be between {low:o} and {high:o} inclusive")]
    OctalOutOfRange { low: u32, high: u32 },
    #[error("percentage argument must be less or equal to {0}")]
    PercentTooHigh(u8),
    #[error("Invalid save parameters")]
    SavePoints,
    #[error("Wrong number of arguments in buffer limit configuration.")]
    OutputLimitArity,
    #[error("Invalid client class specified in buffer limit configuration.")]
    OutputLimitClass,
    #[error("Error in hard, soft or soft_seconds setting in buffer limit configuration.")]
    OutputLimitValue,
    #[error("Too many bind addresses specified.")]
    TooManyAddresses,
    #[error("an address has no #")]
    CommentInAddress,
    #[error("'{0}' is neither an IP address nor a network such as 10.0.0.0/8")]
    NotNetwork(String),
    #[error("a seed is host:port or host:port@bus-port")]
    NotSeed,
    #[error("Invalid primary port")]
    PrimaryPort,
    #[error("Invalid oom-score-adj-values, elements must be between -2000 and 2000.")]
    OomScore,
    #[error("Invalid latency-tracking-info-percentiles parameters")]
    NotPercentile,
    #[error("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")]
    PercentileOutOfRange,
    #[error("argument must be a number between 0 and 1")]
    NotRate,
    #[error("TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]")]
    ChunkSize,
    #[error("argument must be a finite number, at least 0")]
    Tolerance,
    #[error("Invalid compaction policy: {0}")]
    CompactionPolicy(String),
    #[error("shutdown options SAVE and NOSAVE can't be used simultaneously")]
    SaveAndNoSave,
    #[error("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")]
    EventClass,
    #[error("{0} can't be empty")]
    Empty(&'static str),
    #[error("{directive} can't be a path, just a {what}")]
    Path { directive: &'static str, what: &'static str },
    #[error("argument must be an IP address")]
    NotIpAddress,
    #[error("Invalid IPv4 address")]
    NotIpv4,
    #[error("Invalid IPv6 address")]
    NotIpv6,
    #[error("Hostnames may only contain alphanumeric characters, hyphens or dots")]
    HostNameCharacter,
    #[error("A host id may have at most 255 bytes, and no spaces or control characters")]
    HostId,
    #[error("Announced human node name contained invalid character")]
    NodeNameCharacter,
    #[error("template format is invalid or contains unknown variables")]
    Template,
    #[error("Hostnames must be less than {0} characters")]
    HostNameTooLong(usize),
    #[error("argument(s) must be one of the following: {}", .0.join(", "))]
    NotAChoice(&'static [&'static str]),
    #[error(transparent)]
    Quotes(#[from] UnbalancedQuotes),
}
