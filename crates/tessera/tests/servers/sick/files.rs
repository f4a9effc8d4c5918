//! Damaged files, old disks, and data that is set aside.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::{FIRST_HOSTS, Hosts, THREE_COPIES, TWO_COPIES, copy_files};
use crate::common::{TESSERA, eventually};
use crate::voters::{await_text, run_well};
use tessera_testkit::Server;

/// The last incremental file in a data directory.
pub(super) fn increment(dir: &Path) -> PathBuf {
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
    let (_temp, mut server) = tessera_testkit::start(&["--appendonly", "yes"]);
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
fn a_node_with_damaged_shared_settings_returns_under_a_new_name() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, replica, _] = hosts.roles();
    run_well(&format!("{} set maxmemory 77mb", hosts.line("config", primary)));
    let name = hosts.network.say(replica, "CLUSTER MYID");
    hosts.stop(&[replica]);
    let file = hosts.dir(replica).join("nodes.conf.settings");
    let mut damaged = std::fs::read(&file).unwrap();
    damaged[40] ^= 1;
    std::fs::write(&file, &damaged).unwrap();
    hosts.boot(replica);
    let folder = hosts.await_set_aside(replica, "nodes.conf.settings");
    hosts.await_settled();
    assert_eq!(std::fs::read(folder.join("nodes.conf.settings")).unwrap(), damaged);
    let new_name = hosts.network.say(replica, "CLUSTER MYID");
    assert_ne!(new_name, name);

    hosts.stop(&[replica]);
    hosts.boot(replica);
    hosts.await_settled();
    assert_eq!(hosts.network.say(replica, "CLUSTER MYID"), new_name);
    hosts.network.has(replica, "INFO memory", &[("maxmemory", "80740352")]).unwrap();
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
fn the_tools_explain_why_a_node_with_damaged_files_waits() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, ..] = hosts.roles();
    FIRST_HOSTS.into_iter().for_each(|host| hosts.kill(host));
    edit(&increment(&hosts.dir(primary)), "value-3", "value-9");
    hosts.boot(primary);
    await_text(&hosts.line("doctor", primary), "are damaged");
    assert!(!hosts.dir(primary).join("set-aside").exists());
}

#[test]
fn a_replica_sets_aside_what_two_old_copies_lack_although_they_have_failed_over_since() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, replica, third] = hosts.roles();
    let snapshot = hosts.network.dir().join("snapshot");
    hosts.kill(third);
    hosts.kill(primary);
    copy_files(&hosts.dir(primary), &snapshot);
    hosts.boot(primary);
    hosts.write(&[primary, replica]);
    hosts.kill(primary);
    hosts.kill(replica);
    copy_files(&snapshot, &hosts.dir(primary));
    hosts.boot(primary);
    hosts.boot(third);
    assert_eq!(hosts.ask_any(&[primary, third], "EXISTS k15").integer(), 0);
    for _ in 0..2 {
        let successor = hosts.find("in-sync");
        eventually("the replica has taken over", || {
            _ = hosts.network.ask(successor, "CLUSTER FAILOVER");
            // Another command would restart the election.
            std::thread::sleep(Duration::from_secs(2));
            hosts.network.has(successor, "INFO replication", &[("sync_state", "leading")])
        });
    }
    hosts.boot(replica);
    let folder = hosts.await_set_aside(replica, "dump.rdb");
    let kept = std::fs::read(folder.join("dump.rdb")).unwrap();
    assert_eq!(String::from_utf8_lossy(&kept).matches("value-").count(), hosts.written);
    hosts.await_settled();
}

#[test]
fn a_replica_that_a_failed_resync_has_emptied_refuses_to_take_over() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, _] = hosts.roles();
    for number in 0..200 {
        hosts.ask_any(&[primary], &format!("SETRANGE large{number} 100000 x"));
    }
    hosts.network.say(primary, "CONFIG SET rdb-key-save-delay 300000 rdbcompression no");
    hosts.kill(replica);
    std::fs::remove_dir_all(hosts.dir(replica).join("appendonlydir")).unwrap();
    _ = std::fs::remove_file(hosts.dir(replica).join("dump.rdb"));
    hosts.directives += " --repl-diskless-load flush-before-load";
    hosts.boot(replica);
    eventually("the replica loads a part of the snapshot", || {
        let read = hosts.info(replica, "master_sync_read_bytes");
        if read.parse().unwrap_or(0) > 100_000 { Ok(()) } else { Err(read) }
    });
    hosts.kill(primary);
    eventually("the replica has given up", || {
        hosts.network.has(replica, "INFO persistence", &[("loading", "0")])
    });
    let reply = hosts.network.ask(replica, "CLUSTER FAILOVER TAKEOVER");
    assert!(reply.as_ref().is_err_and(|why| why.contains("has emptied this replica")), "{reply:?}");
    hosts.boot(primary);
    hosts.await_settled();
    hosts.assert_serves_all(&FIRST_HOSTS);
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
