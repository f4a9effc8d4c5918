//! The differences from the other server that are on purpose. Each entry is as narrow as it can be;
//! `docs/reference/compatibility.md` says the same to users.

use crate::agree::{name, word};
use crate::draw::Request;
use crate::harness::reply::Value;
use crate::redis8;
use crate::wording::{unsigned_zeros, without_databases};
use std::collections::BTreeSet;

/// The server to compare with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Redis 7.0.
    Redis70,
    /// Valkey 9.1.
    Valkey91,
    /// Redis 8.8. Its own differences are in `redis8.rs`.
    Redis88,
}

impl Kind {
    /// Whether an entry is about this server. Redis 8.8 shares what both others have.
    fn is_among(self, from: &[Kind]) -> bool {
        from.contains(&self) || from == [Kind::Redis70, Kind::Valkey91]
    }
}

/// A command and what both have replied.
pub(crate) struct Case<'a> {
    pub(crate) request: &'a Request,
    pub(crate) ours: &'a Value,
    pub(crate) theirs: &'a Value,
    /// The names of the commands that were given since the beginning.
    pub(crate) used: &'a BTreeSet<String>,
}

/// A difference on purpose.
pub(crate) struct Deviation {
    /// The difference, and the reason.
    pub(crate) what: &'static str,
    /// From which servers.
    pub(crate) from: &'static [Kind],
    pub(crate) holds: fn(&Case<'_>) -> bool,
}

impl Case<'_> {
    pub(crate) fn is(&self, command: &str) -> bool {
        name(self.request) == command
    }

    fn replies_with(&self, ours: &[&str]) -> bool {
        ours.iter().any(|text| self.ours.bytes() == text.as_bytes())
    }

    fn covers_replies(&self, ours: &str, theirs: &str) -> bool {
        self.ours.bytes() == ours.as_bytes() && self.theirs.bytes() == theirs.as_bytes()
    }
}

const NO_ID: &str = "ERR syntax error: client-id should be greater than 0";

/// The differences on purpose.
const ON_PURPOSE: &[Deviation] = &[
    Deviation {
        what: "users are described as in Valkey 8: with sanitize-payload, and rules in their order",
        from: &[Kind::Redis70],
        holds: |case| {
            let about = word(case.request, 1);
            case.is("ACL") && (about == "GETUSER" || about == "LIST") && !case.theirs.is_error()
        },
    },
    Deviation {
        what: "no error shows a password",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            case.is("ACL")
                && case.ours.bytes().starts_with(b"ERR Error in ACL SETUSER modifier '<'")
        },
    },
    Deviation {
        what: "an error shows only the beginning of a long rule",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            let is_cut = case.ours.bytes().windows(5).any(|part| part == b"...':");
            case.is("ACL") && is_cut && case.theirs.is_error()
        },
    },
    Deviation {
        what: "errors about the ACL file name no Redis, as in Valkey 8",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            case.is("ACL") && case.ours.bytes().starts_with(b"ERR This instance is not configured")
        },
    },
    Deviation {
        what: "what a user may not do is told with the user's name, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            let has_name = case.ours.bytes().starts_with(b"User u has no permissions");
            has_name && case.theirs.bytes().starts_with(b"This user has no permissions")
        },
    },
    Deviation {
        what: "the text about a script that is not known is that of Redis",
        from: &[Kind::Valkey91],
        holds: |case| {
            case.covers_replies(
                "NOSCRIPT No matching script. Please use EVAL.",
                "NOSCRIPT No matching script.",
            )
        },
    },
    Deviation {
        what: "nothing is said of the databases of a user who may use all, as in Redis",
        from: &[Kind::Valkey91],
        holds: |case| {
            let about = word(case.request, 1);
            case.is("ACL")
                && (about == "LIST" || about == "GETUSER")
                && without_databases(case.theirs.clone()) == *case.ours
        },
    },
    Deviation {
        what: "the text about MULTI within MULTI is that of Redis 7.2",
        from: &[Kind::Valkey91],
        holds: |case| {
            let theirs = format!(
                "ERR Command '{}' not allowed inside a transaction",
                name(case.request).to_ascii_lowercase()
            );
            case.covers_replies("ERR Command not allowed inside a transaction", &theirs)
        },
    },
    Deviation {
        what: "CLUSTER KEYSLOT answers outside cluster mode too, as in Valkey 9.1",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            case.is("CLUSTER")
                && word(case.request, 1) == "KEYSLOT"
                && case.theirs.bytes() == b"ERR This instance has cluster support disabled"
        },
    },
    Deviation {
        what: "the text about a place that is not in a sorted set is that of Redis",
        from: &[Kind::Valkey91],
        holds: |case| {
            let theirs = case.theirs.bytes();
            case.replies_with(&["ERR could not decode requested zset member"])
                && theirs.starts_with(b"ERR member ")
                && theirs.ends_with(b" does not exist")
        },
    },
    Deviation {
        what: "GEOSEARCH knows polygons, as in Valkey 9",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            let missing = b"ERR exactly one of BYRADIUS and BYBOX can be specified for ";
            has_polygon(case.request) || case.theirs.bytes().starts_with(missing)
        },
    },
    Deviation {
        what: "GETEX looks for its key before it reads its arguments, as in Redis 7.2",
        from: &[Kind::Valkey91],
        holds: |case| {
            let is_null = matches!(case.ours, Value::Null(_) | Value::Line(b'_', _));
            let is_first = is_null || case.ours.bytes().starts_with(b"WRONGTYPE");
            case.is("GETEX") && is_first && case.theirs.is_error()
        },
    },
    Deviation {
        what: "FUNCTION DUMP is of RDB version 10, which Redis 7.0 reads",
        from: &[Kind::Valkey91, Kind::Redis88],
        holds: |case| case.is("FUNCTION") && word(case.request, 1) == "DUMP",
    },
    Deviation {
        what: "small sets are listpacks and short lists too since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && (case.covers_replies("listpack", "hashtable")
                    || case.covers_replies("listpack", "quicklist"))
        },
    },
    Deviation {
        what: "SCAN with a type that does not exist is an error in Valkey 8",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| case.is("SCAN") && case.ours.bytes().starts_with(b"ERR unknown type name"),
    },
    Deviation {
        what: "READONLY and READWRITE are accepted outside cluster mode too, as in Valkey 8",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            (case.is("READONLY") || case.is("READWRITE"))
                && case.covers_replies("OK", "ERR This instance has cluster support disabled")
        },
    },
    Deviation {
        what: "BITCOUNT takes a start without an end, as in Valkey 8",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| case.is("BITCOUNT") && case.request.len() == 3,
    },
    Deviation {
        what: "BITCOUNT and BITPOS read their arguments, in order, before they look for the key, as in Valkey 8",
        from: &[Kind::Redis70],
        holds: |case| (case.is("BITCOUNT") || case.is("BITPOS")) && case.ours.is_error(),
    },
    Deviation {
        what: "SORT leaves a small sorted set a listpack",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            (case.used.contains("SORT") || case.used.contains("SORT_RO"))
                && case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && case.covers_replies("listpack", "skiplist")
        },
    },
    Deviation {
        what: "a sorted set that SORT has left a listpack has no negative zero",
        from: &[Kind::Valkey91, Kind::Redis88],
        holds: |case| {
            (case.used.contains("SORT") || case.used.contains("SORT_RO"))
                && unsigned_zeros(case.ours.clone()) == unsigned_zeros(case.theirs.clone())
        },
    },
    Deviation {
        what: "SETBIT that changes no bit leaves the string as it is",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            case.used.contains("SETBIT")
                && case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && (case.covers_replies("int", "raw") || case.covers_replies("embstr", "raw"))
        },
    },
    Deviation {
        what: "a small sorted set or hash is converted for what a command brings, even if it stays small, as in Valkey",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            let used = |names: &[&str]| names.iter().any(|name| case.used.contains(*name));
            let scores = used(&["ZADD", "GEOADD"]) && case.covers_replies("skiplist", "listpack");
            let fields = used(&["HSET", "HMSET"]) && case.covers_replies("hashtable", "listpack");
            case.is("OBJECT") && word(case.request, 1) == "ENCODING" && (scores || fields)
        },
    },
    Deviation {
        what: "XSETID does not go back behind what was deleted, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            let text =
                "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id";
            case.replies_with(&[text])
        },
    },
    Deviation {
        what: "LREM refuses a count whose negative is no integer, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            case.is("LREM")
                && word(case.request, 2) == "-9223372036854775808"
                && case.ours.bytes().starts_with(b"ERR value is out of range, value must between")
        },
    },
    Deviation {
        what: "a timeout that leads beyond the end of time is out of range, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| case.replies_with(&["ERR timeout is out of range"]),
    },
    Deviation {
        what: "the text about unbalanced streams names the command, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            case.ours.bytes().starts_with(b"ERR Unbalanced 'xread")
                && case.theirs.bytes().starts_with(b"ERR Unbalanced XREAD list of streams")
        },
    },
    Deviation {
        what: "LPOS refuses a rank whose negative is no integer, since Redis 7.2",
        from: &[Kind::Redis70],
        holds: |case| {
            case.is("LPOS")
                && case.request.iter().any(|arg| arg == b"-9223372036854775808")
                && case.ours.bytes().starts_with(b"ERR value is out of range, value must between")
        },
    },
    Deviation {
        what: "a cursor is a number without sign, spaces and leading zeros; other servers read more than SCAN ever gives",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            name(case.request).ends_with("SCAN") && case.ours.bytes() == b"ERR invalid cursor"
        },
    },
    Deviation {
        what: "a string of up to 44 bytes is embstr, as in Redis 7; in Valkey 9.1 and Redis 8 the key counts too",
        from: &[Kind::Valkey91, Kind::Redis88],
        holds: |case| {
            case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && (case.covers_replies("embstr", "raw") || case.covers_replies("raw", "embstr"))
        },
    },
    Deviation {
        what: "names in the texts of errors are shown whole, with U+FFFD for what is no UTF-8; elsewhere they end at a zero byte",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            let is_odd = |arg: &Vec<u8>| arg.contains(&0) || std::str::from_utf8(arg).is_err();
            case.ours.is_error()
                && case.theirs.is_error()
                && case.ours.bytes().get(..8) == case.theirs.bytes().get(..8)
                && case.request.iter().any(is_odd)
        },
    },
    Deviation {
        what: "CLIENT LIST and KILL tell of a bad id as Valkey does",
        from: &[Kind::Redis70, Kind::Redis88],
        holds: |case| {
            const TOO_LOW: &str = "ERR client-id should be greater than 0";
            case.is("CLIENT")
                && (case.covers_replies("ERR syntax error", "ERR Invalid client ID")
                    || case.covers_replies("ERR syntax error", TOO_LOW)
                    || case.covers_replies(NO_ID, "ERR Invalid client ID")
                    || case.covers_replies(NO_ID, TOO_LOW)
                    || word(case.request, 1) == "LIST" && case.replies_with(&[TOO_LOW]))
        },
    },
    Deviation {
        what: "the syntax error for an id that is no number goes on with the text of Redis 7.2",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| case.is("CLIENT") && case.covers_replies(NO_ID, "ERR syntax error"),
    },
    Deviation {
        what: "a number does not end at a zero byte",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            case.replies_with(&[
                "ERR min or max is not a float",
                "ERR value is not a valid float",
                "ERR weight value is not a float",
                "ERR One or more scores can't be converted into double",
            ]) && (case.is("SORT")
                || case.is("SORT_RO")
                || case.request.iter().any(|arg| arg.contains(&0)))
        },
    },
    Deviation {
        what: "PFDEBUG refuses corrupt registers, which other servers show as far as they go",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            case.is("PFDEBUG") && case.replies_with(&["INVALIDOBJ Corrupted HLL object detected"])
        },
    },
    Deviation {
        what: "a text that SORT compares does not end at a zero byte",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            let has_zero =
                |reply: &Value| reply.parts().iter().any(|element| element.bytes().contains(&0));
            name(case.request).starts_with("SORT")
                && (2..case.request.len()).any(|at| word(case.request, at) == "ALPHA")
                && case.ours.parts().len() == case.theirs.parts().len()
                && (has_zero(case.ours) || has_zero(case.theirs))
        },
    },
    Deviation {
        what: "SORT forgets what an earlier number was; elsewhere one that was too large or small spoils the next",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            (case.is("SORT") || case.is("SORT_RO"))
                && !case.ours.is_error()
                && case.theirs.bytes() == b"ERR One or more scores can't be converted into double"
        },
    },
    Deviation {
        what: "an integer is one in memory, whoever wrote it; in Valkey 9.1 not if it was a script",
        from: &[Kind::Valkey91],
        holds: |case| {
            case.used.iter().any(|name| name.starts_with("EVAL"))
                && case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && case.covers_replies("int", "embstr")
        },
    },
    Deviation {
        what: "LSET and LINSERT that change nothing leave a short list a listpack",
        from: &[Kind::Valkey91],
        holds: |case| {
            (case.used.contains("LSET") || case.used.contains("LINSERT"))
                && case.is("OBJECT")
                && word(case.request, 1) == "ENCODING"
                && case.covers_replies("listpack", "quicklist")
        },
    },
    Deviation {
        what: "OBJECT REFCOUNT is 1, since nothing is shared",
        from: &[Kind::Redis70, Kind::Valkey91],
        holds: |case| {
            case.is("OBJECT") && word(case.request, 1) == "REFCOUNT" && case.ours.bytes() == b"1"
        },
    },
    Deviation {
        what: "a small integer that Redis shares is idle since any key had it last; here each key is idle by itself",
        from: &[Kind::Redis70],
        holds: |case| {
            case.is("OBJECT")
                && word(case.request, 1) == "IDLETIME"
                && case.ours.integer().zip(case.theirs.integer()).is_some_and(|(a, b)| a < b)
        },
    },
];

/// When a command is not asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum When {
    /// At any time.
    Always,
    /// Between MULTI and EXEC.
    Queued,
    /// While keys are watched.
    Watching,
}

/// A command that the two are not asked, since what it leaves behind differs on purpose.
pub(crate) struct Unasked {
    /// The difference and its reason.
    pub(crate) what: &'static str,
    pub(crate) from: &'static [Kind],
    pub(crate) when: When,
    pub(crate) is: fn(&Request) -> bool,
}

/// The commands that are not sent.
const UNASKED: &[Unasked] = &[
    Unasked {
        what: "DELIFEQ and MSETEX came with Valkey 9",
        from: &[Kind::Redis70],
        when: When::Always,
        is: |request| matches!(name(request).as_str(), "DELIFEQ" | "MSETEX"),
    },
    Unasked {
        what: "GEOSEARCHSTORE knows polygons, as in Valkey 9",
        from: &[Kind::Redis70],
        when: When::Queued,
        is: |request| name(request) == "GEOSEARCHSTORE" && has_polygon(request),
    },
    Unasked {
        what: "before their fields these commands want the word FIELDS; Valkey 9.1 takes any word",
        from: &[Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let names = ["HTTL", "HPTTL", "HEXPIRETIME", "HPEXPIRETIME", "HPERSIST", "HGETDEL"];
            let name = name(request);
            names.contains(&name.as_str()) && word(request, 2) != "FIELDS"
                || matches!(name.as_str(), "HGETEX" | "HSETEX")
                    && (2..request.len()).all(|at| word(request, at) != "FIELDS")
        },
    },
    Unasked {
        what: "HSETEX refuses a number of fields below zero; twice the lowest wraps around in Valkey 9.1",
        from: &[Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let is_low = |arg: &Vec<u8>| arg.starts_with(b"-922337203685477580");
            name(request) == "HSETEX" && request.iter().any(is_low)
        },
    },
    Unasked {
        what: "a wide polygon has all its members; Valkey 9.1 misses some that are far from its middle",
        from: &[Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let is_far = |arg: &Vec<u8>| {
                let number = std::str::from_utf8(arg).ok().and_then(|arg| arg.parse::<f64>().ok());
                number.is_some_and(|degrees| !(-20.0..=60.0).contains(&degrees))
            };
            has_polygon(request) && request.iter().any(is_far)
        },
    },
    Unasked {
        what: "CLIENT REPLY in a transaction holds for what follows EXEC; Valkey 9.1 refuses it",
        from: &[Kind::Valkey91],
        when: When::Queued,
        is: |request| name(request) == "CLIENT" && word(request, 1) == "REPLY",
    },
    Unasked {
        what: "scores may be hexadecimal and have spaces before them, as in Redis; Valkey 9.1 refuses them",
        from: &[Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let is_odd = |arg: &Vec<u8>| {
                let number = arg.strip_prefix(b"(").unwrap_or(arg);
                number.starts_with(b"0x") || number.starts_with(b" ")
            };
            name(request).starts_with(['Z', 'G']) && request.iter().any(is_odd)
        },
    },
    Unasked {
        what: "LREM with a count whose negative is no integer: what follows it in a transaction differs, too",
        from: &[Kind::Redis70],
        when: When::Queued,
        is: |request| name(request) == "LREM" && word(request, 2) == "-9223372036854775808",
    },
    Unasked {
        what: "the text about a script that is not known is that of Redis",
        from: &[Kind::Valkey91],
        when: When::Queued,
        is: |request| name(request).starts_with("EVALSHA"),
    },
    Unasked {
        what: "what a script's numbers are as arguments, with as few digits as tell them, since Redis 7.2",
        from: &[Kind::Redis70],
        when: When::Always,
        is: |request| {
            let script = request.get(1).map_or(&b""[..], |script| script);
            name(request).starts_with("EVAL") && script.ends_with(b"tonumber(ARGV[1])))")
        },
    },
    Unasked {
        what: "a script's number beyond the integers is the nearest one; elsewhere, on some processors, the lowest",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let is_beyond = |arg: &Vec<u8>| {
                let number = std::str::from_utf8(arg).ok().and_then(|arg| arg.parse::<f64>().ok());
                number.is_some_and(|number| number.is_nan() || number.abs() >= 9.2e18)
            };
            name(request).starts_with("EVAL") && request.iter().skip(3).any(is_beyond)
        },
    },
    Unasked {
        what: "CLUSTER commands that change the cluster are refused in transactions: their effects must be on disk before the answer",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Queued,
        is: |request| name(request) == "CLUSTER",
    },
    Unasked {
        what: "MULTI and WATCH within MULTI are refused like other commands, as in Valkey 8",
        from: &[Kind::Redis70, Kind::Redis88],
        when: When::Queued,
        is: |request| matches!(name(request).as_str(), "MULTI" | "WATCH"),
    },
    Unasked {
        what: "XCLAIM, XAUTOCLAIM and XREADGROUP create the consumer even if there is nothing for it, since Redis 7.2: here it is created before",
        from: &[Kind::Redis70],
        when: When::Queued,
        is: claims,
    },
    Unasked {
        what: "BITFIELD saturates a very negative number downwards; elsewhere the test for it wraps around, and it becomes the highest",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let low = |arg: &Vec<u8>| arg.starts_with(b"-9223372036854775");
            name(request) == "BITFIELD"
                && (2..request.len()).any(|at| word(request, at) == "OVERFLOW")
                && request.iter().any(low)
        },
    },
    Unasked {
        what: "WATCH sees changes of a stream's groups too",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Watching,
        is: |request| {
            let names = ["XGROUP", "XREADGROUP", "XACK", "XCLAIM", "XAUTOCLAIM", "XSETID"];
            names.contains(&name(request).as_str())
        },
    },
    Unasked {
        what: "the index of LSET is not cut off to 32 bits",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let index = std::str::from_utf8(request.get(2).map_or(b"", |index| index)).ok();
            let index = index.and_then(|index| index.parse::<i64>().ok());
            name(request) == "LSET" && index.is_some_and(|index| i32::try_from(index).is_err())
        },
    },
    Unasked {
        what: "names of clients are checked beyond a zero byte too",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            matches!(name(request).as_str(), "CLIENT" | "HELLO")
                && request.iter().any(|arg| arg.contains(&0))
        },
    },
    Unasked {
        what: "LIMIT with a negative offset finds nothing; in a skip list Valkey 9.1 finds something",
        from: &[Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let limit = (4..request.len()).find(|&at| word(request, at) == "LIMIT");
            name(request).starts_with('Z')
                && limit.is_some_and(|at| word(request, at + 1).starts_with('-'))
        },
    },
    Unasked {
        what: "a time to live that leads beyond the end of time is kept; elsewhere it wraps around, and the key is gone",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            name(request).starts_with("RESTORE") && word(request, 2) == "9223372036854775807"
        },
    },
    Unasked {
        what: "XREAD knows + as the last entry since Redis 7.4, and XREADGROUP has a text of its own about it",
        from: &[Kind::Redis70],
        when: When::Always,
        is: |request| name(request).starts_with("XREAD") && request.iter().any(|arg| arg == b"+"),
    },
    Unasked {
        what: "the counters of a stream end at the largest number; elsewhere they wrap around",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            matches!(name(request).as_str(), "XSETID" | "XGROUP")
                && request[2..].iter().any(|arg| arg == b"9223372036854775807")
        },
    },
    Unasked {
        what: "a group has never read more than was added; elsewhere its lag becomes negative",
        from: &[Kind::Redis70, Kind::Valkey91],
        when: When::Always,
        is: |request| {
            let number_behind = |option: &str| {
                let at = (2..request.len()).find(|&at| word(request, at) == option)?;
                std::str::from_utf8(request.get(at + 1)?).ok()?.parse::<i64>().ok()
            };
            match name(request).as_str() {
                // The stream may be empty.
                "XGROUP" => number_behind("ENTRIESREAD").is_some_and(|read| read > 0),
                "XSETID" => number_behind("ENTRIESADDED").is_some_and(|added| added < 100),
                _ => false,
            }
        },
    },
    Unasked {
        what: "ZRANK and ZREVRANK know WITHSCORE since Redis 7.2",
        from: &[Kind::Redis70],
        when: When::Always,
        is: |request| matches!(name(request).as_str(), "ZRANK" | "ZREVRANK") && request.len() == 4,
    },
];

pub(crate) fn has_polygon(request: &Request) -> bool {
    name(request).starts_with("GEOSEARCH")
        && (2..request.len()).any(|at| word(request, at) == "BYPOLYGON")
}

/// Whether it names a consumer that it creates.
fn claims(request: &Request) -> bool {
    !consumers(request).is_empty()
}

/// Streams, groups and consumers that a command creates on its way.
pub(crate) fn consumers(request: &Request) -> Vec<[&[u8]; 3]> {
    match name(request).as_str() {
        "XCLAIM" | "XAUTOCLAIM" if request.len() > 3 => {
            vec![[&request[1], &request[2], &request[3]]]
        }
        "XREADGROUP" if request.len() > 3 => {
            let streams = (4..request.len()).find(|&at| word(request, at) == "STREAMS");
            let named = streams.map_or(&[][..], |at| &request[at + 1..]);
            let keys = named[..named.len() / 2].iter();
            keys.map(|key| [&key[..], &request[2], &request[3]]).collect()
        }
        _ => Vec::new(),
    }
}

/// Why the two are not asked this, if they are not.
pub(crate) fn unasked(kind: Kind, now: When, request: &Request) -> Option<&'static str> {
    let holds = |entry: &&Unasked| {
        let is_now = entry.when == When::Always || entry.when == now;
        kind.is_among(entry.from) && is_now && (entry.is)(request)
    };
    UNASKED.iter().chain(redis8::UNASKED).find(holds).map(|entry| entry.what)
}

/// The entry of the list that allows this, if any.
pub(crate) fn on_purpose(kind: Kind, case: &Case<'_>) -> Option<&'static str> {
    let holds = |purpose: &&Deviation| kind.is_among(purpose.from) && (purpose.holds)(case);
    ON_PURPOSE.iter().chain(redis8::ON_PURPOSE).find(holds).map(|purpose| purpose.what)
}
