//! A backup of a durable cluster has only committed writes. `proxy/backup.rs` tests the cut.

mod collapse;
mod faults;
mod keep;
mod mock;
mod relay;
mod s3;
mod settings;
mod tool;

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::Signal;

use crate::common::{TESSERA, await_halted, eventually};
use tessera_testkit::{Cluster, Reply, Server, command};

/// A stopped node is neither replaced nor removed from its in-sync set.
const FLAGS: &str = "--cluster-enabled yes --target-sync-replicas -1 --appendonly yes \
    --appendfsync always --sync-replica-timeout 600000 --cluster-node-timeout 600000";

/// A running `tessera cluster backup`.
struct Backup(Child);

impl Backup {
    fn start(node: &Server, directory: &Path, log: &Path) -> Backup {
        let log = File::create(log).unwrap();
        let mut command = Command::new(TESSERA);
        command.args(["cluster", "backup", &format!("127.0.0.1:{}", node.port)]).arg(directory);
        Backup(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        // This fails only if it has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts three primaries, and an in-sync replica of the first.
fn start_cluster() -> (tempfile::TempDir, [Server; 4]) {
    let flags: Vec<&str> = FLAGS.split(' ').collect();
    let cluster = Cluster::shards(3).replicas_of(&[0]).args(&flags).start();
    let [primary, _, _, replica] = cluster.each();
    for node in [primary, replica] {
        node.await_info("sync_replicas", "1");
        node.await_info("durable_writes", "yes");
    }
    cluster.into_parts()
}

fn halt(node: &Server) {
    node.signal(Signal::STOP);
    await_halted(node.pid());
}

/// The keys of all RDB files in a directory, sorted.
fn keys_in(directory: &Path) -> Vec<String> {
    let temp = tempfile::tempdir().unwrap();
    let mut keys = Vec::new();
    for entry in directory.read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "rdb") {
            fs::copy(path, temp.path().join("dump.rdb")).unwrap();
            let server = Server::tessera(temp.path(), &["--dir", temp.path().to_str().unwrap()]);
            keys.extend(server.say("KEYS *").array().iter().map(Reply::text));
        }
    }
    keys.sort();
    keys
}

#[test]
fn a_write_that_is_applied_but_never_committed_is_left_out() {
    let (temp, [primary, second, third, mut replica]) = start_cluster();
    for (node, key) in [(&primary, "b"), (&second, "c"), (&third, "a")] {
        node.run_all(&[&format!("SET {key} committed")]);
    }
    let number = |field| primary.wire().info("everything", field).parse::<u64>().unwrap();

    // Given a write that the primary has applied, and that its replica cannot acknowledge.
    halt(&replica);
    let offset_before = number("master_repl_offset");
    let mut writer = primary.wire();
    writer.send(&command(&["SET", "{b}uncommitted", "1"])).unwrap();
    primary.await_info("sync_held_replies", "1");
    let keyspace = primary.wire().info("keyspace", "db0");
    assert!(keyspace.starts_with("keys=2,"), "{keyspace}");

    // When a backup takes a snapshot with that write, it waits for the commit.
    let syncs_before = number("sync_full");
    let directory = temp.path().join("backup");
    let log = temp.path().join("backup.log");
    let output = || fs::read_to_string(&log).unwrap();
    let mut backup = Backup::start(&second, &directory, &log);
    eventually("the backup has begun its snapshot, and waits", || {
        assert_eq!(backup.0.try_wait().unwrap(), None, "{}", output());
        let waits = number("sync_full") > syncs_before && number("sync_held_replies") == 2;
        waits.then_some(()).ok_or_else(output)
    });
    assert!(number("sync_commit_offset") <= offset_before);
    assert!(!directory.join("manifest.json").exists());

    // And when the replica takes over. Its restart drops the write, which was still in its socket.
    halt(&primary);
    replica.kill();
    replica.restart();
    eventually("the replica accepts the failover", || {
        let reply = replica.say("CLUSTER FAILOVER FORCE").text();
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });
    replica.await_info("role", "master");
    primary.signal(Signal::CONT);

    // Then the write fails, and the backup has every other write.
    let reply = writer.read_reply().unwrap();
    assert!(reply.is_error("UNCOMMITTED"), "{reply:?}");
    let status = eventually("the backup exits", || backup.0.try_wait().unwrap().ok_or_else(output));
    assert!(status.success(), "{}", output());
    let manifest = fs::read(directory.join("manifest.json")).unwrap();
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
    assert_eq!(manifest["cut"], "consistent", "{}", output());
    assert_eq!(keys_in(&directory), ["a", "b", "c"]);
}
