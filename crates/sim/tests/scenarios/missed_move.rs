//! A slot moves as a whole between two nodes that are cut off. The majority elects the source's
//! replica, which has missed the move. It has the later writes, so the target must not outbid it.

use crate::closed_log::{KEY, SHARDS, SOURCE, begin_move, wait, with_key_by_seed};
use tessera_sim::{HostId, World};
use tessera_slot::{Epoch, Slot};

const HEIR: HostId = SOURCE + SHARDS;
/// A replica of another shard, which joins again as a primary without slots.
const TARGET: HostId = 2 + SHARDS;
/// With this seed's node IDs the target wins no collision of epochs. With other IDs the
/// majority's writes can be lost (`docs/resharding.md`).
const SEED: u64 = 2;

fn epoch(world: &World, host: HostId) -> Epoch {
    world.cluster(host).expect("it runs").claims().config_epoch
}

fn owns(world: &World, host: HostId) -> bool {
    world.cluster(host).expect("it runs").claims().slots.contains(Slot::of_key(KEY.as_bytes()))
}

fn moved_in_a_minority() -> World {
    let mut world = with_key_by_seed(SEED);
    world.command(TARGET, "RESET SOFT");
    world.meet(TARGET, SOURCE);
    world.run_for(6000);
    // The target must take a new epoch for its claim.
    world.command(1, "BUMPEPOCH");
    world.run_for(2000);
    for host in (0..world.host_count()).filter(|host| ![SOURCE, TARGET].contains(host)) {
        world.cut(host, SOURCE);
        world.cut(host, TARGET);
    }
    begin_move(&mut world, SOURCE, TARGET);
    wait(&mut world, |world| !world.hand_overs().is_empty());
    world.run_for(500);
    assert!(owns(&world, TARGET) && !owns(&world, SOURCE));
    world
}

#[test]
fn a_target_in_the_minority_does_not_outbid_the_elected_replica() {
    for is_tie in [true, false] {
        let (mut world, later) = (moved_in_a_minority(), format!("{KEY}later"));
        if !is_tie {
            world.command(2, "BUMPEPOCH");
        }
        wait(&mut world, |world| world.takes_writes(HEIR));
        world.order(HEIR, &format!("SET {later} 1"));
        world.run_for(3000);
        assert_eq!(epoch(&world, HEIR) == epoch(&world, TARGET), is_tie);

        world.mend_network();
        world.run_for(6000);
        assert!(owns(&world, HEIR) && !owns(&world, TARGET), "tie: {is_tie}");
        assert!(world.has_key(HEIR, later.as_bytes()), "tie: {is_tie}");
    }
}
