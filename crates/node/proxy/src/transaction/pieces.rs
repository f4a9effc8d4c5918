//! Calls that are the sum of pieces for one node each, and how the replies of those become one.

use super::attempt::{Attempt, Piece};
use super::guide::StreamArgs;
use super::stream_budget::budget_of;
use crate::reply;
use crate::task::{Failure, is_script, name};
use std::collections::BTreeMap;
use tessera_peer::wire::{Call, Name};
use tessera_slot::NodeId;

/// How the replies of a call's pieces become one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Merge {
    /// The first reply; the others say the same.
    First,
    /// This reply, whatever the pieces say.
    Known(Vec<u8>),
    Sum,
    /// One array of all elements.
    Concat,
    /// The first reply that is not null.
    Any,
    /// For each key of MGET: the number of its piece.
    Gather(Vec<usize>),
    /// One reply of XREAD, of those for one stream each.
    Streams,
}

impl Merge {
    /// How the replies of all shards to a call become one, if they can.
    pub(crate) fn of_shards(call: &Call) -> Option<Merge> {
        match name(call) {
            "flushall" | "flushdb" => Some(Merge::First),
            "dbsize" => Some(Merge::Sum),
            "keys" => Some(Merge::Concat),
            "randomkey" => Some(Merge::Any),
            _ => None,
        }
    }

    /// The reply; `None`: it needs those of the pieces, which are lost.
    pub(crate) fn reply(&self, replies: Option<Vec<&[u8]>>) -> Option<Vec<u8>> {
        let error = replies.iter().flatten().find(|reply| reply::is_error(reply));
        if let Some(error) = error {
            return Some(error.to_vec());
        }
        if let Merge::Known(reply) = self {
            return Some(reply.clone());
        }
        let replies = replies?;
        let found = || replies.iter().copied().filter(|reply| !reply::is_null(reply));
        Some(match self {
            Merge::First | Merge::Known(_) => replies.first()?.to_vec(),
            Merge::Sum => reply::integer(replies.iter().filter_map(|it| reply::number(it)).sum()),
            Merge::Concat => reply::array(replies.iter().flat_map(|it| reply::elements(it))),
            Merge::Any => found().next().or(replies.first().copied())?.to_vec(),
            Merge::Gather(order) => {
                let mut pieces: Vec<_> = replies.iter().map(|it| reply::elements(it)).collect();
                reply::array(order.iter().map(|&at| pieces[at].next()).collect::<Option<Vec<_>>>()?)
            }
            Merge::Streams => {
                let Some(first) = found().next() else { return Some(replies.first()?.to_vec()) };
                // An array, or in RESP3 a map.
                let mut all =
                    format!("{}{}\r\n", char::from(first[0]), found().count()).into_bytes();
                found().for_each(|reply| all.extend_from_slice(reply::body(reply)));
                all
            }
        })
    }
}

/// Whether a call of several nodes is the sum of its pieces for each.
fn splits(call: &Call) -> bool {
    match name(call) {
        "del" | "unlink" | "exists" | "touch" | "mget" | "json.mget" => true,
        "mset" => call.args().len() % 2 == 1,
        "ts.madd" => call.args().len() % 3 == 1,
        "xread" => StreamArgs::of(call).is_some() && budget_of(call).is_none(),
        _ => false,
    }
}

/// The pieces of a call that [`splits`].
fn split(call: &Call, places: &BTreeMap<Name, NodeId>) -> (Merge, Vec<(NodeId, Call)>) {
    let (args, node_of) = (call.args(), |key| places[&Name::new(call.db, key)]);
    if let Some(streams) = StreamArgs::of(call) {
        let piece = |at| (node_of(streams.key(call, at)), streams.piece(call, at));
        return (Merge::Streams, (0..streams.count).map(piece).collect());
    }
    let step = match name(call) {
        "mset" => 2,
        "ts.madd" => 3,
        _ => 1,
    };
    let (mut pieces, mut numbers, mut order) = (Vec::new(), BTreeMap::new(), Vec::new());
    // The last argument of JSON.MGET is a path, which each piece needs.
    let end = args.len() - usize::from(name(call) == "json.mget");
    for at in (1..end).step_by(step) {
        let node = node_of(args.at(at));
        let number = *numbers.entry(node).or_insert_with(|| {
            pieces.push((node, vec![args.at(0)]));
            pieces.len() - 1
        });
        pieces[number].1.extend(args.range(at, at + step));
        order.push(number);
    }
    pieces.iter_mut().for_each(|(_, words)| words.extend(args.from(end)));
    let merge = match name(call) {
        "mget" | "json.mget" | "ts.madd" => Merge::Gather(order),
        "mset" => Merge::Known(b"+OK\r\n".to_vec()),
        _ => Merge::Sum,
    };
    let call_of = |(node, words)| (node, Call::new(call.db, call.origin, words));
    (merge, pieces.into_iter().map(call_of).collect())
}

impl Attempt<'_, '_> {
    /// Whether a call is the sum of pieces that each need one node.
    pub(super) fn has_pieces(&self, call: &Call) -> bool {
        if call.uses_all_keys() {
            return Merge::of_shards(call).is_some();
        }
        !is_script(call) && (splits(call) || !self.are_apart(&call.keys()))
    }

    fn are_apart(&self, keys: &[Name]) -> bool {
        keys.iter().skip(1).any(|key| self.places[key] != self.places[&keys[0]])
    }

    /// Assigns the pieces of such a call. One without keys runs at the node `keyless`.
    pub(super) fn assign_pieces(&mut self, call: &Call, keyless: NodeId) -> Planned {
        let keys = call.keys();
        let (merge, pieces) = if let Some(merge) = Merge::of_shards(call) {
            (merge, self.participants.keys().map(|&node| (node, call.clone())).collect())
        } else if self.are_apart(&keys) {
            split(call, &self.places)
        } else {
            (
                Merge::First,
                vec![(keys.first().map_or(keyless, |key| self.places[key]), call.clone())],
            )
        };
        let pieces = pieces.into_iter().map(|(node, call)| self.assign(node, call)).collect();
        Planned { merge, pieces }
    }

    /// The reply to a call whose pieces have run.
    pub(super) fn reply_to(&self, planned: &Planned) -> Result<Vec<u8>, Failure> {
        planned.merge.reply(self.replies_of(&planned.pieces)).ok_or(Failure::RepliesLost)
    }
}

/// How the reply to a call is made, and of which replies.
pub(super) struct Planned {
    pub(super) merge: Merge,
    pub(super) pieces: Vec<Piece>,
}

impl Planned {
    pub(super) fn known(reply: Vec<u8>) -> Planned {
        Planned { merge: Merge::Known(reply), pieces: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_merged() {
        let gather = Merge::Gather(vec![1, 0, 1]);
        for (merge, replies, merged) in [
            (Merge::Sum, [":2|", ":3|"], ":5|"),
            (Merge::Sum, [":2|", "-ERR no|"], "-ERR no|"),
            (Merge::Concat, ["*1|:1|", "*2|:2|:3|"], "*3|:1|:2|:3|"),
            (Merge::Any, ["$-1|", "$1|k|"], "$1|k|"),
            (gather, ["*1|$-1|", "*2|:1|:2|"], "*3|:1|$-1|:2|"),
            (Merge::Streams, ["%1|+a|*0|", "%1|+b|*0|"], "%2|+a|*0|+b|*0|"),
            (Merge::Streams, ["*-1|", "*1|*2|+b|*0|"], "*1|*2|+b|*0|"),
            (Merge::Streams, ["_|", "_|"], "_|"),
        ] {
            let replies = replies.map(|reply| reply.replace('|', "\r\n"));
            let found = merge.reply(Some(replies.iter().map(String::as_bytes).collect()));
            assert_eq!(found, Some(merged.replace('|', "\r\n").into_bytes()), "{merge:?}");
        }
        assert_eq!(Merge::Sum.reply(None), None);
        assert_eq!(Merge::Known(b":1".to_vec()).reply(None), Some(b":1".to_vec()));
    }
}
