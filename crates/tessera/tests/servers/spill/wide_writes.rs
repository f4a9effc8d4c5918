//! Short writes that change data all over the keyspace, while a backup or a save is stalled.

use super::{MIB, Receiver, SMALL_LIMITS, VALUE, digest, number};
use crate::common::eventually;
use crate::slots::pieces::peak;
use tessera_testkit::{Reply, Server, Wire, command, start};

/// The size of the data. A transfer ends when 48 MiB of it have been copied.
const SIZE: usize = 111 * MIB;
const PARTS: usize = SIZE / VALUE;
const SPILLS: [&str; 4] = ["--repl-spill", "yes", "--maxmemory", "128mb"];
const NO_ROOM: [&str; 2] = ["--repl-spill-limit", "1"];
/// The snapshot makes almost no progress.
const SLOW_WALK: [&str; 2] = ["--rdb-key-save-delay", "1000000"];

type Words = Vec<String>;

fn words(line: &str) -> Words {
    line.split(' ').map(str::to_owned).collect()
}

fn start_with(more: &[&str]) -> (tempfile::TempDir, Server) {
    start(&[&SMALL_LIMITS[..], &SPILLS, more].concat())
}

#[track_caller]
fn assert_succeeded(reply: &Reply) {
    match reply {
        Reply::Error(text) => panic!("{text}"),
        Reply::Array(replies) => replies.iter().for_each(assert_succeeded),
        _ => {}
    }
}

fn pipeline(wire: &mut Wire, commands: &[Words]) {
    let bytes = Vec::from_iter(commands.iter().map(|words| command(words))).concat();
    wire.send(&bytes).expect("it is connected");
    for _ in commands {
        assert_succeeded(&wire.read_reply().expect("a reply comes"));
    }
}

fn transaction(commands: impl Iterator<Item = Words>) -> Vec<Words> {
    [words("MULTI")].into_iter().chain(commands).chain([words("EXEC")]).collect()
}

fn script(text: &str) -> Vec<Words> {
    vec![vec!["EVAL".into(), text.into(), "0".into()]]
}

/// Sends the commands for each part. They get its number, and a value.
fn fill(server: &Server, commands: impl Fn(usize, &str) -> String) {
    let mut wire = server.wire();
    for part in 0..PARTS {
        let lines = commands(part, &format!("{part:010}").repeat(VALUE / 10));
        pipeline(&mut wire, &lines.split('\n').map(words).collect::<Vec<_>>());
    }
}

fn fill_keys(server: &Server) {
    fill(server, |part, value| format!("SET {part} {value}"));
}

/// Changes every key without changing its size.
fn script_for_all_keys() -> Vec<Words> {
    script(&format!("for key = 0, {} do redis.call('EXPIRE', key, 99999) end", PARTS - 1))
}

/// The backup survives the commands, and memory grows by less than so many MiB.
fn assert_backup_survives(server: &Server, commands: &[Words], mebibytes: usize) {
    let (old, resident) = (digest(server), peak(server));
    let mut backup = Receiver::new(server, true);
    pipeline(&mut server.wire(), commands);
    assert_eq!(backup.digest_of_snapshot(), old);
    let growth = (peak(server) - resident) / MIB;
    assert!(growth < mebibytes, "memory has grown by {growth} MiB");
}

/// The commands end the backup before they have copied all data.
fn assert_backup_ends(server: &Server, commands: &[Words]) {
    let resident = peak(server);
    let mut backup = Receiver::new(server, true);
    pipeline(&mut server.wire(), commands);
    let growth = (peak(server) - resident) / MIB;
    assert!(growth < 80, "memory has grown by {growth} MiB");

    server.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    std::io::copy(&mut backup.stream, &mut std::io::sink()).expect("the connection is closed");
    assert_eq!(number(server, "spill_aborted_transfers"), 1);
    assert!(server.log_text().contains("A transfer is given up"));
}

#[test]
fn items_do_not_copy_a_bloom_filter() {
    let (_temp, server) = start_with(&NO_ROOM);
    server.run_all(&["BF.RESERVE k 0.01 99000000 NONSCALING"]);
    // A filter takes its memory as its bits are set, and chunks set them fastest.
    fill(&server, |part, value| format!("BF.LOADCHUNK k {} {value}", 1 + (part + 1) * VALUE));
    let items = (0..3000).map(|item| item.to_string());
    let add = words("BF.MADD k").into_iter().chain(items).collect();
    assert_backup_survives(&server, &[add], 24);
}

#[test]
fn a_bitmap_is_copied_neither_for_scattered_writes_nor_for_compression() {
    let (_temp, server) = start_with(&NO_ROOM);
    // From the end, so that the string has its full size at once.
    fill(&server, |part, value| format!("SETRANGE k {} {value}", (PARTS - 1 - part) * VALUE));
    server.run_all(&["CONFIG SET rdbcompression yes"]);
    let set = |part| words(&format!("SETBIT k {} 1", 8 * part * VALUE));
    assert_backup_survives(&server, &transaction((0..PARTS).map(set)), 24);
}

#[test]
fn a_pipeline_waits_for_the_disk() {
    let (_temp, server) = start_with(&[]);
    fill_keys(&server);
    let expire = |key| words(&format!("EXPIRE {key} 99999"));
    assert_backup_survives(&server, &(0..PARTS).map(expire).collect::<Vec<_>>(), 96);
}

#[test]
fn a_script_that_changes_all_keys_ends_the_backup() {
    let (_temp, server) = start_with(&SLOW_WALK);
    fill_keys(&server);
    assert_backup_ends(&server, &script_for_all_keys());
    assert!(server.log_text().contains("Change less at once, or raise maxmemory."));
    assert_eq!(Receiver::new(&server, true).digest_of_snapshot(), digest(&server));
}

/// A slow save stays within the memory under a write that comes three times, and its file loads.
fn assert_save_survives(server: &mut Server, save: &str, write: &[Words]) {
    let count = |server: &Server, text: &str| server.log_text().matches(text).count();
    let resident = peak(server);
    server.run_all(&["CONFIG SET rdb-key-save-delay 1000000", save]);
    for attempt in 1..=2 {
        eventually("the walk has begun", || {
            let has_begun = number(server, "current_save_keys_total") > 0;
            has_begun.then_some(()).ok_or_else(|| server.log_text())
        });
        pipeline(&mut server.wire(), write);
        let growth = (peak(server) - resident) / MIB;
        assert!(growth < 80, "memory has grown by {growth} MiB");
        eventually("the save starts again", || {
            (count(server, "A save starts again") == attempt).then_some(()).ok_or(String::new())
        });
    }
    server.await_log("Writes wait until this save has ended");
    let before = digest(server);
    let mut writer = server.wire();
    writer.send(&command(&write[0])).unwrap();
    server.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    assert_succeeded(&writer.read_reply().unwrap());
    let is_rewrite = save == "BGREWRITEAOF";
    server.await_info(
        if is_rewrite { "aof_rewrite_in_progress" } else { "rdb_bgsave_in_progress" },
        "0",
    );
    server.await_info("aof_last_bgrewrite_status", "ok");
    server.await_info("rdb_last_bgsave_status", "ok");
    assert_eq!(count(server, "A save starts again"), 2);
    assert_eq!(number(server, "spill_aborted_transfers"), 0);
    let saved = if is_rewrite { digest(server) } else { before };
    server.kill();
    server.restart();
    assert_eq!(digest(server), saved);
}

#[test]
fn a_save_finishes_under_scripts_that_change_all_keys() {
    let (_temp, mut server) = start_with(&["--save", "3600 1"]);
    fill_keys(&server);
    let text = format!(
        "local mark = redis.call('INCR', 'runs')
         for key = 0, {} do redis.call('SETRANGE', key, 0, mark) end",
        PARTS - 1
    );
    assert_save_survives(&mut server, "BGSAVE", &script(&text));
}

#[test]
fn a_rewrite_finishes_under_scripts_that_replace_all_large_values() {
    let files = ["--appendonly", "yes", "--appendfsync", "always"];
    let (_temp, mut server) =
        start_with(&[&files[..], &["--auto-aof-rewrite-percentage", "0"]].concat());
    // Without an undo log, which would keep the old values too.
    let text = "redis.call('DBSIZE')
        local mark = redis.call('INCR', 'runs')
        for key = 1, 100 do
            redis.call('DEL', key)
            redis.call('SETRANGE', key, 1000000, mark)
            for at = 0, 999999, 4096 do redis.call('SETRANGE', key, at, mark) end
        end";
    pipeline(&mut server.wire(), &script(text));
    assert_save_survives(&mut server, "BGREWRITEAOF", &script(text));
}

#[test]
fn a_save_does_not_keep_a_stalled_replica_from_being_given_up() {
    let more = [&NO_ROOM[..], &SLOW_WALK, &["--repl-diskless-sync-delay", "0"]].concat();
    let (_temp, server) = start_with(&more);
    fill_keys(&server);
    // The replica and the save both wait for the snapshot of this backup.
    let backup = Receiver::new(&server, true);
    let mut replica = Receiver::waiting(&server, false);
    server.await_info("sync_full", "2");
    server.run_all(&["BGSAVE"]);
    drop(backup);
    server.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    replica.await_start();

    let resident = peak(&server);
    pipeline(&mut server.wire(), &script_for_all_keys());
    let growth = (peak(&server) - resident) / MIB;
    assert!(growth < 80, "memory has grown by {growth} MiB");
    server.await_info("rdb_saves", "1");
    server.await_info("rdb_bgsave_in_progress", "0");
    server.await_info("rdb_last_bgsave_status", "ok");
}

#[test]
fn a_removal_from_every_node_of_a_list_ends_the_backup() {
    let (_temp, server) = start_with(&NO_ROOM);
    fill(&server, |_, value| format!("RPUSH k{}", format!(" {} x", &value[..8000]).repeat(6)));
    assert_backup_ends(&server, &[words("LREM k 0 x")]);
}

#[test]
fn an_expiry_for_every_field_of_a_hash_ends_the_backup() {
    let (_temp, server) = start_with(&NO_ROOM);
    fill(&server, |part, value| format!("HSET k {part} {value}"));
    let fields = (0..PARTS).map(|field| field.to_string());
    let expire = words(&format!("HEXPIRE k 99999 FIELDS {PARTS}")).into_iter().chain(fields);
    assert_backup_ends(&server, &[expire.collect()]);
}

#[test]
fn a_deletion_from_every_node_of_a_stream_ends_the_backup() {
    let (_temp, server) = start_with(&NO_ROOM);
    server.run_all(&["CONFIG SET stream-node-max-bytes 0 stream-node-max-entries 2"]);
    fill(&server, |part, value| format!("XADD k {part}-1 f x\nXADD k {part}-2 f {value}"));
    let ids = (0..PARTS).map(|part| format!("{part}-1"));
    assert_backup_ends(&server, &[words("XDEL k").into_iter().chain(ids).collect()]);
}
