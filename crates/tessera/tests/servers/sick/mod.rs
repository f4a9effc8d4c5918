//! Sick hosts, damaged files and copied disks, in a durable cluster with autopilot.
//!
//! It has one shard, and one node on each of three hosts. Further hosts are for copies.

mod files;
mod handovers;
mod hosts;
mod identities;
mod network_disk;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::Signal;
use tessera_client::info_field;

use crate::common::http::get_at;
use crate::common::{eventually, installed};
use crate::network::{Network, PORT, signal, tessera};
use crate::verify::hosts::Process;
use tessera_testkit::{Reply, patiently};

const DIRECTIVES: &str = "--bind 0.0.0.0 --protected-mode no --io-threads 1 --cluster-enabled yes \
    --cluster-autopilot yes --cluster-bus-secret 0123456789abcdef --cluster-shards 1 \
    --target-sync-replicas -1 --appendonly yes --appendfsync always --cluster-node-timeout 3000 \
    --proxy-port 7100";
const TWO_COPIES: &str = "--cluster-replicas 1";
const THREE_COPIES: &str = "--cluster-replicas 2 --min-sync-replicas 1";
const METRICS_PORT: u16 = 9121;
const FIRST_HOSTS: [u8; 3] = [1, 2, 3];

/// Compiles `faults.c` into a directory.
pub(crate) fn build_library(dir: &Path) -> PathBuf {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/sick/faults.c");
    let library = dir.join("faults.so");
    let mut command = Command::new(installed("cc"));
    command.args(["-shared", "-fPIC", "-o"]).arg(&library).args([source, "-ldl"]);
    assert!(command.status().expect("it runs").success(), "the library does not compile");
    library
}

struct Hosts {
    nodes: BTreeMap<u8, Process>,
    directives: String,
    library: PathBuf,
    /// The number of acknowledged keys, which are named `k0`, `k1` and so on.
    written: usize,
    network: Network,
}

impl Hosts {
    /// Makes so many hosts, on which nothing runs yet.
    fn new(count: u8, shape: &str) -> Hosts {
        let network = Network::without_nodes(count);
        let seeds = FIRST_HOSTS.map(|host| network.address(host).to_string()).join(" ");
        let ports = format!("--port {PORT} --metrics-port {METRICS_PORT}");
        let directives = format!("{DIRECTIVES} {ports} {shape} --cluster-seeds {seeds}");
        let library = build_library(network.dir());
        Hosts { nodes: BTreeMap::new(), directives, library, written: 0, network }
    }

    /// A settled cluster with a few keys.
    #[track_caller]
    fn start(count: u8, shape: &str) -> Hosts {
        let mut hosts = Hosts::new(count, shape);
        hosts.form();
        hosts
    }

    #[track_caller]
    fn form(&mut self) {
        FIRST_HOSTS.into_iter().for_each(|host| self.boot(host));
        self.await_settled();
        self.write(&FIRST_HOSTS);
    }

    fn dir(&self, host: u8) -> PathBuf {
        let dir = self.network.dir().join(host.to_string()).join("data");
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    fn log(&self, host: u8) -> String {
        std::fs::read_to_string(self.dir(host).with_file_name("log")).unwrap_or_default()
    }

    #[track_caller]
    fn await_log(&self, host: u8, text: &str) {
        patiently(text, || self.log(host).contains(text).then_some(()).ok_or(String::new()));
    }

    /// Starts a host's node, with the files that it has left.
    fn boot(&mut self, host: u8) {
        let log = self.dir(host).with_file_name("log");
        let log = || File::options().create(true).append(true).open(&log).unwrap();
        let mut command = self.network.command_in(host);
        command.args(tessera("server")).args(self.directives.split(' '));
        command.env("LD_PRELOAD", &self.library);
        command.current_dir(self.dir(host)).stdin(Stdio::null()).stdout(log()).stderr(log());
        self.nodes.insert(host, Process(command.spawn().unwrap()));
    }

    fn kill(&mut self, host: u8) {
        self.nodes.remove(&host).expect("it runs");
    }

    /// Sends SIGTERM to these hosts' nodes, and waits for their ends.
    fn stop(&mut self, hosts: &[u8]) {
        hosts.iter().for_each(|host| signal(&self.nodes[host].0, Signal::TERM));
        for host in hosts {
            assert!(self.nodes.remove(host).unwrap().0.wait().unwrap().success());
        }
    }

    fn set_fault(&self, host: u8, name: &str, millis: u64) {
        std::fs::write(self.dir(host).join(name), millis.to_string()).unwrap();
    }

    /// A field of INFO; empty if the node does not reply.
    fn info(&self, host: u8, field: &str) -> String {
        let reply = self.network.ask(host, "INFO replication cluster_info stats");
        let text = reply.map(|reply| reply.text()).unwrap_or_default();
        info_field(&text, field).unwrap_or_default().to_owned()
    }

    /// Why a host's node is not ready.
    fn readiness(&self, host: u8) -> Result<(), String> {
        match get_at((self.network.ip(host), METRICS_PORT).into(), "/readyz") {
            Ok((200, _)) => Ok(()),
            Ok((_, why)) => Err(format!("host {host}: {why}")),
            Err(why) => Err(format!("host {host}: {why}")),
        }
    }

    #[track_caller]
    fn await_unready(&self, host: u8, reason: &str) {
        eventually(reason, || match self.readiness(host) {
            Err(why) if why.contains(reason) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }

    /// Waits until all running nodes are ready, and autopilot is idle.
    #[track_caller]
    fn await_settled(&self) {
        patiently("the cluster has settled", || {
            for &host in self.nodes.keys() {
                self.readiness(host)?;
                let fields = [("cluster_autopilot", "idle"), ("cluster_voters_settled", "1")];
                self.network.has(host, "CLUSTER INFO", &fields)?;
            }
            Ok(())
        });
    }

    /// A running host whose node has this `sync_state`, and the shard's data.
    #[track_caller]
    fn find(&self, state: &str) -> u8 {
        eventually(state, || {
            let has_keys = |host| self.network.ask(host, "DBSIZE").is_ok_and(|it| it.integer() > 0);
            let mut hosts = self.nodes.keys().copied();
            let found = hosts.find(|&it| self.info(it, "sync_state") == state && has_keys(it));
            found.ok_or(String::new())
        })
    }

    /// The primary, an in-sync replica, and the third of the first hosts.
    #[track_caller]
    fn roles(&self) -> [u8; 3] {
        let (primary, replica) = (self.find("leading"), self.find("in-sync"));
        [primary, replica, FIRST_HOSTS.iter().sum::<u8>() - primary - replica]
    }

    /// Writes ten more keys to whichever of these hosts acknowledges them.
    #[track_caller]
    fn write(&mut self, hosts: &[u8]) {
        for _ in 0..10 {
            self.ask_any(hosts, &format!("SET k{0} value-{0}", self.written));
            self.written += 1;
        }
    }

    #[track_caller]
    fn ask_any(&self, hosts: &[u8], line: &str) -> Reply {
        eventually(line, || {
            let mut errors = String::new();
            for &host in hosts {
                match self.network.ask(host, line) {
                    Ok(reply) => return Ok(reply),
                    Err(why) => errors += &why,
                }
            }
            Err(errors)
        })
    }

    /// One of these hosts must serve every acknowledged write.
    #[track_caller]
    fn assert_serves_all(&self, hosts: &[u8]) {
        for number in 0..self.written {
            let reply = self.ask_any(hosts, &format!("GET k{number}"));
            assert_eq!(reply, Reply::Bulk(format!("value-{number}").into()), "k{number}");
        }
    }

    /// The words of a subcommand of `tessera cluster` for a host.
    fn line(&self, subcommand: &str, host: u8) -> String {
        format!("{subcommand} {}", self.network.address(host))
    }

    /// Waits for the first folder in a host's `set-aside` that has this file.
    #[track_caller]
    fn await_set_aside(&self, host: u8, file: &str) -> PathBuf {
        eventually("data is set aside", || {
            let folders = std::fs::read_dir(self.dir(host).join("set-aside"));
            let mut folders = folders.map_err(|why| why.to_string())?.map(|it| it.unwrap().path());
            folders.find(|folder| folder.join(file).exists()).ok_or(String::new())
        })
    }
}

/// Copies the files of a directory, as a snapshot of its disk would.
fn copy_files(from: &Path, to: &Path) {
    eventually("no file is replaced during the copy", || {
        _ = std::fs::remove_dir_all(to);
        let status = Command::new("cp").arg("-r").args([from, to]).status().unwrap();
        status.success().then_some(()).ok_or(String::new())
    });
}
