//! Which keys a load asks for, and how often.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub use tessera_admin::random::Random;

/// How many numbers a sequence of commands can use in several places: `__rand_1st__` to
/// `__rand_9th__`.
pub(crate) const SHARED: usize = 9;

/// In which order keys come.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Order {
    /// Any of this many, each as likely, without end.
    Random {
        /// How many there are.
        space: u64,
    },
    /// The key of rank r comes r^skew times less often than the first: Zipf's law.
    Zipf {
        /// How many there are.
        space: u64,
        /// The exponent; 1 is what many caches see.
        skew: f64,
    },
    /// The first key with this probability, else any.
    Hot {
        /// How many there are.
        space: u64,
        /// The part of all requests that go to the first key, 0 to 1.
        share: f64,
    },
    /// Each in turn, over all connections together; then again from the first.
    Turns {
        /// How many there are.
        space: u64,
    },
    /// Each of this many once. The load ends with them.
    Once {
        /// How many there are.
        space: u64,
    },
}

/// The next numbers of [`Order::Turns`], which all connections share: one for keys, and one for
/// each number that a sequence has in common.
pub(crate) type Turns = Arc<[AtomicU64; SHARED + 1]>;

/// A source of key numbers for one connection.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    order: Order,
    random: Random,
    zipf: Option<Zipf>,
    turns: Turns,
    /// The next number, of keys that come once.
    next: u64,
    /// Every how many numbers there is one of ours, when each key comes once.
    stride: u64,
    /// The number of the command at hand.
    number: Option<u64>,
    /// The numbers that the sequence at hand has in common.
    shared: [Option<u64>; SHARED],
}

impl Keys {
    /// Keys in this order. A seed gives the same random keys again.
    pub(crate) fn new(order: Order, seed: u64, turns: &Turns) -> Keys {
        let zipf = match order {
            Order::Zipf { space, skew } => Some(Zipf::new(space, skew)),
            _ => None,
        };
        Keys {
            order,
            random: Random::new(seed),
            zipf,
            turns: Arc::clone(turns),
            next: 0,
            stride: 1,
            number: None,
            shared: [None; SHARED],
        }
    }

    /// The part number `part` of `parts` of the keys, if each comes once; others stay as they are.
    pub(crate) fn share(mut self, part: u64, parts: u64) -> Keys {
        self.next = part;
        self.stride = parts.max(1);
        self
    }

    /// Goes on to the next command; false: the keys have come to an end.
    pub(crate) fn next_command(&mut self) -> bool {
        self.number = None;
        if let Order::Once { space } = self.order {
            if self.next >= space {
                return false;
            }
            self.number = Some(self.next);
            self.next += self.stride;
        }
        true
    }

    /// Forgets the numbers that the last sequence had in common.
    pub(crate) fn next_sequence(&mut self) {
        self.shared = [None; SHARED];
    }

    /// The number of the command at hand, each time the same.
    pub(crate) fn number(&mut self) -> u64 {
        let number = self.number.unwrap_or_else(|| self.draw(0));
        self.number = Some(number);
        number
    }

    /// A number that the sequence at hand has in common.
    pub(crate) fn shared(&mut self, at: usize) -> u64 {
        let number = self.shared[at].unwrap_or_else(|| self.draw(at + 1));
        self.shared[at] = Some(number);
        number
    }

    /// A new number; `turn` is whose turn it is where keys come in turn.
    #[inline(always)] // a call costs more than a uniform draw
    pub(crate) fn draw(&mut self, turn: usize) -> u64 {
        match self.order {
            Order::Random { space } => self.random.below(space),
            Order::Zipf { .. } => {
                self.zipf.as_ref().map_or(0, |zipf| zipf.draw(&mut self.random) - 1)
            }
            Order::Hot { share, .. } if self.random.unit() < share => 0,
            Order::Hot { space, .. } => self.random.below(space),
            Order::Turns { space } => self.turns[turn].fetch_add(1, Relaxed) % space.max(1),
            Order::Once { .. } => self.number.unwrap_or(0),
        }
    }
}

/// Numbers by Zipf's law, without a table: drawn from a smooth curve that lies above the law, and
/// taken with the probability that the law is of the curve. Nine of ten are taken.
#[derive(Clone, Debug)]
pub struct Zipf {
    count: f64,
    skew: f64,
    /// The area under the curve, which is 1 up to 1 and x^-skew from there to `count`.
    area: f64,
}

impl Zipf {
    /// Numbers from 1 to `count`; each comes number^skew times less often than 1.
    pub fn new(count: u64, skew: f64) -> Zipf {
        let count = count.max(1) as f64;
        let area = match 1.0 - skew {
            0.0 => 1.0 + count.ln(),
            rest => 1.0 + (count.powf(rest) - 1.0) / rest,
        };
        Zipf { count, skew, area }
    }

    /// The next number.
    pub fn draw(&self, random: &mut Random) -> u64 {
        loop {
            let area = random.unit() * self.area;
            // Where the curve has this area to its left.
            let place = match 1.0 - self.skew {
                _ if area <= 1.0 => area,
                0.0 => (area - 1.0).exp(),
                rest => (1.0 + (area - 1.0) * rest).powf(rest.recip()),
            };
            let number = (place.floor() + 1.0).min(self.count);
            let curve = if place <= 1.0 { 1.0 } else { place.powf(-self.skew) };
            if random.unit() * curve < number.powf(-self.skew) {
                return number as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(order: Order) -> Keys {
        Keys::new(order, 7, &Turns::default())
    }

    #[test]
    fn random_keys_reach_the_whole_space() {
        let (mut keys, mut seen) = (keys(Order::Random { space: 100 }), [false; 100]);
        for _ in 0..5000 {
            assert!(keys.next_command(), "without end");
            seen[keys.number() as usize] = true;
            assert_eq!(keys.number(), keys.number(), "one number for a command");
        }
        assert!(seen.iter().all(|&seen| seen));
    }

    #[test]
    fn a_hot_key_gets_its_share() {
        let mut keys = keys(Order::Hot { space: 1000, share: 0.3 });
        let hot = (0..10_000).filter(|_| keys.draw(0) == 0).count();
        assert!((2800..3200).contains(&hot), "{hot} of 10000");
    }

    #[test]
    fn keys_in_turn_are_shared_by_all() {
        let mut first = keys(Order::Turns { space: 3 });
        let mut second = first.clone();
        let drawn: Vec<u64> = (0..4).flat_map(|_| [first.draw(0), second.draw(0)]).collect();
        assert_eq!(drawn, [0, 1, 2, 0, 1, 2, 0, 1]);
        assert_eq!((first.shared(0), second.shared(0), first.shared(0)), (0, 1, 0));
        first.next_sequence();
        assert_eq!((first.shared(0), first.shared(1)), (2, 0));
    }

    #[test]
    fn low_ranks_come_more_often_by_the_law() {
        for skew in [0.6, 1.0, 1.4] {
            let (zipf, mut random) = (Zipf::new(1000, skew), Random::new(1));
            let mut counts = vec![0u32; 1001];
            (0..200_000).for_each(|_| counts[zipf.draw(&mut random) as usize] += 1);
            let total: f64 = (1..=1000).map(|rank| f64::from(rank).powf(-skew)).sum();
            for rank in [1, 2, 10] {
                let expected = 200_000.0 * f64::from(rank).powf(-skew) / total;
                let ratio = f64::from(counts[rank as usize]) / expected;
                assert!((0.9..1.1).contains(&ratio), "rank {rank}, skew {skew}: {ratio}");
            }
            assert!(counts[0] == 0 && counts[900..].iter().any(|&count| count > 0));
        }
    }
}
