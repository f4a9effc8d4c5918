//! No way to start Tessera loses an acknowledged write to `kill -9` or to a partition. Each runs
//! with its own files and arguments, in network namespaces.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tessera_client::info_field;

use crate::common::certificates::Certificates;
use crate::common::{TESSERA, eventually};
use crate::deployment::chart::{parse, render};
use crate::network::{Block, Direction, Network};
use crate::verify::hosts::Process;

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging");
const KEY: &str = "counter";

/// The host of a node, and its client port.
type Node = (u8, u16);

struct Deployment {
    processes: Vec<Process>,
    /// The command line of each host.
    commands: Vec<Vec<String>>,
    nodes: Vec<Node>,
    /// The options with which `tessera cli` connects.
    login: Vec<String>,
    network: Network,
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn packaged(file: &str) -> String {
    fs::read_to_string(Path::new(PACKAGING).join(file)).unwrap()
}

impl Deployment {
    /// Hosts that each have a node on port 6379, and no command yet.
    fn on(hosts: u8) -> Deployment {
        let network = Network::without_nodes(hosts);
        let nodes = network.nodes().map(|host| (host, 6379)).collect();
        Deployment { processes: vec![], commands: vec![], nodes, login: vec![], network }
    }

    fn dir(&self, host: u8) -> PathBuf {
        let dir = self.network.dir().join(host.to_string());
        fs::create_dir_all(&dir).unwrap();
        dir
    }

    fn start(&mut self) {
        for (host, words) in (1..).zip(&self.commands) {
            let log = self.dir(host).join("log");
            let log = || File::options().create(true).append(true).open(&log).unwrap();
            let mut command = self.network.command_in(host);
            command.args(words).current_dir(self.dir(host)).stdin(Stdio::null());
            self.processes.push(Process(command.stdout(log()).stderr(log()).spawn().unwrap()));
        }
    }

    fn cli(&self, (host, port): Node, line: &str) -> Command {
        let mut command = self.network.command_in(host);
        command.args([TESSERA, "cli"]).args(&self.login).stdin(Stdio::null());
        command.args(words(&format!("-h 127.0.0.1 -p {port} {line}")));
        command
    }

    fn ask(&self, node: Node, line: &str) -> String {
        String::from_utf8(self.cli(node, line).output().unwrap().stdout).unwrap()
    }

    fn pid(&self, node: Node) -> Option<Pid> {
        Pid::from_raw(info_field(&self.ask(node, "INFO server"), "process_id")?.parse().ok()?)
    }

    /// Kills the commands, and the nodes that they have started.
    fn kill(&mut self) {
        let pids: Vec<Pid> = self.nodes.iter().filter_map(|node| self.pid(*node)).collect();
        // Fails only for a process that has ended already.
        pids.into_iter().for_each(|pid| _ = kill_process(pid, Signal::KILL));
        self.processes.clear();
    }

    /// The first of these nodes that serves the counter, and its value there.
    fn counter(&self, nodes: &[Node]) -> (Node, u64) {
        eventually("the counter is served", || {
            let mut replies = String::new();
            for &node in nodes {
                let reply = self.ask(node, &format!("INCRBY {KEY} 0"));
                match reply.trim().parse() {
                    Ok(value) => return Ok((node, value)),
                    Err(_) => replies += &reply,
                }
            }
            Err(replies)
        })
    }

    /// Increments the counter before and during a fault, which returns the nodes that are left.
    fn assert_survives(&mut self, fault: impl FnOnce(&mut Deployment, Node) -> Vec<Node>) {
        let primary = eventually("a cluster has a replica in sync", || {
            let (primary, _) = self.counter(&self.nodes);
            let info = self.ask(primary, "INFO replication");
            let is_ready = self.nodes.len() == 1
                || info_field(&info, "durable_writes") == Some("yes")
                    && info_field(&info, "sync_set").is_some_and(|set| set.contains(','));
            is_ready.then_some(primary).ok_or(info)
        });
        let file = self.network.dir().join("replies");
        let mut writer = self.cli(primary, &format!("-r -1 INCR {KEY}"));
        let writer = writer.stdout(File::create(&file).unwrap()).stderr(Stdio::null()).spawn();
        let writer = Process(writer.unwrap());
        let replies = || {
            let text = fs::read_to_string(&file).unwrap();
            text.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u64>>()
        };
        eventually("writes succeed", || (replies().len() > 100).then_some(()).ok_or(String::new()));

        let left = fault(self, primary);
        self.counter(&left);
        // The writer may have reconnected to a restarted node. A loss then shows as a repetition.
        drop(writer);
        let (node, value) = self.counter(&left);
        let mut values = replies();
        values.push(value + 1);
        let lost = values.array_windows().find(|[before, after]| after <= before);
        assert_eq!(lost, None, "writes to {primary:?} are lost on {node:?}, among {left:?}");
    }

    /// Cuts a node off from all others. Its clients still reach it.
    fn isolate(&self, node @ (host, port): Node) {
        if self.commands.len() > 1 {
            let others = self.network.others(host);
            return self.network.block(host, &others, Direction::Both, Block::Drop);
        }
        // On one host, its links are told apart by their ports, and its new ones by their source.
        let run = |line: &str| {
            let output = self.network.command_in(host).args(words(line)).output().unwrap();
            assert!(output.status.success(), "{line}");
            String::from_utf8(output.stdout).unwrap()
        };
        run("iptables -w -N cut");
        let rule = |rule: &str| run(&format!("iptables -w -A cut -p tcp {rule}"));
        let own = format!("pid={},", self.pid(node).unwrap().as_raw_nonzero());
        assert_eq!(self.ask(node, "CONFIG SET bind-source-addr 127.0.0.9"), "OK\n");
        let clients = self.ask(node, "CLIENT LIST");
        let writer = clients.lines().find(|line| line.contains(" cmd=incr ")).unwrap();
        let writer = writer.split(' ').find_map(|field| field.strip_prefix("addr=127.0.0.1:"));
        rule(&format!("-m multiport --ports {} -j ACCEPT", writer.unwrap()));
        rule("-s 127.0.0.9 -j DROP");
        rule(&format!("-m multiport --ports {port} -j DROP"));
        let sockets = run("ss -Htanp");
        for line in sockets.lines().filter(|line| line.contains(&own)) {
            let port = |at| line.split_whitespace().nth(at).unwrap().rsplit(':').next().unwrap();
            if port(4) == "*" {
                rule(&format!("-m multiport --ports {} -j DROP", port(3)));
                continue;
            }
            // A connection to another node may get the same source port.
            for (from, to) in [(port(3), port(4)), (port(4), port(3))] {
                rule(&format!("--sport {from} --dport {to} -j DROP"));
            }
        }
        // All at once, or the primary would remove its replica from the in-sync set first.
        run("iptables -w -A INPUT -j cut");
    }

    fn assert_loses_nothing(mut self) {
        self.start();
        self.assert_survives(|this, _| {
            this.kill();
            this.start();
            this.nodes.clone()
        });
        if self.nodes.len() == 1 {
            return;
        }
        self.assert_survives(|this, primary| {
            // Only to save time.
            for &node in &this.nodes {
                assert_eq!(this.ask(node, "CONFIG SET cluster-node-timeout 4000"), "OK\n");
            }
            this.isolate(primary);
            this.nodes.iter().copied().filter(|node| *node != primary).collect()
        });
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        self.network.nodes().for_each(|host| self.network.lift(host));
        self.kill();
    }
}

/// One shard on three pods, with the directives and arguments of these Kubernetes objects.
fn pods(objects: &[Value], uses_tls: bool) -> Deployment {
    let find = |kind: &str| objects.iter().find(|object| object["kind"] == kind).unwrap();
    let config = find("ConfigMap")["data"]["tessera.conf"].as_str().unwrap();
    let args = &find("StatefulSet")["spec"]["template"]["spec"]["containers"][0]["args"];
    let args: Vec<String> = serde_json::from_value(args.clone()).unwrap();
    let mut pods = Deployment::on(3);
    let certificates = Certificates::new(pods.network.dir());
    pods.login = words("-a sesame --no-auth-warning");
    pods.login.extend(certificates.cli_options("node").into_iter().filter(|_| uses_tls));
    for host in pods.network.nodes() {
        fs::write(pods.dir(host).join("tessera.conf"), config.replace("dir /data\n", "")).unwrap();
        let variables = [
            ("/etc/tessera/", String::new()),
            ("$(POD_IP)", pods.network.ip(host).to_string()),
            ("$(POD_NAME)", format!("pod{host}")),
            ("$(NODE_NAME)", format!("machine{host}")),
            ("$(ZONE)", String::new()),
            ("$(CORES)", "1".to_owned()),
        ];
        let expand = |arg: &String| {
            variables.iter().fold(arg.clone(), |arg, (name, value)| arg.replace(name, value))
        };
        let mut command = words("env PASSWORD=sesame REDISCLI_AUTH=sesame BUS_SECRET=0123456789ab");
        command.push(TESSERA.to_owned());
        command.extend(args.iter().map(expand));
        // There is no DNS.
        command.extend(words("--cluster-shards 1 --cluster-preferred-endpoint-type ip"));
        command.push("--cluster-seeds".to_owned());
        command.extend(pods.network.nodes().map(|seed| format!("{}:6379", pods.network.ip(seed))));
        command.extend(certificates.options().into_iter().filter(|_| uses_tls));
        pods.commands.push(command);
    }
    pods
}

#[test]
fn up_loses_nothing() {
    let mut up = Deployment::on(1);
    up.commands.push(vec![TESSERA.to_owned(), "up".to_owned()]);
    up.nodes = (7000..7006).map(|port| (1, port)).collect();
    up.assert_loses_nothing();
}

#[test]
fn the_files_of_init_lose_nothing() {
    let mut hosts = Deployment::on(3);
    let root = hosts.network.dir().join("cluster");
    let mut init = Command::new(TESSERA);
    init.args(words("cluster init --shards 1 --config-dir /HOST --data-dir /HOST")).arg(&root);
    init.args(hosts.network.nodes().map(|host| hosts.network.ip(host).to_string()));
    assert!(init.output().unwrap().status.success());
    for host in hosts.network.nodes() {
        let folder = root.join(hosts.network.ip(host).to_string());
        fs::create_dir(folder.join("6379")).unwrap();
        for file in ["common.conf", "6379.conf"].map(|name| folder.join(name)) {
            let text = fs::read_to_string(&file).unwrap();
            fs::write(file, text.replace("/HOST", folder.to_str().unwrap())).unwrap();
        }
        hosts.commands.push(unit_command("tessera@.service", &folder.join("6379.conf")));
    }
    let tools = fs::read_to_string(root.join("tools.conf")).unwrap();
    let password = tools.lines().find_map(|line| line.strip_prefix("--pass ")).unwrap();
    hosts.login = words(&format!("-a {password} --no-auth-warning --tls --cacert"));
    hosts.login.push(root.join("ca.crt").display().to_string());
    hosts.assert_loses_nothing();
}

/// The command of a systemd unit, with this program and configuration file.
fn unit_command(unit: &str, config: &Path) -> Vec<String> {
    let unit = packaged(unit);
    let mut command = words(unit.lines().find_map(|it| it.strip_prefix("ExecStart=")).unwrap());
    (command[0], command[2]) = (TESSERA.to_owned(), config.display().to_string());
    command
}

#[test]
fn the_package_loses_nothing() {
    let mut host = Deployment::on(1);
    host.commands.push(unit_command("tessera.service", &Path::new(PACKAGING).join("server.conf")));
    host.assert_loses_nothing();
}

#[test]
fn the_image_loses_nothing() {
    let file = packaged("Dockerfile");
    let command = file.lines().find_map(|line| line.strip_prefix("CMD ")).unwrap();
    let mut command: Vec<String> = serde_json::from_str(command).unwrap();
    command.insert(0, TESSERA.to_owned());
    let mut container = Deployment::on(1);
    container.commands.push(command);
    container.assert_loses_nothing();
}

#[test]
fn the_chart_loses_nothing() {
    pods(&render("lookupZones=false"), true).assert_loses_nothing();
}

#[test]
fn the_manifest_loses_nothing() {
    pods(&parse(&packaged("kubernetes/tessera.yaml")), false).assert_loses_nothing();
}
