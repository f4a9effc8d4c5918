//! Nodes that cannot serve get neither a role nor slots.

use super::*;

const ALL: [Hindrance; 6] = [
    Hindrance::Indexing,
    Hindrance::FewReplicas,
    Hindrance::SlowDisk,
    Hindrance::WrongClock,
    Hindrance::DiskError,
    Hindrance::Stopping,
];

impl Model {
    /// While `node` is hindered, the planner must name it and not do what is wanted. Then it must.
    #[track_caller]
    fn must_wait_for(&mut self, node: usize, why: Hindrance, is_done: impl Fn(&Model) -> bool) {
        self.conditions[node].hindrance = Some(why);
        let obstacles = self.settle();
        assert!(obstacles.contains(&Obstacle::Hindered(node.to_string(), why)), "{obstacles:?}");
        assert!(!is_done(self), "{why:?}");
        self.conditions[node].hindrance = None;
        assert_eq!(self.settle(), []);
        assert!(is_done(self), "{why:?}");
    }

    fn serves(&self, node: usize) -> bool {
        self.members[node].is_serving()
    }
}

#[test]
fn a_failover_for_the_spread_waits() {
    for why in ALL {
        let mut model = Model::placed(&["01", "00"], false);
        model.must_wait_for(1, why, |model| model.serves(1));
    }
}

#[test]
fn a_draining_primary_waits_or_takes_another_successor() {
    for why in ALL {
        let mut model = Model::placed(&["01"], false);
        model.wanted.replicas = 0;
        model.conditions[0].is_draining = true;
        model.must_wait_for(1, why, |model| model.serves(1));

        let mut model = Model::placed(&["012"], false);
        model.conditions[0].is_draining = true;
        model.conditions[1].hindrance = Some(why);
        model.step();
        assert!(model.serves(2), "{why:?}");
    }
}

#[test]
fn a_new_shard_waits_for_its_primary_or_takes_another() {
    for why in ALL {
        for is_formed in [false, true] {
            let mut model = Model::formed(&[0][..usize::from(is_formed)], 1, 0);
            let spare = model.add(1);
            model.wanted.shards = Some(spare + 1);
            model.must_wait_for(spare, why, |model| model.serves(spare));
        }
        let mut model = Model::formed(&[0, 1, 2], 1, 0);
        let [hindered, other] = model.decide().spares[..] else { unreachable!() };
        model.conditions[hindered].hindrance = Some(why);
        model.wanted.shards = Some(2);
        assert_eq!(model.settle(), []);
        assert!(model.serves(other), "{why:?}");
    }
}

#[test]
fn a_new_shard_gets_another_primary_unless_its_own_recovers_by_itself() {
    for why in ALL {
        let mut model = Model::placed(&["01", "23"], true);
        model.add(4);
        model.wanted.shards = Some(2);
        model.conditions[2].hindrance = Some(why);
        model.settle();
        assert!(!model.serves(2), "{why:?}");
        assert_eq!(model.shards().len(), 1 + usize::from(!why.is_passing()), "{why:?}");
    }
}

#[test]
fn neither_a_shrink_nor_balancing_sends_it_slots() {
    for why in ALL {
        let mut model = Model::placed(&["0", "1"], false);
        model.wanted.shards = Some(1);
        model.must_wait_for(1, why, |model| model.members[1].slots.len() > SLOT_COUNT / 2);

        let mut model = Model::with_usage();
        model.add_tenants(0, &[SlotUsage { bytes: 3 << 20, load: 0 }; 30]);
        let hindered = model.shards()[1].primary;
        model.conditions[hindered].hindrance = Some(why);
        model.balance_for(20);
        assert_eq!(model.megabytes()[0], 0, "{why:?}");
        assert!(model.megabytes()[2] < 60, "{why:?}");
    }
}

#[test]
fn a_spare_becomes_a_replica_last_and_only_if_it_can_keep_a_copy() {
    for why in ALL {
        let mut model = Model::placed(&["0"], false);
        model.wanted.replicas = 1;
        let [hindered, other] = [model.add(1), model.add(2)];
        model.conditions[hindered].hindrance = Some(why);
        assert_eq!(model.settle(), []);
        assert_eq!(model.shards()[0].nodes, [0, other], "{why:?}");
        model.wanted.replicas = 2;
        if why.bars_copies() {
            model.must_wait_for(hindered, why, |model| model.shards()[0].nodes.len() == 3);
        } else {
            assert_eq!(model.settle(), []);
        }
    }
}

#[test]
fn a_relocation_waits_for_an_index_but_not_for_a_repair() {
    for why in ALL {
        let mut model = Model::placed(&["0"], false);
        let spare = model.add(1);
        model.wanted.relocation = Some((0, spare));
        model.step();
        model.conditions[spare].hindrance = Some(why);
        model.settle();
        assert!(model.serves(0), "{why:?}");
        assert_eq!(model.wanted.relocation.is_some(), why.is_passing(), "{why:?}");
    }
}
