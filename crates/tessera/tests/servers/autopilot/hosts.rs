//! The life of a secure cluster on three hosts, while clients verify transactions.
//!
//! With `--nocapture` the test prints how long each stage takes.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use tessera_client::info_field;

use super::restart::roll;
use crate::common::certificates::Certificates;
use crate::common::eventually;
use crate::network::{Network, PORT, signal, tessera};
use crate::verify::hosts::Process;
use crate::verify::verifier::Verifier;
use crate::voters::{run, run_well};

const DIRECTIVES: &str = "--bind 0.0.0.0 --port 0 --io-threads 1 --cluster-enabled yes \
    --cluster-autopilot yes --cluster-bus-secret 0123456789abcdef --cluster-shards 3 \
    --cluster-replicas 1 --requirepass sesame --primaryauth sesame --tls-cluster yes \
    --tls-replication yes --target-sync-replicas -1 --appendonly yes --cluster-node-timeout 5000";

/// Each look starts a process that connects to all nodes.
const LOOK_EVERY: Duration = Duration::from_millis(400);

struct Hosts {
    nodes: BTreeMap<SocketAddr, (u8, Process)>,
    certificates: Certificates,
    network: Network,
}

impl Hosts {
    fn dir(&self, address: SocketAddr) -> PathBuf {
        self.network.dir().join(address.to_string())
    }

    /// Starts a node, with the files that it has left.
    fn boot(&mut self, host: u8, port: u16) {
        let address = SocketAddr::from((self.network.ip(host), port));
        std::fs::create_dir_all(self.dir(address)).unwrap();
        let log = self.network.dir().join(format!("{address}.log"));
        let log = || File::options().create(true).append(true).open(&log).unwrap();
        let mut command = self.network.command_in(host);
        command.args(tessera("server")).args(DIRECTIVES.split(' '));
        command.args(self.certificates.options()).arg("--cluster-seeds");
        command.args(self.network.nodes().map(|seed| self.network.address(seed).to_string()));
        command.args(format!("--tls-port {port} --tls-proxy-port {}", port + 100).split(' '));
        command.current_dir(self.dir(address)).stdin(Stdio::null()).stdout(log()).stderr(log());
        self.nodes.insert(address, (host, Process(command.spawn().unwrap())));
    }

    /// The options with which the tools connect.
    fn login(&self) -> String {
        format!("{} -a sesame --no-auth-warning", self.certificates.cli_options("node").join(" "))
    }

    fn line(&self, subcommand: &str, more: &str) -> String {
        format!("{subcommand} {} {more} {}", self.network.address(1), self.login())
    }

    /// Waits until each of so many shards has an in-sync replica on another host, and no dead
    /// member is left.
    #[track_caller]
    fn await_shape(&self, stage: &str, shards: usize) {
        let begun = Instant::now();
        eventually(stage, || {
            std::thread::sleep(LOOK_EVERY);
            let (_, text) = run(&self.line("call", "info replication cluster_info --json"));
            // Standard error follows the JSON.
            let first = serde_json::Deserializer::from_str(&text).into_iter().next();
            let all: Value = first.and_then(Result::ok).ok_or(text)?;
            for address in self.nodes.keys() {
                let info = all["answers"][address.to_string()].as_str().unwrap_or_default();
                let is = |name, value: &str| info_field(info, name) == Some(value);
                let is_settled = is("cluster_state", "ok")
                    && is("cluster_size", &shards.to_string())
                    && is("cluster_known_nodes", &self.nodes.len().to_string())
                    && is("cluster_voters_settled", "1")
                    && !is("cluster_autopilot", "working")
                    && !is("master_host", &address.ip().to_string());
                if !is_settled {
                    return Err(format!("{address}: {info}"));
                }
            }
            let in_sync = all.to_string().matches("sync_state:in-sync").count();
            if in_sync == shards { Ok(()) } else { Err(all.to_string()) }
        });
        println!("{stage}: {} ms", begun.elapsed().as_millis());
    }
}

#[test]
fn a_secure_cluster_forms_heals_resizes_and_restarts_without_an_anomaly() {
    let network = Network::without_nodes(3);
    let certificates = Certificates::new(network.dir());
    let mut hosts = Hosts { nodes: BTreeMap::new(), certificates, network };
    for host in 1..=3 {
        (PORT..PORT + 2).for_each(|port| hosts.boot(host, port));
    }
    hosts.await_shape("form", 3);
    let options = format!("--transactions --keys 16 --clients 6 -i 0.05 {}", hosts.login());
    let options: Vec<&str> = options.split(' ').collect();
    let verifier = Verifier::start_with(hosts.network.dir(), hosts.network.address(1), &options);

    for host in 1..=3 {
        hosts.nodes.retain(|_, (other, _)| *other != host);
        for port in PORT..PORT + 2 {
            std::fs::remove_dir_all(hosts.dir((hosts.network.ip(host), port).into())).unwrap();
            hosts.boot(host, port);
        }
        hosts.await_shape(&format!("replace host {host}"), 3);
    }

    for (host, port) in [(1, PORT + 2), (2, PORT + 2), (3, PORT + 2), (1, PORT + 3)] {
        hosts.boot(host, port);
    }
    for shards in [5, 2] {
        run_well(&hosts.line("config", &format!("set cluster-shards {shards}")));
        hosts.await_shape(&format!("resize to {shards} shards"), shards);
    }

    let dir = hosts.network.dir().to_owned();
    let arguments = format!("{} {}", hosts.network.address(1), hosts.login());
    let (is_well, text) = roll(&dir, &arguments, |address, _| {
        let (host, mut process) = hosts.nodes.remove(&address).unwrap();
        signal(&process.0, Signal::TERM);
        let status = process.0.wait().unwrap();
        hosts.boot(host, address.port());
        status.success()
    });
    assert!(is_well && text.contains("10 nodes were restarted"), "{text}");
    hosts.await_shape("settle after the restart", 2);
    verifier.interrupt().assert_clean();
    for &address in hosts.nodes.keys() {
        assert!(!hosts.dir(address).join("set-aside").exists(), "{address} has set data aside");
    }
}
