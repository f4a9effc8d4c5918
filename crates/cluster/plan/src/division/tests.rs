//! Resizes of clusters with uneven data, as autopilot and the tools plan them.

use super::*;
use crate::shares::{Holder, resize};
use crate::{Goal, Member, even_share, plan};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tessera_slot::Slot;

const MB: u64 = 1 << 20;

#[derive(Clone, Copy, Debug)]
enum Planner {
    Autopilot,
    Tools,
}

/// The slots of each shard after a resize from even shares. `limit` is each node's `maxmemory`.
fn resized(by: Planner, (old, new): (usize, usize), bytes: &[u64], limit: u64) -> Vec<SlotSet> {
    let first = |at| if at < old { even_share(at, old) } else { SlotSet::EMPTY };
    let slots: Vec<SlotSet> = (0..old.max(new)).map(first).collect();
    let memory = Memory { limit, ..Memory::default() };
    let mut slots: Vec<SlotSet> = match by {
        Planner::Autopilot => {
            let holder = |(at, slots)| Holder { slots, memory, stays: at < new };
            let holders: Vec<Holder<'_>> = slots.iter().enumerate().map(holder).collect();
            let sides: Vec<Side> = slots.iter().map(|it| Side::new(it.clone(), 1.0)).collect();
            after(&sides, &resize(&holders, bytes)).into_iter().map(|it| it.slots).collect()
        }
        Planner::Tools => {
            let member = |slots| Member { slots, memory, ..Member::default() };
            let members: Vec<Member> = slots.into_iter().map(member).collect();
            let goal = match new > old {
                true => Goal::Grow((old..new).collect(), 0),
                false => Goal::Shrink((new..old).collect()),
            };
            let weights: Vec<f64> = bytes.iter().map(|&it| it as f64).collect();
            let steps = plan(&members, &goal, &weights).expect("it can be done");
            crate::after(&members, &steps).into_iter().map(|it| it.slots).collect()
        }
    };
    slots.truncate(new);
    assert_eq!(slots.iter().map(SlotSet::len).sum::<usize>(), SLOT_COUNT);
    slots
}

/// Each shard's figure, as a factor of the average.
fn shares(shards: &[SlotSet], figure: impl Fn(Slot) -> u64) -> Vec<f64> {
    let average = Slot::all().map(&figure).sum::<u64>() as f64 / shards.len() as f64;
    shards.iter().map(|it| it.iter().map(&figure).sum::<u64>() as f64 / average).collect()
}

fn largest(shares: &[f64]) -> f64 {
    shares.iter().copied().fold(0.0, f64::max)
}

fn smallest(shares: &[f64]) -> f64 {
    shares.iter().copied().fold(f64::MAX, f64::min)
}

fn ranges(shards: &[SlotSet]) -> usize {
    shards.iter().map(|slots| slots.ranges().count()).sum()
}

/// Adds so many values of one size to the slots of their names.
fn add_values(bytes: &mut [u64], prefix: &str, count: usize, size: u64) {
    for number in 0..count {
        bytes[Slot::of_key(format!("{prefix}:{number}").as_bytes()).index()] += size;
    }
}

fn planners() -> impl Strategy<Value = Planner> {
    prop_oneof![Just(Planner::Autopilot), Just(Planner::Tools)]
}

#[test]
fn one_large_value_leaves_the_new_shard_its_share_of_the_slots() {
    for (by, name) in [Planner::Autopilot, Planner::Tools].into_iter().cycle().zip(0..12) {
        let mut bytes = vec![0; SLOT_COUNT];
        add_values(&mut bytes, "key", 800, 15_000);
        add_values(&mut bytes, &format!("large{name}"), 1, 3 * MB);
        let shards = resized(by, (3, 4), &bytes, 1024 * MB);
        let (slots, sizes) = (shares(&shards, |_| 1), shares(&shards, |it| bytes[it.index()]));
        let found = format!("{by:?}: {slots:.2?} {sizes:.2?} in {} ranges", ranges(&shards));
        assert!(slots[3] >= 0.95 && smallest(&slots) >= 0.65, "{found}");
        assert!(largest(&sizes) <= 1.4 && ranges(&shards) <= 24, "{found}");
    }
}

#[test]
fn empty_slots_make_up_for_data_that_is_all_in_one_shard() {
    let mut bytes = vec![0; SLOT_COUNT];
    bytes[..5000].fill(MB / 10);
    let shards = resized(Planner::Autopilot, (3, 4), &bytes, 0);
    let (slots, sizes) = (shares(&shards, |_| 1), shares(&shards, |it| bytes[it.index()]));
    assert!(smallest(&slots) >= 0.93 && largest(&sizes) <= 1.07, "{slots:?} {sizes:?}");
}

#[test]
fn a_large_cluster_grows_evenly_around_its_large_values() {
    let mut bytes = vec![MB; SLOT_COUNT];
    add_values(&mut bytes, "large", 20, 40 * MB);
    let shards = resized(Planner::Autopilot, (200, 220), &bytes, 0);
    let slots = shares(&shards, |_| 1);
    assert!(smallest(&slots[200..]) >= 0.7 && ranges(&shards) <= 3 * 220, "{slots:.2?}");
    assert!(largest(&shares(&shards, |it| bytes[it.index()])) <= 1.35);
}

/// Values of one size, and a few that have these parts of an average new shard's small values.
fn data(name: u32, values: usize, large: &[f64], shards: usize) -> Vec<u64> {
    let mut bytes = vec![0; SLOT_COUNT];
    add_values(&mut bytes, &name.to_string(), values, 1024 * MB / values as u64);
    for (at, part) in large.iter().enumerate() {
        let size = part * (1024 * MB) as f64 / shards as f64;
        add_values(&mut bytes, &format!("large{name}-{at}"), 1, size as u64);
    }
    bytes
}

fn seeded() -> ProptestConfig {
    ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(48) }
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn bytes_and_slots_end_nearly_even_in_few_ranges(
        by in planners(),
        shape in (1..8usize, 2..9usize).prop_filter("a resize", |(old, new)| old != new),
        name in any::<u32>(),
        values in prop_oneof![300..2000usize, Just(50_000)],
        large in proptest::collection::vec(0.0..0.5f64, 0..3),
    ) {
        let bytes = data(name, values, &large, shape.1);
        let shards = resized(by, shape, &bytes, 0);
        let (slots, sizes) = (shares(&shards, |_| 1), shares(&shards, |it| bytes[it.index()]));
        prop_assert!(smallest(&slots) >= 0.65, "{slots:.2?} {sizes:.2?}");
        prop_assert!(largest(&sizes) <= 1.35, "{slots:.2?} {sizes:.2?}");
        prop_assert!(ranges(&shards) <= 6 * shape.0.max(shape.1), "{}", ranges(&shards));
    }

    #[test]
    fn bytes_come_first_where_memory_is_short(
        by in planners(),
        old in 2..7usize,
        name in any::<u32>(),
        large in 0.1..0.8f64,
    ) {
        let bytes = data(name, 20_000, &[large], old + 1);
        let limit = bytes.iter().sum::<u64>() / (old as u64 + 1) * 4 / 3;
        let shards = resized(by, (old, old + 1), &bytes, limit);
        let (slots, sizes) = (shares(&shards, |_| 1), shares(&shards, |it| bytes[it.index()]));
        prop_assert!(largest(&sizes) <= 1.08 && slots[old] >= 0.9, "{slots:.2?} {sizes:.2?}");
    }
}
