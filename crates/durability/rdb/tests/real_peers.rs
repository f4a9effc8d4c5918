//! Files and payloads exchanged with Redis and Valkey.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tessera_rdb::value::Stream;
use tessera_rdb::{
    Checksum, Compression, Entry, Eviction, Item, Limits, Reader, Value, ValueRef, ValueType,
    Version, Writer, dump, encode_entry, parse_dump,
};
use tessera_slot::Millis;
use tessera_testkit::{Peer, fill, installed, redis8_server, valkey_server};

/// The year 2100.
const FAR: u64 = 4_102_444_800_000;

fn servers() -> Vec<PathBuf> {
    vec![installed("redis-server"), valkey_server()]
}

/// Texts in every encoding, at its borders.
fn samples() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut texts: Vec<Vec<u8>> = vec![
        Vec::new(),
        b"007".to_vec(),
        b"-0".to_vec(),
        b"tessera \x00\xff\r\n".to_vec(),
        b"tessera ".repeat(1000),
        (0..100_000u32).flat_map(|n| n.wrapping_mul(0x9e37_79b1).to_le_bytes()).collect(),
    ];
    for value in [0, 127, 128, 32_767, 32_768, i64::from(i32::MAX), 1 << 31, i64::MAX] {
        texts.push(value.to_string().into_bytes());
        texts.push((-value - 1).to_string().into_bytes());
    }
    texts.extend([63, 64, 16_383, 16_384].map(|len| vec![b'z'; len]));
    texts.into_iter().enumerate().map(|(n, text)| (format!("key:{n}").into_bytes(), text)).collect()
}

fn our_file(path: &Path) {
    let out = fs::File::create(path).unwrap();
    let mut writer = Writer::new(out, Version::V10, Checksum::On).unwrap();
    writer.aux(b"tessera-ver", b"0.1.0").unwrap();
    for db in [0, 9] {
        writer.select_db(db).unwrap();
        writer.resize_db(samples().len() as u64 + 2, 2).unwrap();
        let mut entries = Vec::new();
        for (key, text) in samples() {
            let value = ValueRef::String(&text);
            encode_entry(&mut entries, &key, None, None, value, Compression::Lzf);
        }
        let (value, at) = (ValueRef::Integer(77), Some(Millis(FAR)));
        let used = Some(Eviction::Frequency(5));
        encode_entry(&mut entries, b"mortal", at, used, value, Compression::Lzf);
        let idle = Some(Eviction::Idle(1000));
        encode_entry(&mut entries, b"expired", Some(Millis(1)), idle, value, Compression::Lzf);
        writer.entries(&entries).unwrap();
    }
    writer.finish().unwrap();
}

#[test]
fn a_real_server_loads_our_file() {
    for program in servers() {
        let mut server = Peer::start(&program, &[], |dir| our_file(&dir.join("dump.rdb")));
        for db in ["0", "9"] {
            server.command(&["SELECT", db]);
            for (key, text) in samples() {
                assert!(server.command(&[&b"GET"[..], &key]) == text, "{}", key.escape_ascii());
            }
            assert_eq!(server.command(&["GET", "mortal"]), b"77");
            assert_eq!(server.command(&["PEXPIRETIME", "mortal"]), FAR.to_string().as_bytes());
            assert_eq!(server.command(&["EXISTS", "expired"]), b"0");
            let keys = (samples().len() + 1).to_string();
            assert_eq!(server.command(&["DBSIZE"]), keys.as_bytes());
        }
    }
}

#[test]
fn the_checker_of_redis_accepts_our_file() {
    let checker = installed("redis-check-rdb");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dump.rdb");
    our_file(&file);
    let verdict = Command::new(checker).arg(&file).output().unwrap();
    assert!(verdict.status.success(), "{}", String::from_utf8_lossy(&verdict.stdout));
}

#[test]
fn we_read_the_file_of_a_real_server() {
    for program in servers() {
        let mut server = Peer::start(&program, &["--maxmemory-policy", "allkeys-lfu"], |_| {});
        for db in ["0", "9"] {
            server.command(&["SELECT", db]);
            for (key, text) in samples() {
                server.command(&[&b"SET"[..], &key, &text]);
            }
            server.command(&["SET", "mortal", "77", "PXAT", &FAR.to_string()]);
        }
        server.command(&[
            "FUNCTION",
            "LOAD",
            "#!lua name=tiles\nredis.register_function('f', function() end)",
        ]);
        server.command(&["SAVE"]);

        let file = fs::File::open(server.dir().join("dump.rdb")).unwrap();
        let mut reader = Reader::new(file, Limits::default()).unwrap();
        let (mut dbs, mut functions, mut found) = (Vec::new(), 0, Vec::new());
        loop {
            match reader.next_item().unwrap() {
                Item::SelectDb(db) => dbs.push(db),
                Item::Function(_) => functions += 1,
                Item::Entry(entry) => found.push(entry),
                Item::End => break,
                _ => {}
            }
        }
        assert_eq!((dbs, functions), (vec![0, 9], 1));
        check_found(found);
    }
}

/// Each sample twice, once per database, and the mortal key twice.
fn check_found(mut found: Vec<Entry>) {
    assert!(found.iter().all(|entry| matches!(entry.eviction, Some(Eviction::Frequency(_)))));
    let mut found: Vec<_> = found.drain(..).map(|e| (e.key, e.value, e.expires_at)).collect();
    let samples = samples().into_iter().map(|(key, text)| (key, Value::String(text), None));
    let mortal = (b"mortal".to_vec(), Value::String(b"77".to_vec()), Some(Millis(FAR)));
    let mut expected: Vec<_> = samples.chain([mortal]).flat_map(|e| [e.clone(), e]).collect();
    found.sort_by(|a, b| a.0.cmp(&b.0));
    expected.sort_by(|a, b| a.0.cmp(&b.0));
    assert!(found == expected, "the entries differ");
}

#[test]
fn dump_and_restore_agree() {
    for program in servers() {
        let mut server = Peer::start(&program, &["--rdbcompression", "no"], |_| {});
        let version = server.command(&["INFO", "server"]);
        let version = String::from_utf8(version).unwrap();
        for (key, text) in samples() {
            server.command(&[&b"SET"[..], &key, &text]);
            let theirs = server.command(&[&b"DUMP"[..], &key]);
            assert_eq!(
                parse_dump(&theirs, Limits::default()).unwrap(),
                Value::String(text.clone())
            );
            let ours = dump(ValueRef::String(&text), Compression::Off);
            if version.contains("redis_version:7.0.") {
                assert!(ours == theirs, "{}", key.escape_ascii());
            }
            let packed = dump(ValueRef::String(&text), Compression::Lzf);
            for payload in [ours, packed] {
                server.command(&[b"RESTORE", &b"copy"[..], b"0", &payload, b"REPLACE"]);
                assert!(server.command(&["GET", "copy"]) == text, "{}", key.escape_ascii());
            }
        }
    }
}

#[test]
fn real_servers_restore_what_we_read_of_theirs() {
    for program in servers().into_iter().chain([redis8_server()]) {
        let mut server = Peer::start(&program, &["--enable-debug-command", "yes"], |_| {});
        fill(&mut server);
        let before = server.command(&["DEBUG", "DIGEST"]);
        let keys = [
            "list:small",
            "list:words",
            "list:many",
            "set:ints",
            "set:words",
            "set:many",
            "hash:small",
            "hash:many",
            "zset:small",
            "zset:many",
            "stream",
        ];
        for key in keys {
            let theirs = server.command(&["DUMP", key]);
            let value = parse_dump(&theirs, Limits::default()).unwrap();
            for compression in [Compression::Off, Compression::Lzf] {
                let ours = as_old_as_possible(&value, compression);
                server.command(&[b"RESTORE", key.as_bytes(), b"0", &ours, b"REPLACE"]);
                assert!(server.command(&["DEBUG", "DIGEST"]) == before, "{key}");
            }
        }
    }
}

/// Redis 7.0 knows neither sets as listpacks nor version 3 of streams; it never has them in its own
/// payloads, and others read both.
fn as_old_as_possible(value: &Value, compression: Compression) -> Vec<u8> {
    let Value::Stream(stream) = value else { return dump(value, compression) };
    struct Version2<'a>(&'a Stream);
    impl tessera_rdb::Encode for Version2<'_> {
        fn value_type(&self, _: Version) -> ValueType {
            ValueType::Stream2
        }
        fn encode(&self, encoder: &mut tessera_rdb::Encoder<'_>) {
            let stream = self.0;
            encoder.length(stream.nodes.len() as u64);
            for node in &stream.nodes {
                encoder.node_id(node.id);
                encoder.string(&node.listpack);
            }
            encoder.length(stream.length);
            encoder.id(stream.last_id);
            let counters = stream.counters.expect("Redis 7 has them");
            encoder.id(counters.first_id);
            encoder.id(counters.max_deleted_id);
            encoder.length(counters.entries_added);
            encoder.length(stream.groups.len() as u64);
            for group in &stream.groups {
                encoder.string(&group.name);
                encoder.id(group.last_id);
                encoder.entries_read(group.entries_read);
                encoder.length(group.pending.len() as u64);
                for pending in &group.pending {
                    encoder.raw_id(pending.id);
                    encoder.time(Some(pending.delivered_at));
                    encoder.length(pending.deliveries);
                }
                encoder.length(group.consumers.len() as u64);
                for consumer in &group.consumers {
                    encoder.string(&consumer.name);
                    encoder.time(Some(consumer.seen_at));
                    encoder.length(consumer.pending.len() as u64);
                    consumer.pending.iter().for_each(|id| encoder.raw_id(*id));
                }
            }
        }
    }
    dump(Version2(stream), compression)
}
