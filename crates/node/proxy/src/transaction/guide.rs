//! Commands that need only a look at their keys, and no copies: queues can be long.
//!
//! The coordinator looks under its intents, and then knows what each key's owner has to do.

use super::Merge;
use super::moves::Move;
use crate::reply;
use crate::task::name;
use std::ops::Range;
use tessera_peer::wire::{Call, Origin};
use tessera_table::Fail;
use tessera_types::READ_OPTIONS_WITH_VALUE;

/// The kinds of such commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Guide {
    /// Takes from the first of its keys that exists.
    Pop,
    /// Moves elements from a list or a sorted set to another.
    Move,
    /// SMOVE.
    SetMove,
    /// XREADGROUP, which reads nothing unless all streams have the group.
    ReadGroup,
}

/// The reply of TYPE for a missing key.
pub(super) const NONE: &[u8] = b"+none\r\n";

impl Guide {
    pub(crate) fn of(call: &Call) -> Option<Guide> {
        match name(call) {
            // Without the end to take from, a call for one of the keys would lack arguments.
            "lmpop" | "zmpop" => (call.args().len() > call.keys().len() + 2).then_some(Guide::Pop),
            "blmpop" | "bzmpop" => {
                (call.args().len() > call.keys().len() + 3).then_some(Guide::Pop)
            }
            "blpop" | "brpop" | "bzpopmin" | "bzpopmax" => Some(Guide::Pop),
            "lmove" | "blmove" | "lmovem" | "blmovem" | "rpoplpush" | "brpoplpush" | "zmove"
            | "bzmove" | "zmovemember" => Some(Guide::Move),
            "smove" => Some(Guide::SetMove),
            "xreadgroup" => {
                StreamArgs::of(call).filter(|it| it.group.is_some()).map(|_| Guide::ReadGroup)
            }
            _ => None,
        }
    }

    /// Reads of one key each.
    pub(super) fn looks(self, call: &Call) -> Vec<Call> {
        let (args, look) = (call.args(), |words: &[&[u8]]| derived(call, words));
        match self {
            Guide::Pop => call.keys().iter().map(|name| look(&[b"TYPE", &name.key])).collect(),
            Guide::Move => Move::parse(call).map_or(Vec::new(), |what| what.looks(call)),
            Guide::SetMove => vec![
                look(&[b"SISMEMBER", args.at(1), args.at(3)]),
                look(&[b"TYPE", args.at(1)]),
                look(&[b"TYPE", args.at(2)]),
            ],
            Guide::ReadGroup => {
                let streams = StreamArgs::of(call).expect("the guide was chosen by them");
                let group = args.at(streams.group.expect("the guide was chosen by it"));
                let has_group =
                    |at| look(&[b"XPENDING", streams.key(call, at), group, b"-", b"+", b"0"]);
                (0..streams.count).map(has_group).collect()
            }
        }
    }

    /// The calls of one key each that follow from the replies to the looks, and the command's
    /// reply.
    pub(super) fn acts(self, call: &Call, seen: &[&[u8]], is_resp3: bool) -> (Vec<Call>, Merge) {
        let (args, act) = (call.args(), |words: &[&[u8]]| derived(call, words));
        let only = |reply: Vec<u8>| (Vec::new(), Merge::Known(reply));
        let wrong_type = || only(reply::error(&Fail::WrongType.to_string()));
        match self {
            Guide::Pop => {
                let at = seen.iter().position(|kind| *kind != NONE).unwrap_or(0);
                (vec![pop_of(call, at..at + 1)], Merge::First)
            }
            Guide::Move => match Move::parse(call).and_then(|it| it.acts(call, seen, is_resp3)) {
                Ok((writes, reply)) => {
                    let act = |words: &Vec<Vec<u8>>| {
                        Call::new(call.db, Origin::Coordinator, words.iter().map(Vec::as_slice))
                    };
                    (writes.iter().map(act).collect(), Merge::Known(reply))
                }
                Err(fail) => only(reply::error(&fail.to_string())),
            },
            Guide::SetMove if seen[1] == NONE => only(reply::integer(0)),
            Guide::SetMove if seen[1..].iter().any(|it| ![NONE, b"+set\r\n"].contains(it)) => {
                wrong_type()
            }
            Guide::SetMove if reply::number(seen[0]) != Some(1) => only(reply::integer(0)),
            Guide::SetMove => {
                let acts = [(b"SREM", 1), (b"SADD", 2)]
                    .map(|(verb, at)| act(&[verb, args.at(at), args.at(3)]));
                (acts.into(), Merge::Known(reply::integer(1)))
            }
            Guide::ReadGroup => {
                let streams = StreamArgs::of(call).expect("the guide was chosen by them");
                let is_id = |id: &[u8]| id == b">" || stream_id(id).is_some();
                let fails = |&at: &usize| reply::is_error(seen[at]) || !is_id(streams.id(call, at));
                // A stream that fails gives the error by itself.
                let read = (0..streams.count).find(fails).map_or(0..streams.count, |at| at..at + 1);
                (read.map(|at| streams.piece(call, at)).collect(), Merge::Streams)
            }
        }
    }
}

pub(super) fn derived(call: &Call, words: &[&[u8]]) -> Call {
    Call::new(call.db, Origin::Coordinator, words.iter().copied())
}

/// A call of [`Guide::Pop`] with only these of its keys.
pub(crate) fn pop_of(call: &Call, keys: Range<usize>) -> Call {
    let (args, all, count) = (call.args(), call.keys().len(), keys.len().to_string());
    let (first, head): (usize, &[&[u8]]) = match name(call) {
        "lmpop" | "zmpop" => (2, &[args.at(0), count.as_bytes()]),
        "blmpop" | "bzmpop" => (3, &[args.at(0), args.at(1), count.as_bytes()]),
        _ => (1, &[args.at(0)]),
    };
    let keys = args.range(first + keys.start, first + keys.end);
    Call::new(call.db, call.origin, head.iter().copied().chain(keys).chain(args.from(first + all)))
}

/// An id of a stream's entry in numbers.
pub(crate) fn stream_id(text: &[u8]) -> Option<(u64, u64)> {
    let text = str::from_utf8(text).ok().filter(|text| !text.contains('+'))?;
    let (ms, seq) = text.split_once('-').unwrap_or((text, "0"));
    Some((ms.parse().ok()?, seq.parse().ok()?))
}

/// The positions of the arguments of XREAD and XREADGROUP.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct StreamArgs {
    /// The first key, and the number of streams.
    pub(crate) first: usize,
    pub(crate) count: usize,
    /// The group's name, and the time of BLOCK.
    pub(crate) group: Option<usize>,
    pub(crate) block: Option<usize>,
    pub(crate) claims: bool,
}

impl StreamArgs {
    /// `None`: it is another command, or its arguments are wrong.
    pub(crate) fn of(call: &Call) -> Option<StreamArgs> {
        let (args, mut found, mut at) = (call.args(), StreamArgs::default(), 1);
        if !name(call).starts_with("xread") {
            return None;
        }
        while !args.is(at, "streams") {
            args.get(at)?;
            found.group = args.is(at, "group").then_some(at + 1).or(found.group);
            found.block = args.is(at, "block").then_some(at + 1).or(found.block);
            found.claims |= args.is(at, "claim");
            at += match () {
                () if args.is(at, "group") => 3,
                () if READ_OPTIONS_WITH_VALUE.iter().any(|word| args.is(at, word)) => 2,
                () => 1,
            };
        }
        let rest = args.len() - at - 1;
        let found = StreamArgs { first: at + 1, count: rest / 2, ..found };
        // With wrong options the command table may find other keys, or none in a piece.
        let is_sound = rest > 0
            && rest % 2 == 0
            && call.keys().len() == found.count
            && found.piece(call, 0).keys().len() == 1;
        is_sound.then_some(found)
    }

    pub(crate) fn key(self, call: &Call, at: usize) -> &[u8] {
        call.args().at(self.first + at)
    }

    pub(crate) fn id(self, call: &Call, at: usize) -> &[u8] {
        call.args().at(self.first + self.count + at)
    }

    /// The call for one of the streams.
    pub(crate) fn piece(self, call: &Call, at: usize) -> Call {
        let stream = [self.key(call, at), self.id(call, at)];
        Call::new(call.db, call.origin, call.args().range(0, self.first).chain(stream))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(line: &str) -> Call {
        tessera_commands::install();
        Call::new(0, Origin::Client, line.split(' ').map(str::as_bytes))
    }

    #[test]
    fn a_pop_keeps_all_but_its_other_keys() {
        for (whole, part) in [
            ("BRPOP a b c 5", "BRPOP b c 5"),
            ("LMPOP 3 a b c LEFT COUNT 2", "LMPOP 2 b c LEFT COUNT 2"),
            ("BZMPOP 0 3 a b c MIN", "BZMPOP 0 2 b c MIN"),
        ] {
            assert_eq!(pop_of(&call(whole), 1..3), call(part));
        }
    }

    #[test]
    fn a_group_may_be_called_streams() {
        let whole = call("XREADGROUP GROUP streams c BLOCK 7 STREAMS a b > 0");
        let streams = StreamArgs::of(&whole).expect("two streams");
        assert_eq!((streams.count, streams.group, streams.block), (2, Some(2), Some(5)));
        assert_eq!(
            streams.piece(&whole, 1),
            call("XREADGROUP GROUP streams c BLOCK 7 STREAMS b 0")
        );
        assert!(StreamArgs::of(&call("XREAD STREAMS a b 0")).is_none());
    }
}
