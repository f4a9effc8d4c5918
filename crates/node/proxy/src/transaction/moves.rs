//! Moves between lists or sorted sets of two nodes. The coordinator reads what would move, and then
//! has one owner remove it and the other add it.

use super::guide::{NONE, derived};
use crate::reply;
use crate::task::name;
use tessera_engine::deadline_in_seconds;
use tessera_peer::wire::Call;
use tessera_slot::Millis;
use tessera_table::Fail;
use tessera_types::{ListMove, SortedSetEnd, SortedSetMove};

/// The arguments of a move.
pub(crate) enum Move<'c> {
    List(ListMove),
    SortedSet(SortedSetMove<'c>),
}

/// The writes of a move, and its reply.
type Moved = (Vec<Vec<Vec<u8>>>, Vec<u8>);

/// The timeout of a blocking move.
pub(crate) fn timeout_of(call: &Call) -> Option<&[u8]> {
    match name(call) {
        "brpoplpush" => call.args().get(3),
        "bzmove" => call.args().get(4),
        "blmove" | "blmovem" => call.args().get(5),
        _ => None,
    }
}

impl<'c> Move<'c> {
    /// Reads a call of [`Guide::Move`](super::guide::Guide::Move) as its handler does.
    pub(crate) fn parse(call: &'c Call) -> Result<Move<'c>, Fail> {
        let what = match name(call) {
            name if name.contains("zmove") => {
                Move::SortedSet(SortedSetMove::parse(name, call.args())?)
            }
            name => Move::List(ListMove::parse(name, call.args())?),
        };
        timeout_of(call).map(|timeout| deadline_in_seconds(timeout, Millis(0))).transpose()?;
        Ok(what)
    }

    /// The reads: the elements, the type of the destination, and whatever else decides the move.
    pub(super) fn looks(&self, call: &Call) -> Vec<Call> {
        let (args, look) = (call.args(), |words: &[&[u8]]| derived(call, words));
        let (source, destination) = (args.at(1), args.at(2));
        let scores = |key, names: &[&[u8]]| look(&[&[&b"ZMSCORE"[..], key], names].concat());
        let selection = match self {
            Move::List(what) => {
                let [start, stop] = what.range().map(|index| index.to_string());
                look(&[b"LRANGE", source, start.as_bytes(), stop.as_bytes()])
            }
            Move::SortedSet(SortedSetMove::End(end, count)) => {
                let name: &[u8] = if *end == SortedSetEnd::Min { b"ZRANGE" } else { b"ZREVRANGE" };
                look(&[name, source, b"0", (count - 1).to_string().as_bytes(), b"WITHSCORES"])
            }
            Move::SortedSet(SortedSetMove::Scores(_, count)) => {
                let (min, max, count) = (args.at(4), args.at(5), count.to_string());
                let count = count.as_bytes();
                look(&[b"ZRANGEBYSCORE", source, min, max, b"WITHSCORES", b"LIMIT", b"0", count])
            }
            Move::SortedSet(SortedSetMove::Members { names, .. }) => scores(source, names),
        };
        let mut looks = vec![selection, look(&[b"TYPE", destination])];
        if let Move::SortedSet(what) = self {
            looks.push(look(&[b"TYPE", source]));
            if let SortedSetMove::Members { names, in_destination: Some(_) } = what {
                looks.push(scores(destination, names));
            }
        }
        looks
    }

    /// The writes and the reply that follow from the replies to the looks.
    pub(super) fn acts(&self, call: &Call, seen: &[&[u8]], is_resp3: bool) -> Result<Moved, Fail> {
        if reply::is_error(seen[0]) {
            return Err(Fail::WrongType);
        }
        let keys = [call.args().at(1), call.args().at(2)];
        match self {
            Move::List(what) => move_elements(what, keys, seen, is_resp3),
            Move::SortedSet(what) => move_members(what, keys, seen, is_resp3),
        }
    }
}

fn move_elements(
    what: &ListMove,
    keys: [&[u8]; 2],
    seen: &[&[u8]],
    is_resp3: bool,
) -> Result<Moved, Fail> {
    let mut elements: Vec<&[u8]> = reply::elements(seen[0]).filter_map(reply::string).collect();
    if elements.len() < what.least {
        return Ok((Vec::new(), reply::make(is_resp3, |reply| what.reply_nothing(reply))));
    }
    if ![NONE, b"+list\r\n"].contains(&seen[1]) {
        return Err(Fail::WrongType);
    }
    if what.reverses {
        elements.reverse();
    }
    let reply = reply::make(is_resp3, |reply| {
        if what.is_batch {
            reply.array(elements.len());
        }
        elements.iter().for_each(|element| reply.bulk(element));
    });
    Ok((what.writes(keys, &elements).into(), reply))
}

fn move_members(
    what: &SortedSetMove<'_>,
    keys: [&[u8]; 2],
    seen: &[&[u8]],
    is_resp3: bool,
) -> Result<Moved, Fail> {
    if seen[2] != NONE && ![NONE, b"+zset\r\n"].contains(&seen[1]) {
        return Err(Fail::WrongType);
    }
    let members = scored_members(what, seen, is_resp3);
    if members.is_empty() {
        return Ok((Vec::new(), reply::make(is_resp3, |reply| reply.null_array())));
    }
    let reply = reply::make(is_resp3, |reply| {
        reply.array(members.len());
        for (member, score) in &members {
            reply.array(2);
            reply.bulk(member);
            reply.buf.extend_from_slice(score);
        }
    });
    // A score is a string, or in RESP3 a line.
    let text = |score: &[u8]| reply::string(score).unwrap_or(score[1..].trim_ascii_end()).to_vec();
    let members = members.iter().map(|&(member, score)| (member, text(score)));
    Ok((what.writes(keys, members).into(), reply))
}

/// The members that move, each with its score as a reply.
fn scored_members<'r>(
    what: &SortedSetMove<'r>,
    seen: &[&'r [u8]],
    is_resp3: bool,
) -> Vec<(&'r [u8], &'r [u8])> {
    let found = reply::elements(seen[0]);
    if let SortedSetMove::Members { names, in_destination } = what {
        let mut others = seen.get(3).into_iter().flat_map(|scores| reply::elements(scores));
        let moves = |(_, score): &(&[u8], &[u8])| {
            let is_in_destination = others.next().map(|other| !reply::is_null(other));
            is_in_destination == *in_destination && !reply::is_null(score)
        };
        return names.iter().copied().zip(found).filter(moves).collect();
    }
    let flat: Vec<&[u8]> =
        if is_resp3 { found.flat_map(reply::elements).collect() } else { found.collect() };
    let pairs = flat.as_chunks().0.iter();
    pairs.filter_map(|&[member, score]| Some((reply::string(member)?, score))).collect()
}
