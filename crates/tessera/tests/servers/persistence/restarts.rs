//! The data on disk: what is back after a restart, in good order or not.

use std::time::Duration;

use crate::common::{eventually, print_tail};
use rustix::process::Signal;
use tessera_testkit::{Cluster, Reply, Server, Wire, run_to_end, start};

#[track_caller]
fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

/// Waits until a field of INFO persistence has this value.
#[track_caller]
fn await_info(server: &Server, field: &str, value: &str) {
    let mut wire = server.wire();
    eventually(&format!("{field} is {value}"), || {
        let seen = wire.info("persistence", field);
        if seen == value { Ok(()) } else { Err(seen) }
    });
}

/// The files of a server's directory that are data, by name, sorted.
fn files(server: &Server) -> Vec<String> {
    let names = |dir: std::path::PathBuf| {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect::<Vec<_>>()
    };
    let mut all = names(server.dir.clone());
    all.extend(names(server.dir.join("appendonlydir")));
    all.retain(|name| name != "log" && name != "appendonlydir");
    all.sort();
    all
}

/// Fills a server with values of all types, some of them large or about to expire.
fn fill(wire: &mut Wire) {
    for line in [
        "SET string value",
        "SET number 12345",
        "SET short v PX 100000000",
        "RPUSH list a b c",
        "SADD set 1 2 3",
        "SADD words x y z",
        "ZADD sorted 1 a 2.5 b",
        "HSET hash f 1 g 2",
        "XADD stream 1-1 f v",
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group me COUNT 1 STREAMS stream >",
        "PFADD loglog a b c",
        "GEOADD places 13.36 38.11 Palermo",
    ] {
        let reply = wire.say(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
    ok(wire, "SELECT 5");
    ok(wire, "SET elsewhere 5");
    ok(wire, "SELECT 0");
    let large = "x".repeat(300_000);
    assert_eq!(wire.ask(&["SET", "large", &large]).text(), "OK");
    for number in 0..2000 {
        let field = format!("field:{number}");
        wire.ask(&["HSET", "many", &field, &"y".repeat(100)]);
    }
}

/// The digest of all data, by the server's own reckoning.
fn digest(server: &Server) -> String {
    server.say("DEBUG DIGEST").text()
}

#[test]
fn snapshots_bring_everything_back() {
    let (_temp, mut server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    fill(&mut wire);
    let before = digest(&server);
    let changes: u64 = wire.info("persistence", "rdb_changes_since_last_save").parse().unwrap();
    assert!(changes > 2000);
    let last = wire.say("LASTSAVE").integer();
    ok(&mut wire, "SAVE");
    assert_eq!(wire.info("persistence", "rdb_changes_since_last_save"), "0");
    assert!(wire.say("LASTSAVE").integer() >= last);
    assert_eq!(files(&server), ["dump.rdb"]);
    server.kill();
    server.restart();
    assert_eq!(digest(&server), before);
    assert!(server.log_text().contains("DB loaded from disk"));

    // BGSAVE comes back at once, and can be given up.
    let mut wire = server.wire();
    ok(&mut wire, "SET later 1");
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 1000000");
    assert_eq!(wire.say("BGSAVE").text(), "Background saving started");
    assert!(wire.say("BGSAVE").is_error("ERR Background save already in progress"));
    assert!(wire.say("SAVE").is_error("ERR Background save already in progress"));
    assert_eq!(wire.info("persistence", "rdb_bgsave_in_progress"), "1");
    assert_eq!(wire.say("BGSAVE CANCEL").text(), "Background saving cancelled");
    await_info(&server, "rdb_bgsave_in_progress", "0");
    assert_eq!(wire.info("persistence", "rdb_last_bgsave_status"), "ok");
    assert!(wire.say("BGSAVE CANCEL").is_error("ERR Background saving is currently not"));
    assert_eq!(files(&server), ["dump.rdb"], "no temporary file stays");

    // SHUTDOWN gives up what is under way, and NOSAVE writes nothing.
    assert_eq!(wire.say("BGSAVE SCHEDULE").text(), "Background saving started");
    wire.send(b"SHUTDOWN NOSAVE\r\n").expect("sent");
    server.await_end();
    assert_eq!(files(&server), ["dump.rdb"]);
    server.restart();
    assert_eq!(digest(&server), before);

    // SHUTDOWN SAVE writes.
    let mut wire = server.wire();
    ok(&mut wire, "SET later 2");
    let before = digest(&server);
    wire.send(b"SHUTDOWN SAVE\r\n").expect("sent");
    server.await_end();
    server.restart();
    assert_eq!(digest(&server), before);
}

#[test]
fn save_points_write_a_snapshot_by_themselves() {
    let (_temp, mut server) = start(&[]);
    let mut wire = server.wire();
    ok(&mut wire, "SET k v");
    let set = |wire: &mut Wire, name: &str, value: &str| {
        assert_eq!(wire.ask(&["CONFIG", "SET", name, value]).text(), "OK", "{name}");
    };
    set(&mut wire, "save", "1 1");
    await_info(&server, "rdb_saves", "1");
    assert!(server.log_text().contains("1 changes in 1 seconds. Saving..."));
    assert_eq!(wire.info("persistence", "rdb_changes_since_last_save"), "0");
    // With rules, the end of the server is a reason, too.
    set(&mut wire, "save", "1000 1");
    ok(&mut wire, "SET k w");
    server.signal(Signal::TERM);
    server.await_end();
    assert!(server.log_text().contains("Saving the final RDB snapshot before exiting."));
    server.restart();
    assert_eq!(server.say("GET k").text(), "w");
    let mut wire = server.wire();
    ok(&mut wire, "CONFIG SET shutdown-on-sigterm nosave");
    ok(&mut wire, "SET k x");
    server.signal(Signal::TERM);
    server.await_end();
    server.restart();
    assert_eq!(server.say("GET k").text(), "w");
    let mut wire = server.wire();
    set(&mut wire, "shutdown-on-sigint", "nosave now");
    ok(&mut wire, "SET k x");
    server.signal(Signal::INT);
    server.await_end();
    server.restart();
    assert_eq!(server.say("GET k").text(), "w");
}

#[test]
fn a_snapshot_that_fails_stops_writes_until_one_succeeds() {
    let (temp, server) = start(&["--save", "1000 1", "--enable-protected-configs", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "SET k v");
    // A directory in place of the file cannot be replaced by it.
    std::fs::create_dir_all(server.dir.join("dump.rdb/inside")).expect("writable");
    assert!(wire.say("SAVE").is_error("ERR"));
    ok(&mut wire, "SET k v");
    wire.say("BGSAVE");
    await_info(&server, "rdb_last_bgsave_status", "err");
    assert!(wire.say("SET k w").is_error("MISCONF Redis is configured to save RDB snapshots"));
    assert!(wire.say("PING").is_error("MISCONF"));
    assert_eq!(wire.say("GET k").text(), "v");
    // The server does not end without its data, either.
    assert!(wire.say("SHUTDOWN").is_error("ERR Errors trying to SHUTDOWN. Check logs."));
    ok(&mut wire, "CONFIG SET stop-writes-on-bgsave-error no");
    ok(&mut wire, "SET k w");
    ok(&mut wire, "CONFIG SET stop-writes-on-bgsave-error yes");
    assert!(wire.say("SET k x").is_error("MISCONF"));
    ok(&mut wire, "CONFIG SET dbfilename other.rdb");
    wire.say("BGSAVE");
    await_info(&server, "rdb_last_bgsave_status", "ok");
    ok(&mut wire, "SET k x");
    drop(temp);
}

#[test]
fn a_snapshot_of_a_fixed_version_is_refused_where_it_would_lose_something() {
    let (_temp, server) = start(&["--rdb-save-version", "10"]);
    let mut wire = server.wire();
    wire.say("HSET h f v g w");
    ok(&mut wire, "SAVE");
    let head = |server: &Server| std::fs::read(server.dir.join("dump.rdb")).unwrap()[..9].to_vec();
    assert_eq!(head(&server), b"REDIS0010");
    wire.say("HPEXPIRE h 10000000 FIELDS 1 f");
    let refused = wire.say("SAVE");
    assert!(refused.text().contains("set 'rdb-save-version' to auto"), "{refused:?}");
    ok(&mut wire, "CONFIG SET rdb-save-version 12");
    ok(&mut wire, "SAVE");
    assert_eq!(head(&server), b"REDIS0012");
    ok(&mut wire, "CONFIG SET rdb-save-version auto");
    ok(&mut wire, "SAVE");
    assert_eq!(head(&server), b"VALKEY080");
}

#[test]
fn the_append_only_file_brings_everything_back() {
    let more = ["--appendonly", "yes", "--enable-debug-command", "yes"];
    let (_temp, mut server) = start(&more);
    let mut wire = server.wire();
    fill(&mut wire);
    ok(&mut wire, "MULTI");
    wire.say("INCR number");
    wire.say("RPUSH list d");
    assert_eq!(wire.say("EXEC").array().len(), 2);
    wire.say("SPOP words");
    wire.say("EXPIRE string 10000");
    let before = digest(&server);
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    server.kill();
    server.restart();
    assert_eq!(digest(&server), before);
    let mut wire = server.wire();
    let first = ["appendonly.aof.1.base.rdb", "appendonly.aof.1.incr.aof"];
    assert_eq!(files(&server), [first[0], first[1], "appendonly.aof.manifest"]);

    // A rewrite, beside which writing goes on.
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 10000000");
    assert!(wire.say("BGREWRITEAOF").text().contains("rewriting started"));
    assert!(wire.say("BGREWRITEAOF").is_error("ERR Background append only file rewriting already"));
    for number in 0..200 {
        wire.ask(&["SET", &format!("during:{number}"), "x"]);
    }
    assert_eq!(wire.info("persistence", "aof_rewrite_in_progress"), "1");
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 0");
    await_info(&server, "aof_rewrite_in_progress", "0");
    assert_eq!(wire.info("persistence", "aof_last_bgrewrite_status"), "ok");
    let after = "two files and a manifest";
    eventually(after, || {
        let found = files(&server);
        let second = ["appendonly.aof.2.base.rdb", "appendonly.aof.2.incr.aof"];
        let is_it = found == [second[0], second[1], "appendonly.aof.manifest"];
        if is_it { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let before = digest(&server);
    wire.send(b"SHUTDOWN\r\n").expect("sent");
    server.await_end();
    server.restart();
    assert_eq!(digest(&server), before);

    // Turned off and on again, it is built again.
    let mut wire = server.wire();
    ok(&mut wire, "CONFIG SET appendonly no");
    // With appendonly off, a rewrite saves the current data but no later writes.
    wire.say("BGREWRITEAOF");
    await_info(&server, "aof_rewrite_in_progress", "0");
    assert_eq!(files(&server), ["appendonly.aof.3.base.rdb", "appendonly.aof.manifest"]);
    assert!(wire.say("WAITAOF 1 0 0").is_error("ERR WAITAOF cannot be used when numlocal is set"));
    ok(&mut wire, "SET unseen 1");
    ok(&mut wire, "CONFIG SET appendonly yes");
    ok(&mut wire, "SET seen 1");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    let before = digest(&server);
    server.kill();
    server.restart();
    assert_eq!(digest(&server), before);
}

#[test]
fn a_key_that_got_more_time_behind_the_base_is_back() {
    let (_temp, mut server) = start(&["--appendonly", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "SET kept value PX 1500");
    ok(&mut wire, "SET longer value PX 1500");
    ok(&mut wire, "SET gone value PX 1500");
    assert!(wire.say("BGREWRITEAOF").text().contains("rewriting started"));
    await_info(&server, "aof_rewrite_in_progress", "0");
    assert_eq!(wire.say("PERSIST kept").integer(), 1, "in time");
    assert_eq!(wire.say("EXPIRE longer 1000").integer(), 1, "in time");
    assert_eq!(wire.say("APPEND longer !").integer(), 6);
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    server.kill();
    std::thread::sleep(Duration::from_millis(1600));
    server.restart();
    let mut wire = server.wire();
    assert_eq!(wire.say("GET kept").text(), "value");
    assert_eq!(wire.say("GET longer").text(), "value!");
    assert_eq!(wire.say("EXISTS gone").integer(), 0);
}

#[test]
fn a_snapshot_is_adopted_when_the_append_only_file_is_turned_on() {
    let (temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    fill(&mut wire);
    ok(&mut wire, "SAVE");
    let (before, dump) = (digest(&server), server.dir.join("dump.rdb"));
    let other = temp.path().join("other");
    std::fs::create_dir(&other).expect("writable");
    std::fs::copy(dump, other.join("dump.rdb")).expect("it is there");
    let dir = other.display().to_string();
    let more = ["--appendonly", "yes", "--enable-debug-command", "yes", "--dir", &dir];
    let mut second = Server::tessera(temp.path(), &more);
    assert_eq!(digest(&second), before);
    assert_eq!(second.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    await_info(&second, "aof_rewrites", "1");
    second.kill();
    std::fs::remove_file(other.join("dump.rdb")).expect("it is there");
    second.restart();
    assert_eq!(digest(&second), before);
}

#[test]
fn a_file_that_is_cut_short_or_damaged() {
    let (_temp, mut server) = start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let mut wire = server.wire();
    for number in 0..10 {
        ok(&mut wire, &format!("SET k{number} v"));
    }
    let path = server.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
    server.kill();
    let whole = std::fs::read(&path).expect("it is there");

    // Cut within the last command: the rest is there, and what follows goes behind it.
    let last_checksum = whole.iter().rposition(|byte| *byte == b'#').expect("there is one");
    let cut = &whole[..last_checksum - 3];
    std::fs::write(&path, cut).expect("writable");
    server.restart();
    assert_eq!(server.say("DBSIZE").integer(), 9);
    assert!(server.log_text().contains("AOF loaded anyway because aof-load-truncated is enabled"));
    assert_eq!(server.say("SET behind 1").text(), "OK");
    server.kill();
    server.restart();
    assert_eq!(server.say("DBSIZE").integer(), 10);
    server.kill();

    // Not so where the operator does not want it, or where bytes are wrong.
    let dir = server.dir.display().to_string();
    let run = |more: &[&str]| {
        let args = [&["--port", "0", "--appendonly", "yes", "--dir", &dir], more].concat();
        run_to_end(&args, &server.dir)
    };
    std::fs::write(&path, cut).expect("writable");
    let (status, text) = run(&["--unixsocket", "s", "--aof-load-truncated", "no"]);
    assert!(!status.success() && text.contains("Unexpected end of file reading"), "{text}");
    let mut wrong = whole.clone();
    let middle =
        wrong[..wrong.len() / 2].iter().rposition(|byte| *byte == b'*').expect("a command");
    wrong[middle..middle + 4].copy_from_slice(b"????");
    std::fs::write(&path, &wrong).expect("writable");
    let (status, text) = run(&["--unixsocket", "s"]);
    assert!(!status.success() && text.contains("Bad file format reading"), "{text}");
    assert!(text.contains("check-aof --fix"), "it says what to do next: {text}");
}

#[test]
fn the_files_have_the_names_that_are_wanted() {
    let more = ["--appendonly", "yes", "--appendfilename", "a b.aof", "--appenddirname", "writes"];
    let (_temp, mut server) = start(&more);
    let mut wire = server.wire();
    ok(&mut wire, "SET k v");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    for name in ["a b.aof.1.base.rdb", "a b.aof.1.incr.aof", "a b.aof.manifest"] {
        assert!(server.dir.join("writes").join(name).exists(), "{name}");
    }
    server.kill();
    server.restart();
    assert_eq!(server.say("GET k").text(), "v");
}

#[test]
fn a_sync_is_waited_for_as_appendfsync_says() {
    // Before each write to the file two seconds go by.
    let more = ["--appendonly", "yes", "--appendfsync", "always", "--enable-debug-command", "yes"];
    let (_temp, server) = start(&more);
    let mut wire = server.wire();
    ok(&mut wire, "SET old 1");
    ok(&mut wire, "DEBUG AOF-FLUSH-SLEEP 2000000");
    let mut writer = server.wire();
    let started = std::time::Instant::now();
    writer.send(b"SET {k}a v\r\n").expect("sent");
    // A client that reads unsynced data waits too; other clients do not.
    eventually("the write has been run", || {
        let changes = wire.info("persistence", "aof_buffer_length");
        if changes == "0" { Err(changes) } else { Ok(()) }
    });
    assert_eq!(wire.say("GET old").text(), "1");
    assert!(started.elapsed() < Duration::from_millis(1500), "{:?}", started.elapsed());
    let mut reader = server.wire();
    assert_eq!(reader.say("GET {k}a").text(), "v");
    assert!(started.elapsed() >= Duration::from_millis(1500), "{:?}", started.elapsed());
    assert_eq!(writer.read_reply().expect("an answer").text(), "OK");

    // Under any policy, a reply waits until its write has reached the system.
    ok(&mut wire, "CONFIG SET appendfsync everysec");
    let started = std::time::Instant::now();
    ok(&mut wire, "SET k w");
    assert!(started.elapsed() >= Duration::from_millis(1500), "{:?}", started.elapsed());

    // While a snapshot is written the operator may do without.
    ok(&mut wire, "DEBUG AOF-FLUSH-SLEEP 0");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    ok(&mut wire, "CONFIG SET no-appendfsync-on-rewrite yes");
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 10000000");
    wire.say("BGSAVE");
    eventually("the snapshot walks", || {
        let total = wire.info("persistence", "current_save_keys_total");
        if total == "0" { Err(total) } else { Ok(()) }
    });
    ok(&mut wire, "SET k x");
    assert_eq!(wire.say("WAITAOF 1 0 1500").array()[0].integer(), 0);
    wire.say("BGSAVE CANCEL");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
}

#[test]
fn a_file_that_has_grown_is_rewritten() {
    let (_temp, server) = start(&["--appendonly", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "CONFIG SET aof-disable-auto-gc yes");
    ok(&mut wire, "CONFIG SET auto-aof-rewrite-percentage 0");
    ok(&mut wire, "CONFIG SET auto-aof-rewrite-min-size 10kb");
    await_info(&server, "aof_rewrites", "1");
    let value = "v".repeat(1000);
    for _ in 0..50 {
        ok(&mut wire, &format!("SET k {value}"));
    }
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    // One tick looks at the save points and then at the file's growth. So the growth was looked at
    // between two automatic saves.
    wire.ask(&["CONFIG", "SET", "save", "1 1"]);
    for saves in ["1", "2"] {
        await_info(&server, "rdb_saves", saves);
        await_info(&server, "rdb_bgsave_in_progress", "0");
        ok(&mut wire, "SET k v");
    }
    wire.ask(&["CONFIG", "SET", "save", ""]);
    assert_eq!(wire.info("persistence", "aof_rewrites"), "1", "0 percent is never");
    ok(&mut wire, "CONFIG SET auto-aof-rewrite-percentage 100");
    await_info(&server, "aof_rewrites", "2");
    let manifest = server.dir.join("appendonlydir/appendonly.aof.manifest");
    let history = || std::fs::read_to_string(&manifest).expect("it is there").contains("type h");
    assert!(history(), "a test may want to keep what is not needed any more");
    assert!(server.dir.join("appendonlydir/appendonly.aof.1.base.rdb").exists());
    ok(&mut wire, "CONFIG SET aof-disable-auto-gc no");
    eventually("what is not needed is removed", || {
        if history() { Err("it is there".to_owned()) } else { Ok(()) }
    });
    let size: u64 = wire.info("persistence", "aof_current_size").parse().expect("a number");
    assert!(size < 5000, "{size}");
}

#[test]
fn annotations_say_when_something_was_written() {
    let more = ["--appendonly", "yes", "--aof-timestamp-enabled", "yes"];
    let (_temp, mut server) = start(&more);
    let mut wire = server.wire();
    ok(&mut wire, "SET k v");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    server.kill();
    let path = server.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
    let text = std::fs::read(path).expect("it is there");
    assert!(text.starts_with(b"#TS:"), "tools read the first line: {text:?}");
    server.restart();
    assert_eq!(server.say("GET k").text(), "v");
    server.say("BGREWRITEAOF");
    await_info(&server, "aof_rewrites", "1");
    let path = server.dir.join("appendonlydir/appendonly.aof.2.incr.aof");
    assert!(std::fs::read(path).expect("it is there").starts_with(b"#TS:"));
}

#[test]
fn a_base_in_the_form_of_commands_brings_everything_back() {
    let more = ["--appendonly", "yes", "--enable-debug-command", "yes"];
    let (_temp, mut server) = start(&[&more[..], &["--aof-use-rdb-preamble", "no"]].concat());
    let mut wire = server.wire();
    fill(&mut wire);
    for line in [
        "HPEXPIREAT hash 4102444800000 FIELDS 1 f",
        "XADD gone 5-1 f v",
        "XDEL gone 5-1",
        "XADD stream 2-1 f v g w",
        "XADD stream 3-1 f v",
        "XREADGROUP GROUP group me COUNT 5 STREAMS stream >",
        "XREADGROUP GROUP group other COUNT 5 STREAMS stream >",
        "XDEL stream 2-1",
        "XACK stream group 2-1",
        "ZADD sorted -inf low inf high 1e-9 small",
    ] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    let code = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    assert_eq!(wire.ask(&["FUNCTION", "LOAD", code]).text(), "lib");
    let shown = |server: &Server| {
        let lines = ["XINFO GROUPS stream", "XPENDING stream group", "XINFO STREAM gone"];
        let expiry = "HPEXPIRETIME hash FIELDS 1 f";
        lines.into_iter().chain([expiry]).map(|line| server.say(line)).collect::<Vec<_>>()
    };
    let (before, details) = (digest(&server), shown(&server));
    assert!(wire.say("BGREWRITEAOF").text().contains("rewriting started"));
    await_info(&server, "aof_rewrite_in_progress", "0");
    assert_eq!(wire.info("persistence", "aof_last_bgrewrite_status"), "ok");
    eventually("the old files are gone", || {
        let found = files(&server);
        let second = ["appendonly.aof.2.base.aof", "appendonly.aof.2.incr.aof"];
        let is_it = found == [second[0], second[1], "appendonly.aof.manifest"];
        if is_it { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let base = std::fs::read(server.dir.join("appendonlydir/appendonly.aof.2.base.aof"));
    assert!(base.expect("it is there").starts_with(b"*3\r\n$8\r\nFUNCTION\r\n"));
    server.kill();
    server.restart();
    assert_eq!((digest(&server), shown(&server)), (before, details));
    assert_eq!(server.say("FCALL f 0").integer(), 7);
}

#[test]
fn a_snapshots_file_is_loaded_again_as_debug_reload_wants_it() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    assert!(wire.say("DEBUG RELOAD NOSAVE").is_error("ERR Error trying to load the RDB dump"));
    ok(&mut wire, "SET k first");
    ok(&mut wire, "DEBUG RELOAD");
    assert_eq!(files(&server), ["dump.rdb"]);
    ok(&mut wire, "SET k second");
    ok(&mut wire, "SET new 1");
    assert!(wire.say("DEBUG RELOAD NOSAVE NOFLUSH").is_error("ERR Error trying to load"));
    ok(&mut wire, "DEBUG RELOAD NOSAVE NOFLUSH MERGE");
    assert_eq!([wire.say("GET k"), wire.say("GET new")].map(|reply| reply.text()), ["first", "1"]);
    ok(&mut wire, "DEBUG RELOAD NOSAVE");
    assert_eq!(wire.say("DBSIZE").integer(), 1);
}

#[test]
fn loading_takes_as_long_as_a_test_wants() {
    let (_temp, mut server) = start(&["--appendonly", "yes"]);
    let mut wire = server.wire();
    (0..100).for_each(|number| ok(&mut wire, &format!("SET k{number} v")));
    ok(&mut wire, "SAVE");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    server.kill();
    for from in ["yes", "no"] {
        let dir = server.dir.display().to_string();
        let more = ["--dir", &dir, "--appendonly", from, "--key-load-delay", "3000"];
        let started = std::time::Instant::now();
        let again = Server::tessera(server.dir.parent().expect("it has one"), &more);
        let took = started.elapsed();
        assert!(took >= Duration::from_millis(300), "{took:?} with the append-only file: {from}");
        assert_eq!(again.say("DBSIZE").integer(), 100);
    }
}

#[test]
fn both_sides_resume_after_a_restart_from_the_append_only_file() {
    let (temp, mut primary) = start(&["--appendonly", "yes"]);
    let port = primary.port.to_string();
    let more = ["--appendonly", "yes", "--replicaof", "127.0.0.1", &port];
    let mut replica = Server::tessera(temp.path(), &more);
    let synced = |primary: &Server, replica: &Server, what: &str| {
        eventually(what, || {
            let (ours, theirs) = (primary.wire(), replica.wire());
            let [mut ours, mut theirs] = [ours, theirs];
            let link = theirs.info("replication", "master_link_status");
            let offsets =
                [&mut ours, &mut theirs].map(|wire| wire.info("replication", "master_repl_offset"));
            if link == "up" && offsets[0] == offsets[1] { Ok(()) } else { Err(link) }
        });
    };
    synced(&primary, &replica, "the first synchronization");
    for number in 0..100 {
        primary.say(&format!("SET k{number} {}", "v".repeat(100)));
    }
    synced(&primary, &replica, "all is there");

    // The replica.
    assert_eq!(replica.say("DBSIZE").integer(), 100);
    eventually("its file has it all", || {
        let behind = replica.wire().info("persistence", "aof_buffer_length");
        if behind == "0" { Ok(()) } else { Err(behind) }
    });
    replica.kill();
    primary.say("SET meanwhile 1");
    replica.restart();
    synced(&primary, &replica, "the replica is back");
    let mut wire = primary.wire();
    let counts =
        |wire: &mut Wire| ["sync_full", "sync_partial_ok"].map(|field| wire.info("stats", field));
    assert_eq!(counts(&mut wire), ["1", "1"]);
    assert_eq!(replica.say("GET meanwhile").text(), "1");

    // The primary, which goes on under another name.
    drop(wire);
    primary.signal(Signal::TERM);
    primary.await_end();
    primary.restart();
    primary.say("SET after 1");
    synced(&primary, &replica, "the replica follows the primary that is back");
    assert_eq!(counts(&mut primary.wire()), ["0", "1"]);
    assert_eq!(replica.say("DBSIZE").integer(), 102);

    // The replica's file says the new name.
    replica.say("WAITAOF 0 0 0");
    replica.signal(Signal::TERM);
    replica.await_end();
    replica.restart();
    synced(&primary, &replica, "the replica is back again");
    assert_eq!(counts(&mut primary.wire()), ["0", "2"]);
    if std::thread::panicking() {
        print_tail(&replica.log());
    }
}

#[test]
fn wait_aof_counts_the_disks_of_replicas() {
    let (temp, primary) = start(&["--appendonly", "yes"]);
    let port = primary.port.to_string();
    let more = ["--appendonly", "yes", "--replicaof", "127.0.0.1", &port];
    let _with = Server::tessera(temp.path(), &more);
    let _without = Server::tessera(temp.path(), &more[2..]);
    let mut wire = primary.wire();
    eventually("both follow", || {
        let lines = ["slave0", "slave1"].map(|slave| wire.info("replication", slave));
        let are_online = lines.iter().all(|line| line.contains("state=online"));
        if are_online { Ok(()) } else { Err(format!("{lines:?}")) }
    });
    ok(&mut wire, "SET k v");
    let reply = wire.say("WAITAOF 1 1 0");
    assert_eq!(reply.array().iter().map(|part| part.integer()).collect::<Vec<_>>(), [1, 1]);
    assert_eq!(wire.say("WAIT 2 0").integer(), 2);
    let reply = wire.say("WAITAOF 0 2 50");
    assert_eq!(reply.array()[1].integer(), 1, "one of them has no file");
    for (line, error) in [
        ("WAITAOF 2 0 0", "ERR value is out of range"),
        ("WAITAOF -1 0 0", "ERR value is out of range"),
        ("WAITAOF 1 -1 0", "ERR value is out of range, must be positive"),
        ("WAITAOF 1 0 -1", "ERR timeout is negative"),
    ] {
        assert!(wire.say(line).is_error(error), "{line}");
    }
    assert!(_with.say("WAITAOF 0 0 0").is_error("ERR WAITAOF cannot be used with replica"));
}

#[test]
fn a_chain_resumes_when_its_primary_comes_back_with_news() {
    let quiet = ["--appendonly", "yes", "--repl-ping-replica-period", "3600"];
    let (temp, mut primary) = start(&quiet);
    let follow =
        |port: u16| Server::tessera(temp.path(), &["--replicaof", "127.0.0.1", &port.to_string()]);
    let replica = follow(primary.port);
    let last = follow(replica.port);
    let await_news = |value: &str| {
        eventually("the news have arrived", || {
            let found = last.say("GET news");
            if found == Reply::Bulk(value.into()) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    primary.say("SET news first");
    await_news("first");
    for round in 1..=5 {
        // The primary goes on under another name, and the replica passes on what it hears at once.
        primary.signal(Signal::TERM);
        primary.await_end();
        primary.restart();
        primary.say(&format!("SET news {round}"));
        await_news(&round.to_string());
        let mut wire = replica.wire();
        let counts = ["sync_full", "sync_partial_ok"].map(|field| wire.info("stats", field));
        assert_eq!(counts, ["1".to_owned(), round.to_string()]);
    }
    // SHUTDOWN NOW does not ask the replicas for their offsets, which would extend the replication
    // log.
    let offset = |primary: &Server| primary.wire().info("replication", "master_repl_offset");
    let before = offset(&primary);
    primary.wire().send(b"SHUTDOWN NOW\r\n").expect("sent");
    primary.await_end();
    primary.restart();
    assert_eq!(offset(&primary), before);
}

#[test]
fn a_shutdown_can_be_taken_back() {
    let (temp, primary) = start(&["--shutdown-timeout", "1000"]);
    let port = primary.port.to_string();
    let replica = Server::tessera(temp.path(), &["--replicaof", "127.0.0.1", &port]);
    let mut wire = primary.wire();
    eventually("the replica is online", || {
        let line = wire.info("replication", "slave0");
        if line.contains("state=online") { Ok(()) } else { Err(line) }
    });
    assert!(wire.say("SHUTDOWN ABORT").is_error("ERR No shutdown in progress."));
    replica.signal(Signal::STOP);
    crate::common::await_halted(replica.pid());
    ok(&mut wire, "SET k v");
    let mut asking = primary.wire();
    asking.send(b"SHUTDOWN\r\n").expect("sent");
    eventually("it waits for the replica", || {
        let text = primary.log_text();
        if text.contains("Waiting for replicas before") { Ok(()) } else { Err(text) }
    });
    let mut writing = primary.wire();
    writing.send(b"SET k w\r\n").expect("sent");
    ok(&mut wire, "SHUTDOWN ABORT");
    assert!(primary.log_text().contains("Shutdown manually aborted"));
    assert!(asking.read_reply().expect("an answer").is_error("ERR Errors trying to SHUTDOWN"));
    assert_eq!(writing.read_reply().expect("writes go on").text(), "OK");
    replica.signal(Signal::CONT);
}

#[test]
fn what_is_in_the_file_is_not_kept_in_memory_whenever_it_is_synced() {
    let (_temp, server) = start(&["--appendonly", "yes", "--appendfsync", "no"]);
    let mut wire = server.wire();
    let value = "v".repeat(1 << 20);
    for _ in 0..250 {
        assert_eq!(wire.ask(&["SET", "k", &value]).text(), "OK");
    }
    eventually("the history is forgotten", || {
        let used: u64 = wire.info("memory", "used_memory").parse().expect("a number");
        if used < 150 << 20 { Ok(()) } else { Err(used.to_string()) }
    });
}

#[test]
fn info_shows_the_bytes_and_the_time_left_of_a_snapshot() {
    let (_temp, server) = start(&["--enable-debug-command", "yes", "--rdb-key-save-delay", "5000"]);
    ok(&mut server.wire(), "DEBUG POPULATE 20000");
    let figures = || {
        let names = ["current_save_bytes", "current_save_eta_seconds"];
        names.map(|name| server.wire().info("persistence", name).parse::<u64>().expect("a number"))
    };
    server.say("BGSAVE");
    eventually("both are shown", || match figures() {
        [10_000..1_000_000, 5..100_000] => Ok(()),
        other => Err(format!("{other:?}")),
    });
    server.say("BGSAVE CANCEL");
    await_info(&server, "rdb_bgsave_in_progress", "0");
    assert_eq!(figures(), [0, 0]);
}

#[test]
fn a_snapshot_of_a_cluster_node_has_the_sizes_of_its_slots() {
    let (_temp, [server]) = Cluster::shards(1).start().into_parts();
    for line in ["SET {a}1 x", "SET {a}2 x EX 1000", "SAVE"] {
        ok(&mut server.wire(), line);
    }
    let file = std::fs::read(server.dir.join("dump.rdb")).expect("just saved");
    let text = String::from_utf8_lossy(&file);
    assert!(text.contains("slot-info\x0915495,2,1") && text.matches("slot-info").count() == 1);
}

#[test]
fn the_manifest_can_name_offsets() {
    let (_dir, server) = start(&["--appendonly", "yes", "--aof-manifest-offsets", "yes"]);
    let mut wire = server.wire();
    wire.say("CONFIG SET aof-disable-auto-gc yes");
    wire.say("SET a 1");
    wire.say("WAITAOF 1 0 0");
    let offset = wire.info("replication", "master_repl_offset");
    wire.say("BGREWRITEAOF");
    let dir = wire.say("CONFIG GET dir").array()[1].text();
    eventually("the manifest names both increments", || {
        let path = format!("{dir}/appendonlydir/appendonly.aof.manifest");
        let text = std::fs::read_to_string(path).expect("it is there");
        let is_right = text.contains(&format!(" startoffset 0 endoffset {offset}\n"))
            && text.ends_with(&format!(" type i startoffset {offset}\n"));
        if is_right { Ok(()) } else { Err(text) }
    });
}

#[test]
fn a_transaction_schedules_its_rewrite() {
    let (_dir, server) = start(&[]);
    let mut wire = server.wire();
    for (line, reply, rewrites) in [
        ("BGREWRITEAOF", "Background append only file rewriting scheduled", "1"),
        ("CONFIG SET appendonly yes", "OK", "2"),
    ] {
        ok(&mut wire, "MULTI");
        wire.say(line);
        assert_eq!(wire.say("EXEC").array()[0].text(), reply);
        await_info(&server, "aof_rewrites", rewrites);
        await_info(&server, "aof_rewrite_in_progress", "0");
    }
    assert!(server.log_text().contains("AOF background was scheduled"));
}
