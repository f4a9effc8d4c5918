//! A cluster with autopilot and durable writes, in three zones.
//!
//! It forms by itself, idles, grows by a tenth and loses a zone. Clients read and write all the
//! while, and the oracle judges what they were told. Finally the zone returns.

use crate::Column;
use crate::watch::{LIMIT, Window, all_say, await_agreement, pass, seconds, wait};
use tessera_cluster::{AutopilotConfig, AutopilotState, Cluster, ClusterConfig};
use tessera_cluster::{SettingsKey, SlotUsage, ViewRole};
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{DataOptions, HostId, Outage, Setup, Simulation, Workload};
use tessera_slot::{SLOT_COUNT, Slot};

const ZONES: usize = 3;
const NODES_PER_MACHINE: usize = 4;
/// The time between two looks at the cluster, in virtual milliseconds.
const LOOK_EVERY: u64 = 100;
/// Unrelated nodes ping each other after the node timeout, or so many milliseconds for each node.
const PING_PER_NODE: u64 = 25;
/// A durable save takes so many milliseconds. The packets that arrive meanwhile share the next.
const SAVE_TIME: u64 = 10;
/// The average bytes of a slot. A node has room for twice its share.
const SLOT_BYTES: u64 = 10 << 20;

pub(crate) fn measure(setup: Setup, column: &mut Column) {
    let sim = &mut start(setup);
    await_shape(sim, setup);
    column.note("the cluster has formed", seconds(sim.now));
    sim.expect_durable(true);
    idle(sim, column);
    let setup = grow(sim, setup, column);
    lose_zone(sim, setup, column);

    assert_eq!(sim.read_all_keys(LIMIT), [""; 0]);
    let violations = sim.verdict();
    assert!(violations.is_empty(), "{violations:?}");
    column.note("anomalies that the clients saw", violations.len().to_string());

    bring_zone_back(sim, setup, column);
}

/// One more round of pings confirms the final state. A round is uneven, so it is measured whole.
fn idle(sim: &mut Simulation, column: &mut Column) {
    let round = ClusterConfig::default().node_timeout.max(PING_PER_NODE * sim.host_count() as u64);
    pass(sim, round);
    let window = Window::open(sim);
    pass(sim, round);
    column.note("a node sends while idle", window.close(sim));
}

fn start(setup: Setup) -> Simulation {
    let autopilot = AutopilotConfig {
        shards: Some(setup.shards as u16),
        replicas: Some(setup.replicas as u8),
        replace_after: 300_000,
        balances: true,
        least_replicas: 0,
        most_in_sync: usize::MAX,
        is_sync_eligible: true,
    };
    let config = ClusterConfig {
        settings_key: Some(SettingsKey::derive(b"the bus secret")),
        seeds: Simulation::seeds(0..ZONES),
        autopilot: Some(autopilot),
        ..ClusterConfig::default()
    };
    let options = DataOptions {
        workload: Workload::Strict,
        append_fsync: Some(AppendFsync::Always),
        is_durable: true,
        clients: 3,
        ..DataOptions::default()
    };
    let keys = Setup { shards: 4, replicas: 0 };
    let mut sim = Simulation::with_data(1, setup.nodes(), config, keys, options);
    sim.prints_log = std::env::var_os("TESSERA_SIM_LOG").is_some();
    for slot in Slot::all() {
        let bytes = SLOT_BYTES / 2 + sim.rng.below(SLOT_BYTES);
        sim.set_usage(slot, SlotUsage { bytes, load: 0 });
    }
    for host in 0..setup.nodes() {
        place(&mut sim, host, setup);
        sim.start(host);
    }
    sim
}

fn place(sim: &mut Simulation, host: HostId, setup: Setup) {
    let zone = host % ZONES;
    let machine = host / (ZONES * NODES_PER_MACHINE) * ZONES + zone;
    sim.place(host, machine, Some(zone));
    sim.set_disk_delay(host, SAVE_TIME);
    sim.set_memory_limit(host, 2 * SLOT_BYTES * (SLOT_COUNT / setup.shards) as u64);
}

/// The zone of autopilot's leader loses power, so its nodes fall silent.
fn lose_zone(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let leader = sim.cluster(0).and_then(|node| node.autopilot_status().leader);
    let leader = (0..sim.host_count()).find(|&host| sim.id(host) == leader).expect("one leads");
    let window = Window::open(sim);
    sim.lose_domain(leader, Outage::PowerCut);
    let served = wait(sim, LOOK_EVERY, |sim| acknowledging(sim) == setup.shards);
    let served = served.expect("the replicas take over");
    column.note("all shards acknowledge writes after a zone has lost power", seconds(served));
    column.note("a node sends meanwhile", window.close(sim));
}

fn bring_zone_back(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let back = sim.now;
    sim.heal();
    (0..sim.host_count()).for_each(|host| sim.set_disk_delay(host, SAVE_TIME));
    await_shape(sim, setup);
    column.note("the zone is back, and the primaries are spread again", seconds(sim.now - back));
    let spread = sim.now;
    await_agreement(sim);
    column.note("all nodes agree on every role after that", seconds(sim.now - spread));
}

fn grow(sim: &mut Simulation, setup: Setup, column: &mut Column) -> Setup {
    let grown = Setup { shards: setup.shards + setup.shards.div_ceil(10), ..setup };
    let window = Window::open(sim);
    for _ in setup.nodes()..grown.nodes() {
        let host = sim.add_idle_host();
        place(sim, host, setup);
        sim.start(host);
    }
    for host in 0..grown.nodes() {
        sim.configure(host, |config| {
            config.autopilot.iter_mut().for_each(|it| it.shards = Some(grown.shards as u16));
        });
    }
    await_shape(sim, grown);
    column.note("the cluster has grown by a tenth", seconds(sim.now - window.start));
    column.note("a node sends while it grows", window.close(sim));
    let bytes = |host| sim.usage_of(host).iter().map(|(_, usage)| usage.bytes).sum::<u64>();
    let shards: Vec<u64> = primaries(sim).map(bytes).collect();
    let fullest = shards.iter().copied().max().unwrap_or(0);
    let percent = 100 * fullest * shards.len() as u64 / shards.iter().sum::<u64>();
    column.note("the fullest shard against the average", format!("{percent} %"));
    grown
}

fn primaries(sim: &Simulation) -> impl Iterator<Item = HostId> {
    let has_slots = |node: &Cluster| node.claims().is_primary && !node.claims().slots.is_empty();
    (0..sim.host_count()).filter(move |&host| sim.cluster(host).is_some_and(has_slots))
}

fn acknowledging(sim: &Simulation) -> usize {
    primaries(sim).filter(|&host| sim.acknowledges_writes(host)).count()
}

/// Runs until autopilot has nothing left to do.
fn await_shape(sim: &mut Simulation, setup: Setup) {
    let is_idle = |node: &Cluster| {
        let status = node.autopilot_status();
        let has_place = !node.claims().slots.is_empty() || node.role() != ViewRole::Primary;
        status.state == AutopilotState::Idle && status.not_ready.is_none() && has_place
    };
    let mut next = 0;
    let took = wait(sim, LOOK_EVERY, |sim| {
        acknowledging(sim) == setup.shards && all_say(sim, &mut next, is_idle)
    });
    let status = sim.cluster(next).map(Cluster::autopilot_status);
    assert!(took.is_some(), "the cluster does not reach {setup:?}: {status:?}");
}
