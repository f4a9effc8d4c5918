//! The requests of a case. They are drawn once and sent to every server.

use tessera_load::{Random, Zipf};

/// The largest value, in bytes.
pub(super) const VALUE_MAX: usize = 4000;
/// Bytes of a value in the write-only cases.
const WRITE_SIZE: usize = 200;
/// An expiry time that outlasts the run, in seconds.
const HOUR: u32 = 3600;

/// A key, with the value that a SET gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) key: u64,
    pub(super) size: usize,
    /// Seconds until it expires.
    pub(super) ttl: Option<u32>,
}

impl Item {
    /// The size and expiry time depend only on the key, so all servers store the same data
    /// whichever reads they miss.
    fn mixed(key: u64) -> Item {
        let mut random = Random::new(key);
        let sizes = match random.below(100) {
            0..60 => 20..200,
            60..95 => 200..1000,
            _ => 1000..VALUE_MAX,
        };
        let size = sizes.start + random.below(sizes.len() as u64) as usize;
        let ttl = if random.below(10) == 0 { 5 } else { HOUR };
        Item { key, size, ttl: Some(ttl) }
    }
}

/// A command to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// A read. A miss is followed by a SET of the item.
    Get(Item),
    Set(Item),
}

/// An endless sequence of requests.
pub(super) enum Trace {
    Reads { keys: Zipf, random: Random },
    NewKeys { last: u64, ttl: Option<u32> },
}

impl Trace {
    /// Reads of `keys` keys by Zipf's law.
    pub(super) fn reads(keys: u64, skew: f64, seed: u64) -> Trace {
        Trace::Reads { keys: Zipf::new(keys, skew), random: Random::new(seed) }
    }

    /// Writes of new keys that `policy` may evict.
    pub(super) fn evicting(policy: &str) -> Trace {
        Trace::NewKeys { last: 0, ttl: policy.starts_with("volatile").then_some(HOUR) }
    }

    /// Writes of new keys that expire after a second.
    pub(super) fn expiring() -> Trace {
        Trace::NewKeys { last: 0, ttl: Some(1) }
    }

    /// The next `count` requests.
    pub(super) fn slice(&mut self, count: u64) -> Vec<Request> {
        (0..count).map(|_| self.draw()).collect()
    }

    fn draw(&mut self) -> Request {
        match self {
            Trace::Reads { keys, random } => Request::Get(Item::mixed(keys.draw(random))),
            Trace::NewKeys { last, ttl } => {
                *last += 1;
                Request::Set(Item { key: *last, size: WRITE_SIZE, ttl: *ttl })
            }
        }
    }
}
