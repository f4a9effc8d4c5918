//! The keys of a run, the commands on them, and the meaning of the replies.

use tessera_client::Reply;
use tessera_client::cluster::RoutingTable;
use tessera_slot::{SLOT_COUNT, Slot};

use crate::random::Random;
use crate::verify::{Event, Outcome, Shape, Source, TAIL, Value, refusal};

const SHAPES: [(Shape, &str); 4] = [
    (Shape::Register, "register"),
    (Shape::List, "list"),
    (Shape::Pair, "pair"),
    (Shape::Queue, "queue"),
];

const APPEND_TO_BOTH: &str =
    "return {redis.call('RPUSH', KEYS[1], ARGV[1]), redis.call('RPUSH', KEYS[2], ARGV[1])}";

/// A key, with a second one of the same slot that pairs and queues use.
pub(super) struct Target {
    pub(super) names: [String; 2],
    pub(super) shape: Shape,
    pub(super) slot: Slot,
}

/// Spreads keys evenly over the slots. A shard that gets none that way gets one of each shape.
pub(super) fn targets(prefix: &str, count: usize, routes: &RoutingTable) -> Vec<Target> {
    let evenly = (0..count).map(|number| Slot::from_low_bits((number * SLOT_COUNT / count) as u16));
    let mut slots: Vec<Slot> = evenly.collect();
    for shard in &routes.shards {
        if !slots.iter().any(|slot| shard.serves(*slot)) {
            slots.extend([Slot::from_low_bits(shard.ranges[0].0); SHAPES.len()]);
        }
    }
    let target = |(number, slot): (usize, Slot)| {
        let (shape, word) = SHAPES[number % SHAPES.len()];
        let name = format!("{prefix}{{{}}}:{word}", slot.tag());
        Target { names: [name.clone(), name + ":2"], shape, slot }
    };
    slots.into_iter().enumerate().map(target).collect()
}

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Write,
    /// A write to a pair by a script, where [`Request::Write`] is a transaction.
    Script,
    Take,
    BlockingTake,
    Read,
    ReplicaRead,
    FinalRead,
    Delete,
}

impl Request {
    /// Any request that a primary takes for a key of this shape.
    pub(super) fn any(shape: Shape, random: &mut Random) -> Request {
        match (shape, random.below(10)) {
            (Shape::Pair, 0..3) => Request::Script,
            // Takes are more frequent than writes, so that a queue is often empty.
            (Shape::Queue, 4..9) => Request::Take,
            (Shape::Queue, 9) => Request::BlockingTake,
            (_, 0..6) => Request::Write,
            _ => Request::Read,
        }
    }

    /// Its commands. Several are sent as a transaction.
    pub(super) fn commands(self, target: &Target, value: Value) -> Vec<Vec<String>> {
        let [first, second] = target.names.each_ref().map(String::as_str);
        let value = value.to_string();
        let from = if self == Request::FinalRead { "0".to_owned() } else { format!("-{TAIL}") };
        let push = |key| vec!["RPUSH", key, &value];
        let range = |key| vec!["LRANGE", key, &from, "-1"];
        let commands = match (self, target.shape) {
            (Request::Write, Shape::Register) => vec![vec!["SET", first, &value]],
            (Request::Write, Shape::Pair) => vec![push(first), push(second)],
            (Request::Write, _) => vec![push(first)],
            (Request::Script, _) => vec![vec!["EVAL", APPEND_TO_BOTH, "2", first, second, &value]],
            (Request::Take, _) => vec![vec!["LMOVE", first, second, "LEFT", "RIGHT"]],
            (Request::BlockingTake, _) => {
                vec![vec!["BLMOVE", first, second, "LEFT", "RIGHT", "0.02"]]
            }
            (Request::Delete, Shape::Register | Shape::List) => vec![vec!["UNLINK", first]],
            (Request::Delete, _) => vec![vec!["UNLINK", first, second]],
            (_, Shape::Register) => vec![vec!["GET", first]],
            (_, Shape::List) => vec![range(first)],
            (_, Shape::Pair | Shape::Queue) => vec![range(first), range(second)],
        };
        commands.into_iter().map(|words| words.into_iter().map(str::to_owned).collect()).collect()
    }

    /// The history's entry for a reply, or for the lack of one. A read that has failed has none.
    pub(super) fn event(self, shape: Shape, value: Value, reply: Option<&Reply>) -> Option<Event> {
        let source = match self {
            Request::Write | Request::Script => {
                return Some(Event::Write(value, outcome(reply, |reply| lengths(shape, reply))));
            }
            Request::Take | Request::BlockingTake => {
                let element = |reply: &Reply| Some(values(reply)?.first().copied());
                return Some(Event::Take(outcome(reply, element)));
            }
            Request::Delete => return None,
            Request::Read => Source::Primary,
            Request::ReplicaRead => Source::Replica,
            Request::FinalRead => Source::Final,
        };
        let lists = match (shape, reply?.array()) {
            (Shape::Register | Shape::List, _) => [values(reply?)?, Vec::new()],
            (_, Some([first, second])) => [values(first)?, values(second)?],
            _ => return None,
        };
        Some(Event::Read(source, lists))
    }
}

fn outcome<T>(reply: Option<&Reply>, read: impl Fn(&Reply) -> Option<T>) -> Outcome<T> {
    match reply {
        Some(Reply::Error(why)) => refusal(why).map_or(Outcome::Unknown, Outcome::Refused),
        reply => reply.and_then(read).map_or(Outcome::Unknown, Outcome::Done),
    }
}

/// The lengths in the reply to a write.
fn lengths(shape: Shape, reply: &Reply) -> Option<[usize; 2]> {
    let length = |reply: &Reply| usize::try_from(reply.integer()?).ok();
    match (shape, reply.array()) {
        (Shape::Register, _) => (reply.bytes()? == b"OK").then_some([0, 0]),
        (Shape::Pair, Some([first, second])) => Some([length(first)?, length(second)?]),
        (Shape::Pair, _) => None,
        (Shape::List | Shape::Queue, _) => Some([length(reply)?, 0]),
    }
}

/// The values in a reply. A string that is no number counts as 0, which no client writes.
fn values(reply: &Reply) -> Option<Vec<Value>> {
    let value = |reply: &Reply| Some(reply.text()?.parse().unwrap_or(0));
    match reply {
        Reply::Null => Some(Vec::new()),
        Reply::Array(items) => items.iter().map(value).collect(),
        reply => Some(vec![value(reply)?]),
    }
}

#[cfg(test)]
mod tests {
    use tessera_client::cluster::Shard;

    use super::*;

    #[test]
    fn only_known_errors_promise_that_a_write_had_no_effect() {
        let error = |text: &str| Reply::Error(text.into());
        let half = Reply::Array(vec![Reply::Integer(1), error("OOM no room")]);
        for (reply, expected) in [
            (Some(Reply::Array(vec![Reply::Integer(3); 2])), Outcome::Done([3, 3])),
            (Some(error("MOVED 1 a:1")), Outcome::Refused("MOVED")),
            (Some(error("CLUSTERDOWN The cluster is down")), Outcome::Refused("CLUSTERDOWN")),
            (Some(error("UNCOMMITTED The outcome is unknown")), Outcome::Unknown),
            (Some(error("BUSYKEY")), Outcome::Unknown),
            (Some(half), Outcome::Unknown),
            (None, Outcome::Unknown),
        ] {
            let event = Request::Write.event(Shape::Pair, 7, reply.as_ref());
            assert_eq!(event, Some(Event::Write(7, expected)), "{reply:?}");
        }
    }

    #[test]
    fn a_shard_with_one_slot_gets_keys_too() {
        let shard = |ranges| Shard { primary: 0, replicas: Vec::new(), ranges };
        let shards = vec![shard(vec![(0, 16_382)]), shard(vec![(16_383, 16_383)])];
        let targets = targets("p:", 4, &RoutingTable { is_cluster: true, shards });
        let slot = |target: &Target| Slot::of_key(target.names[1].as_bytes()).number();
        let expected = [0, 4096, 8192, 12_288, 16_383, 16_383, 16_383, 16_383];
        assert_eq!(targets.iter().map(slot).collect::<Vec<_>>(), expected);
    }
}
