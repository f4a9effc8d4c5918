//! Waits for a large cluster, and measures its bus.

use tessera_cluster::{Cluster, ClusterState, RoutingView};
use tessera_sim::Simulation;
use tessera_sim::invariants::agreement::disagreement;

/// The longest time that anything may take, in virtual milliseconds.
pub(crate) const LIMIT: u64 = 300_000;
/// The time between two looks at whether all nodes agree, in virtual milliseconds.
const LOOK_EVERY: u64 = 50;
/// The bus is measured for at least half the node timeout, in virtual milliseconds.
pub(crate) const WINDOW: u64 = 7600;

/// A time in which the bus is measured.
pub(crate) struct Window {
    pub(crate) start: u64,
    bytes: u64,
    packets: u64,
}

impl Window {
    pub(crate) fn open(sim: &Simulation) -> Window {
        let traffic = sim.bus_traffic();
        Window { start: sim.now, bytes: traffic.bytes, packets: traffic.packets }
    }

    /// Runs to the window's end, and gives what a running node has sent in a second. An event that
    /// has taken longer than [`WINDOW`] is measured over its whole time.
    pub(crate) fn close(self, sim: &mut Simulation) -> String {
        pass(sim, (self.start + WINDOW).saturating_sub(sim.now));
        let running = (0..sim.host_count()).filter_map(|host| sim.cluster(host)).count();
        let millis = sim.now - self.start;
        let rate = |count: u64| count as f64 * 1000.0 / millis as f64 / running as f64;
        let traffic = sim.bus_traffic();
        let (bytes, packets) =
            (rate(traffic.bytes - self.bytes), rate(traffic.packets - self.packets));
        format!("{:.1} kB/s, {packets:.0} packets/s", bytes / 1000.0)
    }
}

/// Lets time pass. The log is dropped on the way, since that of a large cluster takes gigabytes.
pub(crate) fn pass(sim: &mut Simulation, millis: u64) {
    let end = sim.now + millis;
    while sim.now < end {
        sim.run_until(end.min(sim.now + LOOK_EVERY));
        sim.log.clear();
    }
}

/// The time until a condition holds, which is looked at after each step; `None` at the limit.
pub(crate) fn wait(
    sim: &mut Simulation,
    step: u64,
    mut holds: impl FnMut(&mut Simulation) -> bool,
) -> Option<u64> {
    let start = sim.now;
    while !holds(sim) {
        if sim.now - start >= LIMIT {
            return None;
        }
        pass(sim, step);
    }
    Some(sim.now - start)
}

/// Whether all running nodes say yes. The node that said no last time, `next`, is asked first, so
/// most looks ask one node.
pub(crate) fn all_say(
    sim: &Simulation,
    next: &mut usize,
    says_yes: impl Fn(&Cluster) -> bool,
) -> bool {
    let mut hosts = (*next..sim.host_count()).chain(0..*next);
    let objector = hosts.find(|&host| sim.cluster(host).is_some_and(|node| !says_yes(node)));
    *next = objector.unwrap_or(0);
    objector.is_none()
}

/// The time until a condition holds in the views of all running nodes; `None` at the limit.
pub(crate) fn await_views(
    sim: &mut Simulation,
    step: u64,
    holds: impl Fn(&RoutingView) -> bool,
) -> Option<u64> {
    let mut next = 0;
    let says_yes = |node: &Cluster| node.routing_view().is_some_and(|view| holds(&view));
    wait(sim, step, |sim| all_say(sim, &mut next, says_yes))
}

/// Runs until all nodes agree. The costly full check runs only once all have the same members.
pub(crate) fn await_agreement(sim: &mut Simulation) {
    let mut next = 0;
    let agreed = wait(sim, LOOK_EVERY, |sim| {
        let members = sim.snapshot(0).expect("it runs").members;
        let is_same =
            |node: &Cluster| node.state() == ClusterState::Ok && node.snapshot().members == members;
        all_say(sim, &mut next, is_same) && disagreement(sim).is_none()
    });
    assert!(agreed.is_some(), "the nodes do not agree: {:?}", disagreement(sim));
}

pub(crate) fn seconds(millis: u64) -> String {
    format!("{:.2} s", millis as f64 / 1000.0)
}
