//! `--lru-test`: the load of a cache, to see how many reads find something. A fifth of the keys
//! gets four fifths of the requests.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use tessera_client::Reply;

use super::super::screen;
use super::super::session::{Failure, Session};
use super::keys::ask_all;
use super::percent;

/// Requests that are sent at once.
const BATCH: usize = 250;

/// With this exponent a fifth of the keys gets four fifths of the requests.
const SKEW: f64 = 6.2;

/// Numbers by chance (splitmix64).
struct Chance(u64);

impl Chance {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// The number of a key, from 1 to `keys`; low ones are more frequent.
    fn key(&mut self, keys: f64) -> f64 {
        let uniform = (self.next() >> 11) as f64 / (1u64 << 53) as f64;
        let most = (keys + 1.0).powf(SKEW + 1.0) - 1.0;
        let power = (most * uniform + 1.0).powf(1.0 / (SKEW + 1.0));
        (keys - power.floor() + 1.0).max(1.0)
    }
}

/// Writes and reads without end, and shows a line each second.
pub(crate) fn run(session: &mut Session, keys: i64) -> Result<(), Failure> {
    let mut chance = Chance(RandomState::new().hash_one(0));
    let keys = keys.max(1) as f64;
    loop {
        let start = Instant::now();
        let (mut hits, mut misses) = (0u64, 0u64);
        while start.elapsed() < Duration::from_secs(1) {
            let mut names = || format!("lru:{}", chance.key(keys)).into_bytes();
            let write = |name| Some(vec![b"SET".to_vec(), name, b"value".to_vec()]);
            let read = |name| Some(vec![b"GET".to_vec(), name]);
            ask_all(session, (0..BATCH).map(|_| write(names())))?;
            for reply in ask_all(session, (0..BATCH).map(|_| read(names())))? {
                match reply {
                    Some(Reply::Null) => misses += 1,
                    Some(Reply::Error(why)) => eprintln!("{}", String::from_utf8_lossy(&why)),
                    _ => hits += 1,
                }
            }
        }
        let all = hits + misses;
        let [found, missed] = [hits, misses].map(|part| percent(part, all));
        screen::print(format!(
            "{all} Gets/sec | Hits: {hits} ({found:.2}%) | Misses: {misses} ({missed:.2}%)\n"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_of_the_keys_gets_most_requests() {
        let mut chance = Chance(1);
        let drawn: Vec<f64> = (0..10_000).map(|_| chance.key(1000.0)).collect();
        assert!(drawn.iter().all(|key| (1.0..=1000.0).contains(key)));
        let frequent = drawn.iter().filter(|key| **key <= 200.0).count();
        assert!((7500..8500).contains(&frequent), "{frequent}");
    }
}
