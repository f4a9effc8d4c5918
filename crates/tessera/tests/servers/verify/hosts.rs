//! Six durable nodes on three hosts, each of which is lost and returns in turn.
//!
//! A round kills each host once and silences it once; `TESSERA_CRASH_ROUNDS` sets their number.
//! With `--nocapture` the test prints how soon writes resume.

use std::fs::File;
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use super::verifier::Verifier;
use crate::common::chance::rounds;
use crate::common::eventually;
use crate::network::{Network, PORT, tessera};
use crate::voters::run_well;
use tessera_testkit::{Wire, field_of};

const DIRECTIVES: &str = "--bind 0.0.0.0 --protected-mode no --cluster-enabled yes --io-threads 1 \
    --cluster-node-timeout 2000 --target-sync-replicas -1 --appendonly yes";

/// A key of each shard.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// A node's process, which is killed when this is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if it has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn addresses(network: &Network, hosts: &[u8]) -> Vec<SocketAddr> {
    let of_host = |&host: &u8| [PORT, PORT + 1].map(|port| (network.ip(host), port).into());
    hosts.iter().flat_map(of_host).collect()
}

/// Starts both nodes of a host, with the files that they have left.
fn boot(network: &Network, host: u8) -> Vec<Process> {
    let spawn = |address: SocketAddr| {
        let dir = network.dir().join(address.to_string());
        std::fs::create_dir_all(&dir).expect("writable");
        let log =
            || File::options().create(true).append(true).open(dir.join("log")).expect("writable");
        let mut command = network.command_in(host);
        command.args(tessera("server")).args(DIRECTIVES.split(' '));
        command.args(["--port", &address.port().to_string()]).current_dir(&dir);
        Process(command.stdin(Stdio::null()).stdout(log()).stderr(log()).spawn().expect("it runs"))
    };
    addresses(network, &[host]).into_iter().map(spawn).collect()
}

fn ask(address: SocketAddr, words: &[&str]) -> Result<String, String> {
    let wire = Wire::connect_to(address, Duration::from_secs(3));
    let reply = wire.and_then(|mut wire| wire.try_ask(words));
    reply.map(|reply| reply.text()).map_err(|why| format!("{address}: {why}"))
}

/// Waits until each shard has accepted a write on one of these nodes.
fn await_writes(nodes: &[SocketAddr]) {
    eventually("all shards accept writes", || {
        for key in KEYS {
            let replies: Vec<_> = nodes.iter().map(|&node| ask(node, &["SET", key, "1"])).collect();
            if !replies.contains(&Ok("OK".to_owned())) {
                return Err(format!("{key}: {replies:?}"));
            }
        }
        Ok(())
    });
}

/// Waits until the voters have settled, and each shard has its replica in sync.
fn await_redundancy(nodes: &[SocketAddr]) {
    let wanted = [
        ("cluster_state", "ok"),
        ("cluster_voter_rule", "named"),
        ("cluster_voters_settled", "1"),
        ("durable_writes", "yes"),
        ("sync_replicas", "1"),
    ];
    eventually("the cluster is ready for the next loss", || {
        for &node in nodes {
            let info = ask(node, &["CLUSTER", "INFO"])? + &ask(node, &["INFO", "replication"])?;
            if info.starts_with("LOADING")
                || wanted.iter().any(|(name, value)| field_of(&info, name) != *value)
            {
                return Err(format!("{node}: {info}"));
            }
        }
        Ok(())
    });
}

/// Causes a fault of a host, and waits until the other hosts serve all slots.
fn survive(network: &Network, host: u8, name: &str, fault: impl FnOnce()) {
    let is_primary = |node: &SocketAddr| {
        ask(*node, &["INFO", "replication"]).is_ok_and(|info| info.contains("role:master"))
    };
    let primaries = addresses(network, &[host]).into_iter().filter(is_primary).count();
    let begun = Instant::now();
    fault();
    await_writes(&addresses(network, &network.others(host)));
    let gap = begun.elapsed().as_millis();
    println!("host {host} with {primaries} primaries {name}: writes resume after {gap} ms");
}

#[test]
fn three_hosts_survive_the_loss_of_each_in_turn() {
    let network = Network::without_nodes(3);
    let mut hosts = [1, 2, 3].map(|host| (host, boot(&network, host)));
    let nodes = addresses(&network, &[1, 2, 3]);
    for &node in &nodes {
        eventually("the node has loaded its files", || match ask(node, &["PING"])? {
            reply if reply == "PONG" => Ok(()),
            reply => Err(reply),
        });
    }
    let places: Vec<String> = nodes.iter().map(SocketAddr::to_string).collect();
    run_well(&format!("apply create {} --cluster-replicas 1 --cluster-yes", places.join(" ")));
    await_redundancy(&nodes);

    for _ in 0..rounds(1) {
        let verifier =
            Verifier::start_with(network.dir(), nodes[0], &["--clients", "12", "-i", "0.02"]);
        for (host, processes) in &mut hosts {
            survive(&network, *host, "is killed", || processes.clear());
            *processes = boot(&network, *host);
            await_redundancy(&nodes);
        }
        for host in network.nodes() {
            survive(&network, host, "falls silent", || network.set_link(host, false));
            network.set_link(host, true);
            await_redundancy(&nodes);
        }
        verifier.interrupt().assert_clean();
    }
}
