//! Clusters whose slots differ in bytes and load.

use super::*;
use tessera_slot::Slot;

const MB: u64 = 1 << 20;

impl Model {
    /// Three shards without replicas, and a spare. Each node has 100 MB.
    pub(super) fn with_usage() -> Model {
        let mut model = Model::formed(&[0, 1, 2, 3], 3, 0);
        model.conditions.iter_mut().for_each(|it| it.memory.limit = 100 * MB);
        model.usage = vec![SlotUsage::default(); SLOT_COUNT];
        model
    }

    /// Puts tenants into scattered slots of a shard.
    pub(super) fn add_tenants(&mut self, shard: usize, tenants: &[SlotUsage]) {
        let slots = self.members[self.shards()[shard].primary].slots.clone();
        for (slot, tenant) in slots.iter().step_by(13).zip(tenants) {
            self.usage[slot.index()] = *tenant;
        }
    }

    fn add_everywhere(&mut self, more: SlotUsage) {
        for usage in &mut self.usage {
            usage.bytes += more.bytes;
            usage.load += more.load;
        }
    }

    /// A figure of each shard, sorted.
    fn figures(&mut self, figure: fn(&Condition) -> u64) -> Vec<u64> {
        self.measure();
        let mut all: Vec<u64> =
            self.shards().iter().map(|shard| figure(&self.conditions[shard.primary])).collect();
        all.sort_unstable();
        all
    }

    pub(super) fn megabytes(&mut self) -> Vec<u64> {
        self.figures(|it| it.memory.data / MB)
    }

    /// Runs with balancing on, and returns the number of rounds that had steps.
    pub(super) fn balance_for(&mut self, seconds: usize) -> usize {
        self.wanted.balances = true;
        let mut rounds = 0;
        for _ in 0..seconds {
            self.now += 900;
            let steps = self.decide().steps;
            rounds += usize::from(steps.is_some());
            steps.into_iter().flat_map(|it| it.1).for_each(|action| self.perform(action));
        }
        rounds
    }

    fn resize(&mut self, shards: usize) -> Vec<Obstacle> {
        self.wanted.shards = Some(shards);
        self.settle()
    }
}

fn sized(megabytes: u64) -> SlotUsage {
    SlotUsage { bytes: megabytes * MB, load: 0 }
}

fn busy(load: u64) -> SlotUsage {
    SlotUsage { bytes: 1000, load }
}

#[test]
fn growth_spreads_the_tenants_of_one_full_shard() {
    let mut model = Model::with_usage();
    model.add_tenants(0, &[sized(3); 32]);
    assert_eq!(model.resize(4), []);
    assert_eq!(model.megabytes(), [24; 4]);
    assert_eq!(model.moved_bytes, 72 * MB);
}

#[test]
fn slots_that_a_target_gives_back_move_again() {
    let mut model = Model::with_usage();
    model.wanted.shards = Some(4);
    let (from, to, slots) = loop {
        let action = model.decide().steps.expect("it grows").1.remove(0);
        model.perform(action.clone());
        if let Action::Move { from, to, .. } = action {
            break (from, to, model.members[to].slots.iter().take(500).collect());
        }
    };
    model.decide();
    model.take(Step::Move { from: to, to: from, slots: Box::new(slots) });
    assert_eq!(model.settle(), []);
    let counts = Vec::from_iter(model.members.iter().map(|member| member.slots.len()));
    assert_eq!(counts, [4096; 4]);
}

#[test]
fn growth_ends_without_moving_tenants_that_cannot_be_split() {
    let mut model = Model::with_usage();
    (0..3).for_each(|shard| model.add_tenants(shard, &[sized(60)]));
    assert_eq!(model.resize(4), []);
    assert_eq!(model.megabytes(), [0, 60, 60, 60]);
    assert_eq!(model.moved_bytes, 0);
    assert!(model.shards().iter().all(|it| model.members[it.primary].slots.len() == 4096));
}

#[test]
fn a_smaller_node_gets_a_smaller_share_and_is_the_first_to_leave() {
    let mut model = Model::with_usage();
    model.add_everywhere(SlotUsage { bytes: 210 * MB / 16_384, load: 0 });
    let spare = model.decide().spares[0];
    model.conditions[spare].memory.limit = 50 * MB;
    assert_eq!(model.resize(4), []);
    for (megabytes, wanted) in model.megabytes().into_iter().zip([30, 60, 60, 60]) {
        assert!(megabytes.abs_diff(wanted) <= 1, "{megabytes}");
    }
    assert_eq!(model.resize(3), []);
    assert_eq!(model.decide().spares, [spare]);
}

#[test]
fn a_full_cluster_shrinks_only_if_it_evicts() {
    let mut model = Model::with_usage();
    model.add_everywhere(SlotUsage { bytes: 297 * MB / 16_384, load: 0 });
    assert!(matches!(model.resize(2)[..], [Obstacle::NoRoom { .. }]));
    assert_eq!(model.moved_bytes, 0);
    model.conditions.iter_mut().for_each(|it| it.memory.evicts = true);
    model.step();
    let (_, actions) = model.decide().steps.unwrap();
    assert!(matches!(actions[0], Action::Move { may_evict: true, room, .. } if room == 25 * MB));
    assert_eq!(model.settle(), []);
    assert_eq!(model.shards().len(), 2);
}

#[test]
fn a_large_slot_displaces_small_ones() {
    let mut model = Model::with_usage();
    model.add_tenants(0, &[sized(45), sized(44)]);
    (1..3).for_each(|shard| model.add_tenants(shard, &[sized(1); 38]));
    assert!(model.balance_for(60) > 0);
    assert!(model.megabytes()[2] <= 59, "{:?}", model.megabytes());
    assert_eq!(model.balance_for(100), 0);
}

#[test]
fn memory_stays_where_it_is_unless_moving_helps() {
    let cases: [[&[SlotUsage]; 3]; 4] = [
        [&[sized(2); 30], &[], &[]],
        [&[sized(95)], &[], &[]],
        [&[sized(2); 41], &[sized(2); 40], &[sized(2); 39]],
        [&[sized(40); 2], &[sized(40)], &[sized(40)]],
    ];
    for tenants in cases {
        let mut model = Model::with_usage();
        (0..3).for_each(|shard| model.add_tenants(shard, tenants[shard]));
        assert_eq!(model.balance_for(40), 0, "{:?}", model.megabytes());
    }
}

#[test]
fn balancing_yields_to_backups() {
    let mut model = Model::with_usage();
    model.add_tenants(0, &[sized(3); 30]);
    model.conditions[1].is_backing_up = true;
    assert_eq!(model.balance_for(20), 0);
    assert!(matches!(model.decide().obstacles[..], [Obstacle::Backup(_)]));
    model.conditions[1].is_backing_up = false;
    model.balance_for(20);
    assert_eq!(model.megabytes(), [30; 3]);
}

#[test]
fn a_full_shard_does_not_wait_for_its_absent_replica() {
    let mut model = Model::formed(&[0, 1, 2, 3, 4, 5], 3, 1);
    model.conditions.iter_mut().for_each(|it| it.memory.limit = 100 * MB);
    model.usage = vec![SlotUsage::default(); SLOT_COUNT];
    model.add_tenants(0, &[sized(3); 30]);
    model.stop(model.shards()[0].nodes[1], false);
    model.balance_for(20);
    assert_eq!(model.megabytes(), [30; 3]);
}

#[test]
fn lasting_load_moves_the_busy_slots_and_no_others() {
    let mut model = Model::with_usage();
    model.add_everywhere(SlotUsage { bytes: 240 * MB / 16_384, load: 0 });
    model.add_tenants(0, &[busy(1000); 30]);
    assert_eq!(model.balance_for(25), 0, "it may be a burst");
    assert!(model.balance_for(25) > 0);
    assert_eq!(model.figures(|it| it.load), [10_000; 3]);
    assert!(model.moved_bytes < MB);
    assert_eq!(model.balance_for(100), 0);
}

#[test]
fn a_hot_key_is_not_chased() {
    let mut model = Model::with_usage();
    model.add_everywhere(SlotUsage { bytes: 1000, load: 1 });
    model.add_tenants(0, &[busy(20_000)]);
    assert_eq!(model.balance_for(100), 0);
}

#[test]
fn independent_shards_move_slots_together_and_beside_a_busy_one() {
    let mut model = Model::formed(&[0, 1, 2, 3, 4, 5], 3, 0);
    model.wanted.shards = Some(6);
    model.step();
    let ends = |action: &Action| match action {
        Action::Move { from, to, .. } => [*from, *to],
        other => panic!("{other:?}"),
    };
    let (_, actions) = model.decide().steps.unwrap();
    let mut nodes: Vec<usize> = actions.iter().flat_map(ends).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, [0, 1, 2, 3, 4, 5]);
    model.step();
    ends(&actions[0]).into_iter().for_each(|node| model.conditions[node].is_busy = true);
    let (_, beside) = model.decide().steps.unwrap();
    assert!(beside.iter().map(ends).eq(actions[1..].iter().map(ends)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn zipf_sized_tenants_end_near_the_best_placement(
        slots in proptest::collection::btree_set(0..SLOT_COUNT as u16, 40..200)
            .prop_map(Vec::from_iter).prop_shuffle(),
        exponent in 0.7..1.3f64,
    ) {
        let mut model = Model::with_usage();
        let shares: Vec<f64> = (1..=slots.len()).map(|rank| (rank as f64).powf(-exponent)).collect();
        let scale = (150 * MB) as f64 / shares.iter().sum::<f64>();
        for (slot, share) in slots.iter().zip(&shares) {
            model.usage[Slot::from_low_bits(*slot).index()].bytes = (share * scale) as u64;
        }
        // No placement is better than the average, or than the largest tenant.
        let bound = |shards: u64| (150 * MB / shards).max(scale as u64) as f64;
        let fullest = |model: &mut Model| *model.figures(|it| it.memory.data).last().unwrap() as f64;
        if model.balance_for(15) > 0 {
            prop_assert!(fullest(&mut model) <= 1.15 * bound(3), "{:?}", model.megabytes());
        }
        prop_assert_eq!(model.balance_for(15), 0);
        prop_assert_eq!(model.resize(4), []);
        prop_assert!(fullest(&mut model) <= 1.15 * bound(4), "{:?}", model.megabytes());
    }
}
