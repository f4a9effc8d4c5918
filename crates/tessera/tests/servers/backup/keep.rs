//! Dated backups in a directory.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use rustix::process::Signal;

use super::tool::{Tool, backup, cluster, restore};
use crate::common::eventually;

fn names(folder: &Path) -> Vec<String> {
    let entries = folder.read_dir().unwrap();
    let mut names: Vec<_> =
        entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for name in names(from) {
        fs::copy(from.join(&name), to.join(&name)).unwrap();
    }
}

#[test]
fn only_what_the_command_wrote_for_this_cluster_is_removed() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let place = temp.path().join("b");
    let [node] = cluster(temp.path(), "");
    let [stranger] = cluster(temp.path(), "");
    let foreign = tool(&backup(&stranger, "b --keep 1")).creates();
    let [annotated, linked, old] = [(); 3].map(|()| tool(&backup(&node, "b --keep 3")).creates());
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(&place), mode(&place.join(&old))], [0o700; 2]);
    for name in names(&place.join(&old)) {
        assert_eq!(mode(&place.join(&old).join(name)), 0o600);
    }

    fs::write(place.join(&annotated).join("dump.rdb"), "").unwrap();
    fs::write(place.join("notes"), "").unwrap();
    fs::rename(place.join(&linked), temp.path().join("moved")).unwrap();
    symlink("../moved", place.join(&linked)).unwrap();
    let copies = ["backup-000000-20200101T000000Z-00000000", &format!("{old}.copy")];
    copies.iter().for_each(|name| copy(&place.join(&old), &place.join(name)));

    let new = tool(&backup(&node, "b --keep 1")).creates();
    assert_eq!(names(&place), [copies[0], &foreign, &annotated, &linked, copies[1], &new, "notes"]);
    assert_eq!(names(&place.join(annotated)), ["dump.rdb"]);
    for name in [copies[0], copies[1], &foreign, &linked] {
        tool(&format!("check-backup b/{name}")).says("is whole");
    }
    tool("check-backup b").says(&format!("{foreign} is of another cluster"));

    tool(&backup(&node, "b --keep 0")).fails("--keep");
    tool(&backup(&node, "gs://b")).fails("'gs' is not supported");
    assert!(!temp.path().join("gs:").exists());
}

#[test]
fn the_last_complete_backup_is_restored_whatever_the_clock_said() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let place = temp.path().join("b");
    let [node] = cluster(temp.path(), "--cluster-require-full-coverage no");
    let first = tool(&backup(&node, "b --keep 2")).creates();
    let future = "backup-000001-29990101T000000Z-00000000";
    let manifest = place.join(&first).join("manifest.json");
    let text = fs::read_to_string(&manifest).unwrap().replace(&first, future);
    fs::write(manifest, text.replace("\"time_ms\": ", "\"time_ms\": 3")).unwrap();
    fs::rename(place.join(first), place.join(future)).unwrap();
    node.run_all(&["SET k precious"]);
    let last = tool(&backup(&node, "b --keep 2")).creates();

    // A partial backup evicts nothing, and is skipped.
    node.run_all(&["FLUSHALL", "CLUSTER DELSLOTS 0"]);
    tool(&backup(&node, "b --keep 1")).fails("is partial");
    tool(&format!("check-backup b/{}", names(&place)[2])).fails("no primary for 1 slots");
    node.run_all(&["CLUSTER ADDSLOTS 0"]);
    tool(&restore(&node, "b")).says(&format!("newest complete backup: b/{last}"));
    assert_eq!(node.say("GET k").text(), "precious");

    // Damage to any file is an error that names the older backup.
    let advice = format!("name it:\n  b/{future}");
    for name in names(&place.join(&last)).iter().rev() {
        let file = place.join(&last).join(name);
        let whole = fs::read(&file).unwrap();
        fs::write(&file, [b"?", &whole[1..]].concat()).unwrap();
        assert!(tool("check-backup b").fails(&advice).contains(name));
        fs::remove_file(&file).unwrap();
        assert!(tool(&restore(&node, "b")).fails(&advice).contains(name));
        fs::write(&file, whole).unwrap();
    }

    // Neither the partial backup nor one that lacks a file counts.
    fs::remove_file(place.join(last).join("nodes.json")).unwrap();
    let next = tool(&backup(&node, "b --keep 2")).creates();
    assert_eq!(names(&place).len(), 4);
    let newest = tool(&backup(&node, "b --keep 2")).creates();
    assert_eq!(names(&place), [next, newest]);

    tool(&backup(&node, "b")).creates();
    tool("check-backup b").says("The backup in b is whole");
    tool(&backup(&node, "b --keep 1")).creates();
    tool("check-backup b").says("Name b/manifest.json");
    tool("check-backup b/manifest.json").says("The backup in b is whole");
}

#[test]
fn a_running_backup_is_left_alone_and_a_crashed_one_is_cleared() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let place = temp.path().join("b");
    let [node] = cluster(temp.path(), "");
    let line = backup(&node, "b --keep 1");
    let first = tool(&line).creates();
    node.run_all(&["MSET {k}1 v {k}2 v", "CONFIG SET rdb-key-save-delay 60000000"]);
    let slow = tool(&line).start();
    let unfinished = eventually("the transfer has begun", || {
        let name = names(&place).pop().unwrap();
        if names(&place.join(&name)).len() == 2 { Ok(name) } else { Err(name) }
    });
    slow.signal(Signal::STOP);
    node.run_all(&["CONFIG SET rdb-key-save-delay 0", "CLIENT KILL TYPE replica"]);
    tool("check-backup b").says(&format!("{first} is whole"));
    let second = tool(&line).creates();
    assert_eq!(names(&place), [unfinished, second]);

    drop(slow);
    tool(&line).says("Removed the unfinished backup");
    for run in [(); 3].map(|()| tool(&line).start()) {
        run.ends(0, "Backup created");
    }
    tool("check-backup b").says("is whole: 2 keys");
    let last = tool(&line).creates();
    assert_eq!(names(&place), [&*last]);

    node.run_all(&["CONFIG SET rdb-key-save-delay 60000000"]);
    let slow = tool(&backup(&node, "b")).start();
    eventually("the transfer has begun", || names(&place).get(1).cloned().ok_or_else(String::new));
    tool(&backup(&node, "b")).fails("another backup is being written");
    slow.signal(Signal::TERM);
    slow.ends(1, "Interrupted");
    assert_eq!(names(&place), [last]);
}
