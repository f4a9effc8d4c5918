//! The differences from Redis 8.8 that are on purpose, beside those in `differences.rs`.

use crate::agree::{name, word};
use crate::differences::{Deviation, Kind, Unasked, When, has_polygon};
use crate::draw::Request;

const FROM: &[Kind] = &[Kind::Redis88];

/// The commands about fields that expire, and MSETEX: both families have them.
fn came_with_valkey_9(request: &Request) -> bool {
    let name = name(request);
    let parts = ["EXPIRE", "TTL", "PERSIST", "GETEX", "SETEX", "GETDEL"];
    name == "MSETEX" || name.starts_with('H') && parts.iter().any(|part| name.contains(part))
}

fn has(request: &Request, option: &str) -> bool {
    (2..request.len()).any(|at| word(request, at) == option)
}

pub(crate) const ON_PURPOSE: &[Deviation] = &[
    Deviation {
        what: "commands that both families have refuse bad arguments with the texts of Valkey 9",
        from: FROM,
        holds: |case| {
            came_with_valkey_9(case.request) && case.ours.is_error() && case.theirs.is_error()
        },
    },
    Deviation {
        what: "a field may expire behind the year 4199, as in Valkey 9",
        from: FROM,
        holds: |case| {
            came_with_valkey_9(case.request)
                && case.theirs.bytes().starts_with(b"ERR invalid expire time in")
                && case.request.iter().any(|arg| arg.len() > 10)
        },
    },
    Deviation {
        what: "a hash with fields that expire is a hashtable, as in Valkey 9, and never a listpackex",
        from: FROM,
        holds: |case| {
            let is_expiring = |name: &String| came_with_valkey_9(&vec![name.clone().into_bytes()]);
            let is_other =
                case.ours.bytes() == b"hashtable" || case.theirs.bytes() == b"listpackex";
            case.is("OBJECT") && is_other && case.used.iter().any(is_expiring)
        },
    },
    Deviation {
        what: "the text about unbalanced streams is that of Redis 7.2",
        from: FROM,
        holds: |case| {
            [case.ours, case.theirs]
                .iter()
                .all(|it| it.bytes().starts_with(b"ERR Unbalanced 'xread'"))
        },
    },
];

pub(crate) const UNASKED: &[Unasked] = &[
    Unasked {
        what: "a wrong password in a transaction has its error; Redis 8.8 leaves that reply out",
        from: FROM,
        when: When::Queued,
        is: |request| matches!(name(request).as_str(), "AUTH" | "HELLO"),
    },
    Unasked {
        what: "INCREX reads no hexadecimal numbers, as INCRBYFLOAT",
        from: FROM,
        when: When::Always,
        is: |request| name(request) == "INCREX" && request.iter().any(|arg| arg.starts_with(b"0x")),
    },
    Unasked {
        what: "DELIFEQ and BYPOLYGON are Valkey's",
        from: FROM,
        when: When::Always,
        is: |request| name(request) == "DELIFEQ" || has_polygon(request),
    },
    Unasked {
        what: "a SET with GET and a digest of the wrong length has one reply; Redis 8.8 sends two",
        from: FROM,
        when: When::Always,
        is: |request| {
            let is_bad =
                |at: usize| word(request, at - 1).starts_with("IFD") && request[at].len() != 16;
            name(request) == "SET" && has(request, "GET") && (4..request.len()).any(is_bad)
        },
    },
];
