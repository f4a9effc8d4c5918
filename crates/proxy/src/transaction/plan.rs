//! Which participant runs what, and how their replies become the client's.

use super::attempt::Attempt;
use super::guide::StreamArgs;
use crate::reply;
use crate::task::{Failure, is_script, name};
use std::collections::{BTreeMap, BTreeSet};
use tessera_engine::wire::{Call, Name};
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
        "xread" => StreamArgs::of(call).is_some(),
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
    let step = if name(call) == "mset" { 2 } else { 1 };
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
        "mget" | "json.mget" => Merge::Gather(order),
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

    /// The pieces of such a call. One without keys runs at the node `keyless`.
    pub(super) fn pieces(&self, call: &Call, keyless: NodeId) -> (Merge, Vec<(NodeId, Call)>) {
        if let Some(merge) = Merge::of_shards(call) {
            return (merge, self.participants.keys().map(|&node| (node, call.clone())).collect());
        }
        let keys = call.keys();
        if self.are_apart(&keys) {
            return split(call, &self.places);
        }
        let node = keys.first().map_or(keyless, |key| self.places[key]);
        (Merge::First, vec![(node, call.clone())])
    }

    /// For each call, whether it runs on copies: it must, or it shares a key with one that does.
    pub(super) fn copied_calls(&self) -> Vec<bool> {
        let calls = &self.transaction.calls;
        let keys: Vec<Vec<Name>> = calls.iter().map(Call::keys).collect();
        let mut copied: Vec<bool> = calls.iter().map(|call| !self.has_pieces(call)).collect();
        if !copied.contains(&true) {
            return copied;
        }
        if self.transaction.copies_all || calls.iter().any(Call::uses_all_keys) {
            return vec![true; calls.len()];
        }
        let mut users = BTreeMap::<&Name, Vec<usize>>::new();
        for (at, key) in
            keys.iter().enumerate().flat_map(|(at, all)| all.iter().map(move |it| (at, it)))
        {
            users.entry(key).or_default().push(at);
        }
        let of_copied = keys.iter().zip(&copied).filter(|(_, is_copied)| **is_copied);
        let mut open: Vec<&Name> = of_copied.flat_map(|(keys, _)| keys).collect();
        open.extend(&self.transaction.reached);
        while let Some(key) = open.pop() {
            for at in users.remove(key).unwrap_or_default() {
                if !std::mem::replace(&mut copied[at], true) {
                    open.extend(&keys[at]);
                }
            }
        }
        copied
    }

    /// The keys of which a run of the `copied` calls needs copies.
    pub(super) fn copied_keys(&self, copied: &[bool]) -> BTreeSet<Name> {
        let calls = self.transaction.calls.iter().zip(copied).filter(|(_, is_copied)| **is_copied);
        calls
            .flat_map(|(call, _)| call.keys())
            .chain(self.transaction.reached.iter().cloned())
            .collect()
    }
}

/// A participant, and the position of a call among its calls.
type Piece = (NodeId, usize);

/// For each call: how its reply is made, and of which pieces; `None`: it runs on copies.
pub(super) struct Plan(Vec<Option<(Merge, Vec<Piece>)>>);

impl Plan {
    /// Gives the participants the pieces of the calls that are not `copied`.
    pub(super) fn new(attempt: &mut Attempt<'_, '_>, copied: &[bool]) -> Plan {
        let mut steps = Vec::new();
        let last = attempt.last_anchored();
        for at in 0..attempt.transaction.calls.len() {
            if copied.get(at) == Some(&true) {
                steps.push(None);
                continue;
            }
            let (merge, pieces) = attempt.pieces(&attempt.transaction.calls[at], last);
            let pieces = pieces.into_iter().map(|(node, call)| attempt.assign(node, call));
            steps.push(Some((merge, pieces.collect())));
        }
        Plan(steps)
    }

    /// The reply to each call. `of_copies` has those of the calls that have run on copies.
    pub(super) fn replies(
        &self,
        attempt: &Attempt<'_, '_>,
        of_copies: Vec<Vec<u8>>,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let mut of_copies = of_copies.into_iter();
        let replies = self.0.iter().map(|step| match step {
            Some((merge, pieces)) => merge.reply(attempt.replies_of(pieces)),
            None => of_copies.next(),
        });
        replies.collect::<Option<_>>().ok_or(Failure::RepliesLost)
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
