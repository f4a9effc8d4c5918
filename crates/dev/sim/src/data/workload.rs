//! The keys and requests of simulated clients, and the replies as the oracle gets them.
//!
//! The first letter of a key's name tells its family:
//!
//! | letter | requests |
//! | --- | --- |
//! | `r` | SET, GET, DEL |
//! | `c` | INCR, GET |
//! | `a` | APPEND, GET |
//! | `e` | SET with and without PX, GET |
//! | `m` | APPEND to the key and its twin between MULTI and EXEC, MGET of both |
//! | `q` | RPUSH, BLPOP, LRANGE |
//!
//! Only [`Workload::Strict`] has the last three.

use super::encoded;
use super::oracle::{Kind, TOKEN};
use crate::Setup;
use crate::net::HostId;
use crate::rng::Rng;
use tessera_slot::Slot;

/// How long a key that expires lives, in milliseconds.
const TTL: &[u8] = b"150";
/// BLPOP's own time-out, in seconds.
const BLOCK: &[u8] = b"0.2";

/// The requests of a run's clients, and the oracle that judges them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// Single commands on strings, and WAIT. The rules are those of asynchronous replication.
    Basic,
    /// Also pipelines, transactions, expiry and blocking pops. The rule is the promise of durable
    /// writes.
    Strict,
    /// Transactions that span shards, through the proxy port. The rule is strict serializability.
    Transactions,
}

impl Workload {
    /// The families of keys, and how many keys of each a shard has.
    fn families(self) -> &'static [(char, usize)] {
        match self {
            Workload::Basic => &[('r', 3), ('c', 1), ('a', 2)],
            Workload::Strict => &[('r', 1), ('c', 1), ('a', 1), ('e', 1), ('m', 1), ('q', 1)],
            Workload::Transactions => &[],
        }
    }

    /// The same number of keys for each shard, and the host of the primary that owns each.
    pub(super) fn keys(self, setup: Setup) -> (Vec<Vec<u8>>, Vec<HostId>) {
        let (mut all, mut owners) = (Vec::new(), Vec::new());
        for &(family, count) in self.families() {
            let mut missing = vec![count; setup.shards];
            for number in 0.. {
                let name = match self {
                    Workload::Basic => format!("{family}{number}"),
                    _ => format!("{family}{{{family}{number}}}"),
                };
                let slot = Slot::of_key(name.as_bytes()).index();
                let of = |shard: &usize| {
                    let (first, last) = setup.slots_of(*shard);
                    (first..=last).contains(&slot)
                };
                let shard = (0..setup.shards).find(of).expect("every slot is a shard's");
                if missing[shard] > 0 {
                    missing[shard] -= 1;
                    all.push(name.into_bytes());
                    owners.push(shard);
                }
                if missing.iter().all(|missing| *missing == 0) {
                    break;
                }
            }
        }
        (all, owners)
    }
}

/// Chooses a request for a key. `token` is written by nobody else.
pub(super) fn choose(key: &[u8], mut token: Vec<u8>, value_bytes: usize, rng: &mut Rng) -> Kind {
    let chance = rng.below(100);
    match key[0] {
        b'r' if chance < 45 => {
            token.resize(value_bytes.max(token.len()), b'.');
            Kind::Set(token)
        }
        b'r' if chance < 55 => Kind::Del,
        b'c' if chance < 60 => Kind::Incr,
        b'a' | b'm' if chance < 50 => Kind::Append(token),
        b'e' if chance < 25 => Kind::SetExpiring(token),
        b'e' if chance < 30 => Kind::Set(token),
        b'q' if chance < 35 => Kind::Append(token),
        b'q' if chance < 75 => Kind::Pop,
        _ => Kind::Get,
    }
}

/// The second key of a transaction, in the same slot.
fn twin(key: &[u8]) -> Vec<u8> {
    [key, b"+"].concat()
}

/// Appends the commands of a request, and gives their number. The last one's reply counts.
pub(super) fn encode(key: &[u8], kind: &Kind, out: &mut Vec<u8>) -> usize {
    let twin = twin(key);
    let commands: &[&[&[u8]]] = match (key[0], kind) {
        (b'm', Kind::Append(token)) => {
            &[&[b"MULTI"], &[b"APPEND", key, token], &[b"APPEND", &twin, token], &[b"EXEC"]]
        }
        (b'm', Kind::Get) => &[&[b"MGET", key, &twin]],
        (b'q', Kind::Append(token)) => &[&[b"RPUSH", key, token]],
        (b'q', Kind::Get) => &[&[b"LRANGE", key, b"0", b"-1"]],
        (_, Kind::Set(value)) => &[&[b"SET", key, value]],
        (_, Kind::SetExpiring(value)) => &[&[b"SET", key, value, b"PX", TTL]],
        (_, Kind::Get) => &[&[b"GET", key]],
        (_, Kind::Del) => &[&[b"DEL", key]],
        (_, Kind::Incr) => &[&[b"INCR", key]],
        (_, Kind::Append(token)) => &[&[b"APPEND", key, token]],
        (_, Kind::Pop) => &[&[b"BLPOP", key, BLOCK]],
    };
    commands.iter().for_each(|command| out.extend_from_slice(&encoded(command)));
    commands.len()
}

/// A reply: a value, or an error's text. An array's value is its elements in a row.
pub(super) type ClientReply = Result<Option<Vec<u8>>, String>;

/// The part of a reply that the oracle judges. BLPOP names the key first.
pub(super) fn judged(kind: &Kind, value: Option<Vec<u8>>) -> Option<Vec<u8>> {
    match kind {
        Kind::Pop => value.map(|mut both| both.split_off(both.len() - TOKEN)),
        _ => value,
    }
}

/// The first reply in these bytes, and its length.
pub(super) fn parse(bytes: &[u8]) -> Option<(ClientReply, usize)> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    let (line, mut next) = (&bytes[1..end], end + 2);
    let number = || std::str::from_utf8(line).ok()?.parse::<usize>().ok();
    match bytes[0] {
        b'+' => Some((Ok(None), next)),
        b'-' => Some((Err(String::from_utf8_lossy(line).into_owned()), next)),
        b':' => Some((Ok(Some(line.to_vec())), next)),
        b'$' | b'*' if line == b"-1" => Some((Ok(None), next)),
        b'$' => {
            let len = number()?;
            let value = bytes.get(next..next + len)?.to_vec();
            (bytes.len() >= next + len + 2).then_some((Ok(Some(value)), next + len + 2))
        }
        b'*' => {
            let mut all = Vec::new();
            for _ in 0..number()? {
                let (element, len) = parse(&bytes[next..])?;
                all.extend(element.expect("no command fails within EXEC").unwrap_or_default());
                next += len;
            }
            Some((Ok(Some(all)), next))
        }
        other => unreachable!("no client asks for {other}"),
    }
}
