//! The last backup before an accidental FLUSHALL, and the list of backups.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::mock::Mock;
use super::tool::{Tool, backup, cluster, restore};
use crate::common::eventually;
use tessera_testkit::Server;

/// Writes keys to the slot of a hash tag.
fn fill(node: &Server, tag: &str, keys: usize) {
    let pairs: Vec<String> = (0..keys).map(|number| format!("{{{tag}}}{number} v")).collect();
    node.run_all(&[&format!("MSET {}", pairs.join(" "))]);
}

/// The JSON object in the output of a command, whose other text follows it.
fn json_of(tool: Tool) -> Value {
    let text = tool.says("\"ok\": true");
    serde_json::Deserializer::from_str(&text).into_iter().next().unwrap().unwrap()
}

/// One field of every listed backup.
fn column(list: &Value, field: &str) -> Value {
    list["backups"].as_array().unwrap().iter().map(|backup| backup[field].clone()).collect()
}

fn outlasts_a_flush(place: &str) {
    let temp = tempfile::tempdir().unwrap();
    let mock = Mock::start();
    let tool = |line: &str| mock.tool(temp.path(), line);
    let list = || json_of(tool(&format!("cluster list-backups {place} --json")));
    let [node] = cluster(temp.path(), "");
    let nightly = backup(&node, &format!("{place} --keep 2"));
    fill(&node, "a", 100);
    let full = [(); 2].map(|()| format!("{place}/{}", tool(&nightly).creates()))[1].clone();

    node.run_all(&["FLUSHALL"]);
    tool(&nightly)
        .says(&format!("0 keys, down from 100. Keeping the last backup from before, {full}"));
    let restored = tool(&restore(&node, place)).says("Restored 0 keys");
    assert!(restored.lines().last().unwrap().contains(&full), "{restored}");
    for keys in [10, 60, 70] {
        fill(&node, "new", keys);
        tool(&nightly).says(&full);
    }
    let named = format!("The last backup from before is {full}.");
    tool(&format!("check-backup {place}")).says(&named);
    let table = tool(&format!("cluster list-backups {place}")).says(&named);
    assert!(table.contains("complete, kept from before the collapse"), "{table}");
    let report = json_of(tool(&restore(&node, &format!("{place} --cluster-replace --json"))));
    assert_eq!(report["before_collapse"], json!([full]));
    let listed = list();
    assert_eq!(column(&listed, "keys"), json!([100, 60, 70]));
    assert_eq!(column(&listed, "kept"), json!([true, false, false]));
    assert_eq!(column(&listed, "default"), json!([false, false, true]));
    assert_eq!(listed["backups"][0]["place"], full);

    // A restore in place brings the count back, and the rotation resumes.
    tool(&restore(&node, &format!("{full} --cluster-replace"))).says("Restored 100 keys");
    assert!(!tool(&nightly).says("Backup created").contains("collapsed"));
    assert_eq!(column(&list(), "keys"), json!([70, 170]));

    // So it does after a drop that the user accepts.
    node.run_all(&["FLUSHALL"]);
    tool(&nightly).says("down from 170");
    tool(&format!("{nightly} --accept-fewer-keys")).creates();
    assert_eq!(column(&list(), "keys"), json!([0, 0]));
}

#[test]
fn the_last_full_backup_in_a_directory_outlasts_a_flush() {
    outlasts_a_flush("b");
}

#[test]
fn the_last_full_backup_in_s3_outlasts_a_flush() {
    outlasts_a_flush("s3://bkt/p");
}

/// With and without `--keep`, in steps that are each far from a collapse.
fn outlasts_a_decline(place: &str) {
    let temp = tempfile::tempdir().unwrap();
    let mock = Mock::start();
    let tool = |line: &str| mock.tool(temp.path(), line);
    let [node] = cluster(temp.path(), "");
    for (folder, options) in [("dated", " --keep 1"), ("single", "")] {
        let place = format!("{place}/{folder}");
        let list = || json_of(tool(&format!("cluster list-backups {place} --json")));
        let back_up = |keys, more: &str| {
            node.run_all(&["FLUSHALL"]);
            if keys > 0 {
                fill(&node, "a", keys);
            }
            tool(&backup(&node, &format!("{place}{options}{more}"))).says("Backup created")
        };
        back_up(100, "");
        back_up(93, "");
        assert_eq!(column(&list(), "keys"), json!([93]));
        assert!(back_up(86, "").contains("declined: the backup has 86 keys, down from 93"));
        assert!(back_up(0, "").contains("collapsed: the backup has 0 keys, down from 93"));
        back_up(0, "");
        let listed = list();
        let mut kept = listed["backups"].as_array().unwrap().clone();
        kept.retain(|backup| backup["kept"] == true);
        kept.sort_by_key(|backup| backup["keys"].as_u64());
        assert_eq!(column(&json!({ "backups": kept }), "keys"), json!([86, 93]), "{listed}");
        let full = kept[1]["place"].as_str().unwrap();
        tool(&format!("check-backup {place}")).says(&format!("from before is {full}."));
        tool(&restore(&node, full)).says("Restored 93 keys");

        back_up(90, "");
        assert_eq!(column(&list(), "keys"), json!([90]));
        back_up(0, " --accept-fewer-keys");
        assert_eq!(column(&list(), "keys"), json!([0]));
    }
}

#[test]
fn the_last_full_backup_in_a_directory_outlasts_a_decline() {
    outlasts_a_decline("b");
}

#[test]
fn the_last_full_backup_in_s3_outlasts_a_decline() {
    outlasts_a_decline("s3://bkt/p");
}

/// Removes the fields that release 0.3.0 does not write.
fn downgrade(folder: &Path) {
    let file = folder.join("manifest.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    manifest.as_object_mut().unwrap().remove("before_collapse");
    for listed in manifest["files"].as_array_mut().unwrap() {
        listed.as_object_mut().unwrap().remove("keys");
    }
    fs::write(file, manifest.to_string()).unwrap();
}

#[test]
fn a_flush_of_one_shard_is_noticed_in_the_backups_of_an_earlier_release() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let [first, second] = cluster(temp.path(), "");
    fill(&first, "b", 20);
    fill(&second, "a", 80);
    let full = tool(&backup(&first, "b --keep 2")).creates();
    tool(&backup(&first, "single")).creates();
    first.run_all(&["FLUSHALL"]);
    let flushed = tool(&backup(&first, "b --keep 2")).creates();
    for name in [&full, &flushed] {
        downgrade(&temp.path().join("b").join(name));
    }

    tool("check-backup b").says(&format!("The last backup from before is b/{full}."));
    for _ in 0..2 {
        tool(&backup(&first, "b --keep 1")).says(&format!("from before, b/{full}"));
    }
    let list = json_of(tool("cluster list-backups b --json"));
    assert_eq!(column(&list, "keys"), json!([100, 80]));
    tool(&backup(&first, "single")).says("80 keys, down from 100. Keeping the last backup");
    tool(&backup(&first, "b")).creates();
    tool("check-backup b").says(&format!("The last backup from before is b/{full}."));
}

#[test]
fn the_list_shows_the_state_of_each_backup() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let place = temp.path().join("b");
    tool("cluster list-backups b --json").fails("\"ok\": false");
    fs::create_dir(&place).unwrap();
    tool("cluster list-backups b").says("There are no backups");

    let [node] = cluster(temp.path(), "");
    let [renamed, damaged, unreadable, _] =
        [(); 4].map(|()| place.join(tool(&backup(&node, "b --keep 9")).creates()));
    tool(&backup(&node, "b")).creates();
    fs::rename(&renamed, renamed.with_extension("forever")).unwrap();
    fs::remove_file(damaged.join("nodes.json")).unwrap();
    fs::write(unreadable.join("manifest.json"), "").unwrap();
    let list = json_of(tool("cluster list-backups b --json"));
    let states = ["damaged", "unreadable", "complete", "complete", "complete"];
    assert_eq!(column(&list, "state"), json!(states));
    assert_eq!(column(&list, "dated"), json!([true, true, true, false, false]));
    assert_eq!(column(&list, "default"), json!([false, false, false, false, true]));
    assert_eq!(list["backups"][4]["place"], "b/manifest.json");
}

#[test]
fn a_flush_of_one_shard_is_noticed_after_slots_have_moved_to_it() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str| Tool::new(temp.path(), line);
    let [first, second] = cluster(temp.path(), "");
    fill(&first, "b", 30);
    fill(&second, "a", 40);
    fill(&second, "d", 40);
    let nightly = backup(&first, "b --keep 1");
    tool(&nightly).creates();
    let move_slot_of = |tag: &str| {
        let slot = second.say(&format!("CLUSTER KEYSLOT {tag}")).integer();
        let id = first.say("CLUSTER MYID").text();
        second.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}")]);
        eventually("the slot has moved", || {
            let replies = [&first, &second].map(|node| node.say(&format!("GET {{{tag}}}0")));
            let has_moved = !replies[0].is_error("") && replies[1].is_error("MOVED");
            if has_moved { Ok(()) } else { Err(format!("{replies:?}")) }
        });
    };

    move_slot_of("a");
    let full = tool(&nightly).creates();
    assert_eq!(column(&json_of(tool("cluster list-backups b --json")), "name"), json!([full]));
    fill(&second, "d", 200);
    first.run_all(&["FLUSHALL"]);
    move_slot_of("d");
    tool(&nightly).says(&format!("from before, b/{full}"));
}
