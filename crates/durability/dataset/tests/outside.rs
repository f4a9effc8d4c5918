//! Files of others: every one is loaded with the same data as in a real server, or is refused as
//! there.
//!
//! The samples are snapshots that Redis 7.0, Valkey and Redis 8 write during the test. The variable
//! `TESSERA_RDB_SAMPLES` adds folders with `.rdb` files, separated by colons, and
//! `TESSERA_RDB_SERVERS` names other servers. Each file is loaded here and written again; a server
//! that loads both must have the same DEBUG DIGEST.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use tessera_config::Config;
use tessera_config::table::persistence::RdbSaveVersion;
use tessera_dataset::{EntryFormat, Expired, LoadOptions, Target, Versions, load};
use tessera_rdb::{Checksum, Writer};
use tessera_slot::{Millis, Slot};
use tessera_store::{Keyspace, KeyspaceOptions, Placement};
use tessera_testkit::{Peer, fill, installed, redis8_server, valkey_server};

/// Files that fare differently here, and why that is right.
const DIFFERENT: &[(&str, &str)] = &[
    ("zset_zl_v6.rdb", "a score of -0 is 0 here, as it is there after ZADD"),
    ("redis_60_with_module_aux.rdb", "a module's auxiliary data is skipped here"),
    ("zipmap_big_len.rdb", "a count of 255 means 'not known' here, like 254"),
];

fn named(variable: &str) -> Vec<PathBuf> {
    std::env::var_os(variable).iter().flat_map(std::env::split_paths).collect()
}

fn samples() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for folder in named("TESSERA_RDB_SAMPLES") {
        for entry in folder.read_dir().expect("a folder") {
            let path = entry.expect("a file").path();
            if path.extension().is_some_and(|extension| extension == "rdb") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// A server that has saved every type in every encoding.
fn with_snapshot(server: &Path) -> Peer {
    let mut peer = Peer::start(server, &[], |_| {});
    fill(&mut peer);
    peer.command(&["SELECT", "3"]);
    peer.command(&["MSET", "number", "-70000", "compressed", &"abc".repeat(500)]);
    peer.command(&["SET", "expiring", "text", "PXAT", "4102444800000"]);
    peer.command(&["SAVE"]);
    peer
}

fn now() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    Millis(since.as_millis() as u64)
}

/// Loads a file; gives the number of keys and the file that we write of them.
fn through_us(file: &[u8], wanted: RdbSaveVersion) -> Result<(u64, Vec<u8>), String> {
    let placement = Placement::Local;
    let options = KeyspaceOptions { databases: 16, placement, seed: 5, threads: 1 };
    let keyspace = Keyspace::new(options);
    let config = Config::default();
    let options = LoadOptions { expired: Expired::Drop, ..LoadOptions::of(&config, &[], now()) };
    let mut global = keyspace.enter_exclusive();
    let loaded = load(file, &mut Target::Alone(&mut global), &options, &mut ())
        .map_err(|error| error.to_string())?;
    let version = Versions::of(wanted, false)
        .choose(global.has_aging())
        .map_err(|error| error.to_string())?;
    let format = EntryFormat::of(&config, &keyspace, version, now());
    let mut writer = Writer::new(Vec::new(), version, Checksum::On).expect("memory");
    for db in 0..keyspace.databases() {
        let mut entries = Vec::new();
        for slot in Slot::all() {
            global.lock(slot).for_each(db, |entry| format.encode(&mut entries, entry));
        }
        if !entries.is_empty() {
            writer.select_db(db as u32).expect("memory");
            writer.entries(&entries).expect("memory");
        }
    }
    Ok((loaded.keys, writer.finish().expect("memory")))
}

/// The servers that are named, or else those that are installed.
fn servers() -> Vec<PathBuf> {
    let servers = named("TESSERA_RDB_SERVERS");
    if !servers.is_empty() {
        return servers;
    }
    vec![installed("redis-server"), valkey_server(), redis8_server()]
}

/// Whether a file is of a newer version than the server writes itself, or of the other family.
fn is_too_new(file: &[u8], server: &Path) -> bool {
    let mut peer = Peer::start(server, &[], |_| {});
    peer.command(&["SAVE"]);
    let own = std::fs::read(peer.dir().join("dump.rdb")).expect("just saved");
    let (header, own) = (&file[..9], &own[..9]);
    // Valkey reads the versions of Redis up to 11.
    let is_foreign = own.starts_with(b"VALKEY") && header.starts_with(b"REDIS");
    header > if is_foreign { b"REDIS0011" } else { own }
}

/// A server's verdict on a file: the digest of its data, or that it does not load it.
fn digest(server: &Path, file: &[u8]) -> Option<Vec<u8>> {
    let ask = || {
        let mut peer = Peer::start(server, &["--enable-debug-command", "yes"], |_| {});
        std::fs::write(peer.dir().join("dump.rdb"), file).expect("a disk");
        peer.try_command(&["DEBUG", "RELOAD", "NOSAVE"]).ok()?;
        Some(peer.command(&["DEBUG", "DIGEST"]))
    };
    // A server that finds a file corrupt ends at once.
    catch_unwind(AssertUnwindSafe(ask)).ok().flatten()
}

/// The version in which a server reads fields with a time to live.
fn aging_version(server: &Path) -> RdbSaveVersion {
    match server.ends_with("valkey-server") {
        true => RdbSaveVersion::Valkey9_0,
        false => RdbSaveVersion::Redis7_4,
    }
}

/// How a file fares here and there, and whether that is as it should be.
fn compare(file: &[u8], server: &Path) -> (&'static str, bool) {
    let ours = through_us(file, RdbSaveVersion::Redis7_0)
        .or_else(|_| through_us(file, aging_version(server)));
    match (ours, digest(server, file)) {
        (Ok((_, ours)), Some(theirs)) if digest(server, &ours) == Some(theirs.clone()) => {
            ("same data", true)
        }
        (Ok(_), Some(_)) => ("DIFFERS", false),
        (Err(_), None) => ("refused too", true),
        (Ok(_), None) if is_too_new(file, server) => ("too new there", true),
        (Ok(_), None) => ("REFUSED", false),
        (Err(_), Some(_)) => ("LOADED", false),
    }
}

#[test]
fn files_of_others_have_the_same_data_here() {
    let servers = servers();
    let mut wrong = Vec::new();
    let writers: Vec<Peer> = servers.iter().map(|server| with_snapshot(server)).collect();
    let written = writers.iter().map(|writer| writer.dir().join("dump.rdb"));
    let mut matches = 0;
    for path in written.chain(samples()) {
        let file = std::fs::read(&path).expect("it can be read");
        let summary = match through_us(&file, RdbSaveVersion::Valkey9_0) {
            Ok((keys, _)) => format!("{keys} keys"),
            Err(error) => error,
        };
        let header = String::from_utf8_lossy(&file[..file.len().min(9)]).into_owned();
        let mut line = format!("| {} | {header} | {summary} |", path.display());
        for server in &servers {
            let (verdict, is_right) = compare(&file, server);
            line.push_str(&format!(" {verdict} |"));
            matches += usize::from(verdict == "same data");
            let is_known = DIFFERENT.iter().any(|(name, _)| path.ends_with(name));
            if !is_right && !is_known {
                wrong.push(format!("{}: {verdict} by {}", path.display(), server.display()));
            }
        }
        println!("{line}");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(matches >= servers.len(), "each server loads at least its own snapshot");
}

/// Hashes whose fields expire, small and large, with some that have no expiry.
#[test]
fn fields_with_a_time_to_live_are_read_where_they_are_known() {
    let mut compared = 0;
    for server in servers() {
        let mut peer = Peer::start(&server, &["--enable-debug-command", "yes"], |_| {});
        for (key, fields) in [("small", 5), ("large", 3000)] {
            let mut hset = vec!["HSET".to_owned(), key.to_owned()];
            hset.extend((0..fields).flat_map(|n| [format!("field:{n}"), format!("value:{n}")]));
            peer.command(&hset);
            for (at, n) in [("4102444800000", 0), ("4102444800001", 2), ("33000000000000", 3)] {
                let field = format!("field:{n}");
                // A reply of many parts, of which only the first is read: a connection each.
                let mut other = peer.another();
                let _ = other.try_command(&["HPEXPIREAT", key, at, "FIELDS", "1", &field]);
            }
        }
        let times = |peer: &mut Peer| -> Vec<Vec<u8>> {
            let script = "local t = {} for _, k in ipairs({'small', 'large'}) do \
                          for n = 0, 4 do t[#t + 1] = redis.call('HPEXPIRETIME', k, 'FIELDS', \
                          1, 'field:' .. n)[1] end end return table.concat(t, ' ')";
            vec![peer.try_command(&["EVAL", script, "0"]).unwrap_or_default()]
        };
        let before = times(&mut peer);
        if before == [Vec::<u8>::new()] {
            println!("{}: fields do not expire", server.display());
            continue;
        }
        assert!(before[0].starts_with(b"4102444800000 -1"), "{before:?}");
        let data = peer.command(&["DEBUG", "DIGEST"]);
        peer.command(&["SAVE"]);
        let file = std::fs::read(peer.dir().join("dump.rdb")).expect("just saved");
        let (keys, ours) = through_us(&file, aging_version(&server)).expect("it is loaded");
        assert_eq!(keys, 2);
        std::fs::write(peer.dir().join("dump.rdb"), ours).expect("a disk");
        peer.command(&["DEBUG", "RELOAD", "NOSAVE"]);
        assert_eq!((times(&mut peer), peer.command(&["DEBUG", "DIGEST"])), (before, data));
        compared += 1;
    }
    assert!(compared > 0, "no server has fields that expire");
}
