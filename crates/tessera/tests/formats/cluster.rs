//! The files of a cluster: nodes.conf, its journal, `up`'s directory, backups and transactions.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually};
use crate::fixture::{Fixture, NODES, copies};
use tessera_testkit::{Cluster, Reply, Server, Wire, await_well, field_of};

/// A key of each of the three shards, in their order.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// The nodes in a nodes.conf, without their ping times, link states and failure flags.
fn nodes_in(text: &str) -> BTreeSet<String> {
    let lasting_part = |line: &str| {
        let line = line.replace(",fail?", "").replace(",fail", "");
        let words: Vec<&str> = line.split(' ').collect();
        [&words[..4], &words[6..7], &words[8..]].concat().join(" ")
    };
    text.lines().filter(|line| !line.starts_with("vars ")).map(lasting_part).collect()
}

/// A variable of a nodes.conf.
#[track_caller]
pub(crate) fn variable<'a>(text: &'a str, name: &str) -> &'a str {
    text.split_whitespace().skip_while(|word| *word != name).nth(1).expect(name)
}

#[test]
fn nodes_conf_keeps_its_nodes_epochs_and_registers() {
    for fixture in copies("up", 1) {
        // This node has voted, and is now a replica. It runs alone, so it can learn nothing.
        let name = format!("{}/nodes.conf", fixture.port);
        let before = fixture.text(&name);
        let mut node = fixture.start_node(fixture.port, "server redis.conf");
        fs::remove_file(fixture.dir().join(&name)).unwrap();
        node.run_all(&["CLUSTER SAVECONFIG"]);
        // Without `appendfsync always`, a replica writes `keptCopy` only at a clean shutdown.
        node.signal(Signal::TERM);
        assert!(node.await_end().success());
        let after = fixture.text(&name);

        assert_eq!(nodes_in(&after).len(), usize::from(NODES));
        assert_eq!(nodes_in(&after), nodes_in(&before));
        for name in ["currentEpoch", "lastVoteEpoch"] {
            assert_ne!(variable(&before, name), "0");
            assert_eq!(variable(&after, name), variable(&before, name));
        }
        // The node has verified it.
        assert_eq!(before.contains(" checksum "), fixture.format >= 5);
        if fixture.format >= 3 {
            assert_eq!(variable(&after, "inSync"), variable(&before, "inSync"));
            let [old, new] = [&before, &after].map(|text| variable(text, "keptCopy"));
            assert_eq!(new.split(':').next(), old.split(':').next(), "it keeps its incarnation");
        }
    }
}

#[test]
fn a_journal_has_the_changes_that_nodes_conf_lacks() {
    // The journal keeps its recorded port, but it names no other node that could be contacted.
    for fixture in copies("journal", 2) {
        let before = fixture.text("nodes.conf");
        assert!(!before.contains(" 0-299\n"), "{before}");
        let node = fixture.start("server --cluster-enabled yes");
        assert!(before.starts_with(&node.id()));
        assert_eq!(slots_of(&node), 300);
        eventually("nodes.conf catches up", || {
            let text = fixture.text("nodes.conf");
            if text.contains(" 0-299\n") { Ok(()) } else { Err(text) }
        });
    }
}

/// A `tessera up` that stops its nodes when the test ends.
struct Up(Child);

impl Up {
    fn resume(fixture: &Fixture) -> Up {
        let log = File::create(fixture.dir().join("up.log")).unwrap();
        let mut command = Command::new(TESSERA);
        command.args(["up", "--no-dashboard", "--dir"]).arg(fixture.dir()).stdin(Stdio::null());
        let up = Up(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
        eventually("the cluster resumes", || {
            let text = fixture.text("up.log");
            if text.contains("Connect with:") { Ok(()) } else { Err(text) }
        });
        up
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        // These fail only if it has already exited.
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

/// Connects to the node of a shard that serves `key`. Either one may lead after a restart.
fn connect_to_primary(ports: [u16; 2], key: &str) -> Wire {
    eventually("the shard has a primary", || {
        for port in ports {
            let mut wire = Wire::connect(port).unwrap();
            if !wire.ask(&["GET", key]).is_error("") {
                return Ok(wire);
            }
        }
        Err(format!("{ports:?} do not serve {key}"))
    })
}

#[test]
fn up_resumes_its_directory_with_the_same_nodes_and_data() {
    for fixture in copies("up", 1) {
        let before = fixture.text(&format!("{}/nodes.conf", fixture.port));
        let _up = Up::resume(&fixture);
        for port in fixture.port..fixture.port + NODES {
            let id = Wire::connect(port).unwrap().say("CLUSTER MYID").text();
            assert!(before.contains(&format!("{id} 127.0.0.1:{port}@")), "{id}: {before}");
        }
        let mut count = 0;
        for (port, key) in (fixture.port..).zip(KEYS) {
            let mut primary = connect_to_primary([port, port + 3], key);
            count += primary.say("DBSIZE").integer();
            if fixture.format >= 2 {
                fixture.assert_replies(&format!("shard-{key}"), &mut primary);
            }
            if fixture.format >= 3 {
                eventually("the shard is durable", || {
                    let info = primary.say("INFO replication").text();
                    let state = ["durable_writes", "sync_replicas"].map(|it| field_of(&info, it));
                    if state == ["yes", "1"] { Ok(()) } else { Err(info) }
                });
            }
            assert_eq!(primary.ask(&["SET", key, "new"]).text(), "OK");
            assert_eq!(primary.say("WAIT 1 0").integer(), 1);
        }
        let wanted = if fixture.format >= 2 { fixture.recorded("key-count") } else { 0 };
        assert_eq!(count, i64::from(wanted));
    }
}

/// Restores a backup. The command does not contact the addresses that the backup names.
fn restore(fixture: &Fixture, node: &Server) -> Output {
    let mut command = Command::new(TESSERA);
    command.args(["cluster", "restore", &format!("127.0.0.1:{}", node.port)]);
    command.arg(fixture.dir()).output().unwrap()
}

#[test]
fn a_backup_restores_every_value() {
    for fixture in copies("backup", 2) {
        let check = Command::new(TESSERA).arg("check-backup").arg(fixture.dir()).output().unwrap();
        assert!(check.status.success(), "{check:?}");
        let (_temp, [node]) = Cluster::shards(1).start().into_parts();
        let output = restore(&fixture, &node);
        assert!(output.status.success(), "{output:?}");
        for key in KEYS {
            fixture.assert_replies(&format!("shard-{key}"), &mut node.wire());
        }
        assert_eq!(node.say("DBSIZE").integer(), i64::from(fixture.recorded("key-count")));
    }
}

#[test]
fn the_manifest_of_a_backup_reveals_a_changed_file() {
    for fixture in copies("backup", 3) {
        let (_temp, [node]) = Cluster::shards(1).start().into_parts();
        let changed = fixture.text("nodes.json").replacen(' ', "\t", 1);
        fs::write(fixture.dir().join("nodes.json"), changed).unwrap();
        let output = restore(&fixture, &node);
        let text = format!("{output:?}");
        assert!(!output.status.success() && text.contains("SHA-256"), "{text}");
        assert_eq!(node.say("DBSIZE").integer(), 0);
    }
}

/// One node has the value 1 and a prepared increment. Another has the decision to commit.
fn assert_transaction_commits(fixture: &Fixture, args: &str) {
    let in_doubt = fixture.port + fixture.recorded("node-in-doubt");
    let mut nodes = vec![fixture.start_node(in_doubt, args)];
    nodes[0].await_info("proxy_transactions_in_doubt", "1");

    let others = (fixture.port..fixture.port + 3).filter(|&port| port != in_doubt);
    nodes.extend(others.map(|port| fixture.start_node(port, args)));
    nodes.sort_by_key(|node| node.port);
    await_well(&nodes.iter().collect::<Vec<_>>());
    for (node, key) in nodes.iter().zip(KEYS) {
        node.await_info("proxy_transactions_in_doubt", "0");
        let value = eventually("the key is served", || match node.wire().ask(&["GET", key]) {
            Reply::Error(text) => Err(text),
            value => Ok(value),
        });
        assert_eq!(value.text(), "2", "{key}");
        assert_eq!(node.say("DBSIZE").integer(), 1);
    }
}

#[test]
fn a_decided_transaction_in_snapshots_commits() {
    for fixture in copies("transaction", 3) {
        assert_transaction_commits(&fixture, "server --cluster-enabled yes");
    }
}

#[test]
fn a_decided_transaction_in_append_only_files_commits() {
    for fixture in copies("transaction", 3) {
        let args = "server --cluster-enabled yes --appendonly yes --dbfilename absent.rdb";
        assert_transaction_commits(&fixture, args);
    }
}

/// The former shard runs the part. This node could run it again once it has the part's slot.
#[test]
fn a_part_stays_behind_when_a_replica_leaves_its_shard() {
    let fixture = copies("transaction", 4).next().unwrap();
    let port = fixture.port + fixture.recorded("node-in-doubt");
    let name = format!("{port}/nodes.conf");
    let text = fixture.text(&name);
    let own = text.lines().find(|line| line.contains("myself")).unwrap();
    let other = text.lines().find(|line| *line != own).unwrap();
    let [own_words, other_words] = [own, other].map(|it| it.split(' ').collect::<Vec<_>>());
    let (id, address, primary) = (own_words[0], own_words[1], other_words[0]);
    let replica = format!("{id} {address} myself,slave {primary} 0 0 0 connected");
    fs::write(fixture.dir().join(name), text.replace(own, &replica)).unwrap();

    let args = "server --cluster-enabled yes --appendonly yes --dbfilename absent.rdb";
    let mut node = fixture.start_node(port, args);
    assert_eq!(node.say("CLUSTER TRANSACTIONS").array().len(), 1);
    node.run_all(&["CLUSTER RESET"]);
    node.signal(Signal::TERM);
    assert!(node.await_end().success());
    let node = fixture.start_node(port, args);
    assert_eq!(node.say("DBSIZE").integer(), 0);
    assert_eq!(node.say("CLUSTER TRANSACTIONS").array().len(), 0);
}
