//! A firewall that refuses, between real processes in network namespaces. It needs root, `ip` and
//! `iptables`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::common::eventually;
use crate::network::{Block, Direction, Network, tessera};
use tessera_testkit::{Reply, Wire, field_of};

/// `cluster-node-timeout`.
const TIMEOUT: Duration = Duration::from_millis(2000);
/// How long both may take writes: the machine may be busy.
const MOMENT: Duration = Duration::from_millis(400);
/// How long a client waits for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_millis(300);

/// A client of one node that writes without end; gives when each write was taken.
struct Client {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Instant>>,
}

impl Client {
    fn start(address: SocketAddr, key: &'static str) -> Client {
        let stop = Arc::new(AtomicBool::new(false));
        let is_over = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let (mut wire, mut taken) = (None, Vec::new());
            while !is_over.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(2));
                if wire.is_none() {
                    wire = Wire::connect_to(address, REPLY_TIMEOUT).ok();
                }
                let Some(connected) = &mut wire else { continue };
                match connected.try_ask(&["SET", key, "value"]) {
                    Ok(Reply::Status(_)) => taken.push(Instant::now()),
                    Ok(_) => {}
                    Err(_) => wire = None,
                }
            }
            taken
        });
        Client { stop, thread }
    }

    fn stop(self) -> Vec<Instant> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("no client panics")
    }
}

#[test]
fn a_refused_primary_stops_before_it_is_replaced() {
    let timeout = format!("cluster-node-timeout {}", TIMEOUT.as_millis());
    let network = Network::start(tessera("server"), 1, &[&timeout, "target-sync-replicas 0"]);
    // A key of the first shard: slot 0 to 5460.
    const KEY: &str = "{t2}:key";
    let (mut primary, mut replica) = (1, 4);
    for direction in [Direction::In, Direction::Out] {
        // Given: clients on both sides, which the firewall does not know.
        let clients = [primary, replica].map(|node| Client::start(network.address(node), KEY));
        std::thread::sleep(Duration::from_secs(1));

        // When a firewall refuses what goes to a primary, or what comes from it.
        let refused_at = Instant::now();
        network.block(primary, &network.others(primary), direction, Block::Reset);

        // Then its replica takes over, and when it does, the primary takes no writes any more.
        eventually("the replica takes over", || {
            let role = field_of(&network.say(replica, "INFO replication").text(), "role");
            if role == "master" { Ok(()) } else { Err(role) }
        });
        std::thread::sleep(TIMEOUT);
        let [old, new] = clients.map(Client::stop);
        let (first, last) = (new[0], *old.last().expect("it served before"));
        println!(
            "{direction:?} refused: the old primary's last write after {:?}, the new one's first after {:?}",
            last - refused_at,
            first - refused_at
        );
        assert!(last > refused_at, "the client reached it");
        let both = last.saturating_duration_since(first);
        assert!(both <= MOMENT, "{direction:?}: two primaries for {both:?}");

        // And when the firewall is gone, it follows.
        network.lift(primary);
        eventually("the former primary follows", || {
            let text = network.say(primary, "INFO replication").text();
            let seen = ["role", "master_link_status"].map(|name| field_of(&text, name));
            if seen == ["slave", "up"] { Ok(()) } else { Err(format!("{seen:?}")) }
        });
        for node in network.nodes() {
            eventually("the cluster is well", || {
                let state = field_of(&network.say(node, "CLUSTER INFO").text(), "cluster_state");
                if state == "ok" { Ok(()) } else { Err(format!("{node}: {state}")) }
            });
        }
        (primary, replica) = (replica, primary);
    }
}
