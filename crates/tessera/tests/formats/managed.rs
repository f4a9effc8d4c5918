//! The files of a cluster with autopilot, its dated backups, and a directory of `cluster init`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::variable;
use crate::common::autopilot::status;
use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually};
use crate::fixture::{Fixture, NODES, copies};
use crate::moves::get;
use tessera_testkit::{Reply, Server, field_of, join, start};

/// The keys are `key:0` and so on, and each has its number as its value.
const KEYS: i64 = 60;

/// Runs the program in the copy, and returns its output. It must succeed.
#[track_caller]
fn tool(fixture: &Fixture, line: &str) -> String {
    let mut command = Command::new(TESSERA);
    command.args(line.split(' ')).current_dir(fixture.dir()).stdin(Stdio::null());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn assert_keys(node: &Server) {
    for number in 0..KEYS {
        let value = eventually("the key is served", || get(node.port, &format!("key:{number}")));
        assert_eq!(value, Reply::Bulk(number.to_string().into()));
    }
}

/// The node's own configuration must have the user `retired`, whose deletion is shared.
fn assert_shared_settings(node: &Server) {
    let mut wire = node.wire();
    for (name, value) in [("maxmemory", "1073741824"), ("slowlog-max-len", "77")] {
        assert_eq!(wire.ask(&["CONFIG", "GET", name]).array()[1].text(), value);
    }
    assert!(wire.say("AUTH retired any").is_error("WRONGPASS"));
    assert_eq!(wire.say("ACL DRYRUN app GET key:1").text(), "OK");
    assert_eq!(wire.say("AUTH app secret").text(), "OK");
    assert!(wire.say("GET other").is_error("NOPERM"));
    assert!(wire.say("DEL key:1").is_error("NOPERM"));
}

#[test]
fn a_node_keeps_its_slot_versions_voters_and_shared_settings() {
    for fixture in copies("drain", 4) {
        // It runs alone, so it can learn nothing.
        let name = format!("{}/nodes.conf", fixture.port);
        let before = fixture.text(&name);
        let node = fixture.start_node(fixture.port, "server redis.conf");
        fs::remove_file(fixture.dir().join(&name)).unwrap();
        node.run_all(&["CLUSTER SAVECONFIG"]);
        let after = fixture.text(&name);
        for name in ["slotVersions", "slotRecords", "voters", "clusterId", "lastBackup"] {
            assert_eq!(variable(&after, name), variable(&before, name), "{name}");
        }

        let info = node.say("CLUSTER INFO").text();
        assert_eq!(field_of(&info, "cluster_id"), variable(&before, "clusterId"));
        assert_eq!(field_of(&info, "cluster_voter_rule"), "named");
        let voters = field_of(&info, "cluster_voters");
        assert!(voters.split(',').count() >= 3, "{voters}");
        assert!(voters.split(',').all(|voter| variable(&before, "voters").contains(voter)));
        assert_shared_settings(&node);
    }
}

#[test]
fn autopilot_finishes_an_interrupted_drain_with_all_keys() {
    for fixture in copies("drain", 4) {
        let before = fixture.text(&format!("{}/nodes.conf", fixture.port));
        assert!(variable(&before, "slotVersions").contains(".released."), "no handover is open");

        let args = "server redis.conf --sync-replica-timeout 10000";
        let ports = fixture.port..fixture.port + NODES;
        let nodes: Vec<Server> = std::thread::scope(|scope| {
            let fixture = &fixture;
            let start = |port| scope.spawn(move || fixture.start_node(port, args));
            let starting: Vec<_> = ports.map(start).collect();
            starting.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        let drained = eventually("the first node's shard is drained", || {
            let drained = status(&nodes[0], "drained");
            if drained.len() == 2 { Ok(drained) } else { Err(status(&nodes[0], "text").concat()) }
        });
        assert!(drained.contains(&nodes[0].id()));
        assert_keys(&nodes[0]);
        eventually("the other nodes have two copies of each key", || {
            let sum: i64 = nodes.iter().map(|node| node.say("DBSIZE").integer()).sum();
            if sum == 2 * KEYS { Ok(()) } else { Err(sum.to_string()) }
        });
        for node in nodes.iter().filter(|node| drained.contains(&node.id())) {
            assert_eq!((slots_of(node), node.say("DBSIZE").integer()), (0, 0));
        }
        nodes.iter().for_each(assert_shared_settings);
    }
}

#[test]
fn the_newest_dated_backup_restores_keys_and_settings_and_the_series_continues() {
    for fixture in copies("dated", 4) {
        assert!(tool(&fixture, "check-backup .").contains("backup-000002-"));
        let flags = "--cluster-enabled yes --cluster-shared-settings yes \
                     --cluster-bus-secret 0123456789abcdef --user retired on nopass";
        let (_temp, node) = start(&flags.split(' ').collect::<Vec<_>>());
        join(&[&node]);
        eventually("it shares settings", || match node.say("CONFIG SHARED SET hz 10") {
            Reply::Error(text) => Err(text),
            _ => Ok(()),
        });
        tool(&fixture, &format!("cluster restore 127.0.0.1:{} . --settings", node.port));
        assert_keys(&node);
        assert_eq!(node.say("DBSIZE").integer(), KEYS);
        assert_shared_settings(&node);

        tool(&fixture, &format!("cluster backup 127.0.0.1:{} . --keep 3", node.port));
        assert!(tool(&fixture, "check-backup .").contains("backup-000003-"));
    }
}

/// Starts the first node of a host in that host's folder, with only its client and bus ports.
fn start_host(fixture: &Fixture, host: &str) -> Server {
    let folder = fixture.dir().join(host);
    for name in ["common.conf", "20100.conf"] {
        let text = fs::read_to_string(folder.join(name)).unwrap();
        let text = text.replace(&format!("/var/lib/tessera/{}", fixture.port), ".");
        fs::write(folder.join(name), text.replace("/etc/tessera", ".")).unwrap();
    }
    let port = fixture.port + 1;
    let line = format!(
        "server 20100.conf --bind {host} --port {port} --tls-proxy-port 0 --metrics-port 0"
    );
    Server::run(Path::new(TESSERA), line.split(' ').map(str::to_owned).collect(), port, folder)
}

#[test]
fn an_init_directory_renews_its_certificates_adds_a_host_and_starts_a_node() {
    for fixture in copies("init", 4) {
        let kept = || ["ca.key", "cluster.json", "127.0.0.1/node.key"].map(|it| fixture.text(it));
        let before = kept();
        let authority = fixture.text("ca.crt");
        let certificate = fixture.text("127.0.0.1/node.crt");
        // Renewing first lets this test pass after the recorded certificates have expired.
        tool(&fixture, "cluster init . --renew");
        tool(&fixture, "cluster init . 127.0.0.4");
        assert_eq!(kept(), before);
        assert_eq!(fixture.text("127.0.0.1/node.crt.1"), certificate);
        assert_eq!(fixture.text("127.0.0.4/common.conf"), fixture.text("127.0.0.1/common.conf"));
        let added = fixture.text("127.0.0.4/20101.conf");
        assert!(added.contains("cluster-seeds 127.0.0.1:20100 127.0.0.2:20100"), "{added}");

        // A client connects with the recorded options, password and authority.
        fs::write(fixture.dir().join("ca.crt"), authority).unwrap();
        let node = start_host(&fixture, "127.0.0.1");
        assert!(node.say("DBSIZE").is_error("NOAUTH"));
        for (name, value) in [("availability-zone", "a"), ("cluster-autopilot", "yes")] {
            let reply = tool(&fixture, &format!("cli --options tools.conf CONFIG GET {name}"));
            assert_eq!(reply, format!("{name}\n{value}\n"));
        }
    }
}
