//! A cluster with the default settings, which an operator forms.
//!
//! It idles, loses a primary and gets it back, moves slots, and at last loses 45 % of its primaries
//! at once. A second cluster with data and clients moves a slot as a whole.

use crate::Column;
use crate::watch::{LIMIT, WINDOW, Window, await_agreement, await_views, pass, seconds, wait};
use tessera_cluster::{Cluster, ClusterConfig, ClusterState, RoutingView};
use tessera_sim::{DataOptions, Setup, Simulation};
use tessera_slot::{NodeId, Slot, SlotSet};

/// The time between two moves of a resharding, in virtual milliseconds.
const MOVE_EVERY: u64 = 250;
/// The share of the primaries that die at once, in percent. The number is rounded down.
const MASS_PERCENT: usize = 45;

pub(crate) fn measure(setup: Setup, column: &mut Column) {
    let sim = &mut setup.formed(1, ClusterConfig::default());
    column.note("all know all others after CLUSTER MEET", seconds(sim.now));
    await_agreement(sim);
    column.note("all agree after CLUSTER MEET and REPLICATE", seconds(sim.now));

    pass(sim, 1000);
    let idle = Window::open(sim);
    column.note("a node sends while idle", idle.close(sim));

    fail_over(sim, setup, column);

    sim.start(0);
    let back = sim.now;
    await_agreement(sim);
    column.note("a restarted node has rejoined", seconds(sim.now - back));

    pass(sim, 1000);
    let resharding = Window::open(sim);
    reshard(sim, setup);
    column.note("a node sends during a resharding", resharding.close(sim));

    await_agreement(sim);
    fail_many(sim, setup, column);
}

/// Kills the primary of the first shard.
fn fail_over(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let replica = setup.shards;
    let successor = id(sim, replica);
    let window = Window::open(sim);
    sim.kill(0);
    wait(sim, 10, |sim| sim.takes_writes(replica)).expect("the replica takes over");
    let served = seconds(sim.now - window.start);
    column.note("a replica takes writes after its primary's process has died", served);
    await_views(sim, 10, |view| owns(view, successor, Slot::MIN)).expect("all hear of it");
    column.note("all nodes know the new primary", seconds(sim.now - window.start));
    column.note("a node sends during a failover", window.close(sim));
}

/// Moves slots for one window. The other shards give their last slot to the first in turn.
fn reshard(sim: &mut Simulation, setup: Setup) {
    let (to, sources) = (setup.shards, setup.shards - 1);
    for number in 0..(WINDOW / MOVE_EVERY) as usize {
        let from = 1 + number % sources;
        let slot = slot_at(setup.slots_of(from).1 - number / sources);
        let (source, target) = (id(sim, from), id(sim, to));
        let steps = [
            (to, format!("IMPORTING {source}")),
            (from, format!("MIGRATING {target}")),
            (to, format!("NODE {target}")),
            (from, format!("NODE {target}")),
        ];
        for (host, order) in steps {
            assert!(sim.set_slot(host, slot, &order), "SETSLOT {slot} {order} is refused");
            pass(sim, 1);
        }
        pass(sim, MOVE_EVERY - 4);
    }
}

/// Kills many primaries at once. They are those of the shards after the first.
fn fail_many(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let shards = 1..=setup.shards * MASS_PERCENT / 100;
    let successor = |shard| (id(sim, setup.shards + shard), slot_at(setup.slots_of(shard).0));
    let successors: Vec<(NodeId, Slot)> = shards.clone().map(successor).collect();
    let window = Window::open(sim);
    shards.for_each(|host| sim.kill(host));
    // A node that has not noticed anything yet says ok too, so the owners are checked as well.
    let serves = |view: &RoutingView| {
        view.state == ClusterState::Ok && successors.iter().all(|&(id, slot)| owns(view, id, slot))
    };
    let served = await_views(sim, 10, serves);
    let served = served.map_or_else(|| format!("over {}", seconds(LIMIT)), seconds);
    column.note("all slots are served after 45 % of the primaries have died", served);
    column.note("a node sends during that mass failure", window.close(sim));
}

/// Moves a slot that clients use. The oracle judges all that they were told.
pub(crate) fn measure_cutover(setup: Setup, column: &mut Column) {
    let sim = &mut setup.resumed_with_data(1, ClusterConfig::default(), DataOptions::default());
    pass(sim, 3000);
    let slot = sim.slots_in_use()[0];
    let has = |host: &usize| sim.cluster(*host).is_some_and(|it| it.claims().slots.contains(slot));
    let source = (0..setup.shards).find(has).expect("all slots are served");
    let successor = (source + 1) % setup.shards;
    let target = id(sim, successor);
    assert!(sim.move_slots(source, &SlotSet::from_iter([slot]), target));
    let is_paused = |reply: String| reply.contains("failover-");
    wait(sim, 1, |sim| sim.order(source, "CLUSTER GETSLOTMIGRATIONS").is_some_and(is_paused))
        .expect("the cutover begins");
    let paused = sim.now;
    let serves = |sim: &mut Simulation| {
        let view = sim.cluster(successor).and_then(Cluster::routing_view);
        view.is_some_and(|view| view.is_mine(slot) && !view.provisional.contains(slot))
    };
    let served = wait(sim, 1, serves).expect("it is confirmed");
    column.note("writes wait at the cutover of a slot", format!("{served} ms"));
    await_views(sim, 1, |view| owns(view, target, slot)).expect("all hear of it");
    column.note("all nodes know the slot's new owner", format!("{} ms", sim.now - paused));
    pass(sim, 500);
    sim.stop_clients();
    pass(sim, 500);
    let (violations, lost) = (sim.verdict(), sim.lost_writes());
    assert!(violations.is_empty() && lost.is_empty(), "{violations:?}, lost: {lost:?}");
}

fn owns(view: &RoutingView, node: NodeId, slot: Slot) -> bool {
    view.owner(slot).is_some_and(|owner| owner.id == node)
}

fn id(sim: &Simulation, host: usize) -> NodeId {
    sim.id(host).expect("it runs")
}

fn slot_at(index: usize) -> Slot {
    Slot::from_low_bits(index as u16)
}
