//! Damaged files, old disks, and data that is set aside.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{FIRST_HOSTS, Hosts, THREE_COPIES, TWO_COPIES, copy_files};
use crate::common::server::{self, Server};
use crate::common::{TESSERA, eventually};
use crate::voters::{await_text, run_well};

/// The last incremental file in a data directory.
fn increment(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir.join("appendonlydir")).unwrap().map(|it| it.unwrap().path());
    files.filter(|file| file.to_string_lossy().ends_with(".incr.aof")).max().unwrap()
}

fn edit(file: &Path, old: &str, new: &str) {
    let text = std::fs::read_to_string(file).unwrap();
    assert!(text.contains(old), "{text}");
    std::fs::write(file, text.replacen(old, new, 1)).unwrap();
}

#[test]
fn an_edited_append_only_file_loads_only_after_the_edit_is_accepted() {
    let (_temp, mut server) = server::start(&["--appendonly", "yes"]);
    server.run_all(&["SET balance 1000", "SET other 1"]);
    server.signal(rustix::process::Signal::TERM);
    server.await_end();
    edit(&increment(&server.dir), "\n1000\r", "\n9000\r");
    server.respawn_with(&[]);
    assert!(!server.await_end().success());
    assert!(server.log_text().contains("do not match their checksum"));
    assert!(server.log_text().contains("--accept-edits"));

    let check = |options: &[&str]| {
        let manifest = server.dir.join("appendonlydir/appendonly.aof.manifest");
        let output = Command::new(TESSERA).arg("check-aof").args(options).arg(manifest).output();
        output.unwrap().status.success()
    };
    assert_eq!([check(&[]), check(&["--accept-edits"]), check(&[])], [false, true, true]);
    server.restart();
    assert_eq!(server.say("GET balance").text(), "9000");
}

#[test]
fn a_replica_with_a_changed_value_sets_its_files_aside_and_rejoins() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, _] = hosts.roles();
    hosts.stop(&[replica]);
    edit(&increment(&hosts.dir(replica)), "value-3", "value-9");
    hosts.boot(replica);
    let folder = hosts.await_set_aside(replica, "appendonlydir");
    assert!(std::fs::read_to_string(folder.join("reason.txt")).unwrap().contains("checksum"));
    hosts.await_settled();
    await_text(&hosts.line("doctor", primary), "has 1 folder(s) in set-aside");
    hosts.stop(&[primary]);
    hosts.assert_serves_all(&FIRST_HOSTS);
}

#[test]
fn a_node_with_a_changed_shard_id_returns_under_a_new_name() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, replica, _] = hosts.roles();
    let name = hosts.network.say(replica, "CLUSTER MYID");
    let shard = hosts.network.say(primary, "CLUSTER MYSHARDID").text();
    hosts.stop(&[replica]);
    let wrong = format!("{}{}", if shard.starts_with('f') { 'e' } else { 'f' }, &shard[1..]);
    let file = hosts.dir(replica).join("nodes.conf");
    edit(&file, &format!(".shard.{shard}"), &format!(".shard.{wrong}"));
    hosts.boot(replica);
    hosts.await_set_aside(replica, "nodes.conf");
    hosts.await_settled();
    assert_ne!(hosts.network.say(replica, "CLUSTER MYID"), name);
    hosts.assert_serves_all(&FIRST_HOSTS);
}

#[test]
fn an_old_snapshot_waits_for_the_sound_copy() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    let snapshot = hosts.network.dir().join("snapshot");
    copy_files(&hosts.dir(primary), &snapshot);
    hosts.write(&FIRST_HOSTS);
    let committed: u64 = hosts.info(primary, "sync_commit_offset").parse().unwrap();
    let shard = hosts.network.say(primary, "CLUSTER MYSHARDID").text();
    eventually("the witness has saved the commit offset", || {
        let file = std::fs::read_to_string(hosts.dir(spare).join("nodes.conf")).unwrap();
        let marks = file.split_whitespace().skip_while(|word| *word != "commitMarks").nth(1);
        let mark = marks.and_then(|marks| marks.split(',').find(|mark| mark.starts_with(&shard)));
        let offset = mark.and_then(|mark| mark.rsplit('/').next()?.parse::<u64>().ok());
        (offset >= Some(committed)).then_some(()).ok_or(file)
    });
    FIRST_HOSTS.into_iter().for_each(|host| hosts.kill(host));
    copy_files(&snapshot, &hosts.dir(primary));
    hosts.boot(primary);
    hosts.boot(spare);
    hosts.await_log(primary, "an old snapshot of the disk");
    await_text(&hosts.line("doctor", spare), "waits for");
    hosts.boot(replica);
    hosts.assert_serves_all(&FIRST_HOSTS);
    hosts.await_settled();
}

#[test]
fn the_keys_that_a_takeover_discards_can_be_imported_again() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    hosts.kill(replica);
    hosts.write(&[primary]);
    hosts.kill(primary);
    hosts.boot(replica);
    hosts.ask_any(&[replica], "CLUSTER FAILOVER TAKEOVER");
    assert_eq!(hosts.ask_any(&[replica], "EXISTS k15").integer(), 0);
    hosts.boot(primary);
    let folder = hosts.await_set_aside(primary, "dump.rdb");
    hosts.await_settled();
    await_text(&hosts.line("doctor", spare), "in set-aside");

    // These are the steps of docs/guides/troubleshooting.md.
    let temp = tempfile::tempdir().unwrap();
    let rescue = Server::tessera(temp.path(), &["--dir", folder.to_str().unwrap()]);
    let import = hosts.line("import", spare);
    let source = format!("127.0.0.1:{}", rescue.port);
    run_well(&format!("{import} --cluster-from {source} --cluster-copy --cluster-replace"));
    hosts.assert_serves_all(&FIRST_HOSTS);
    std::fs::remove_dir_all(folder).unwrap();
    eventually("the folder is no longer counted", || {
        hosts.network.has(primary, "INFO replication", &[("set_aside_copies", "0")])
    });
}
