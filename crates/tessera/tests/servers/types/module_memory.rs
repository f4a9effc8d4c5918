//! JSON and Bloom filters stay within `maxmemory`, and are saved and moved without a second copy.

use crate::slots::migrations::{CLUSTER, migrate};
use crate::slots::pieces::peak;
use crate::types::search_memory::accounts;
use tessera_testkit::{Cluster, Reply, Server, start};

const MIB: usize = 1 << 20;
const FLAGS: [&str; 4] = ["--enable-debug-command", "yes", "--save", ""];
/// The bytes of the filter that [`fill`] makes.
const FILTER: usize = 39 * MIB;

fn leave_room(server: &Server, bytes: usize) {
    server.run_all(&[&format!("CONFIG SET maxmemory {}", accounts(server).0 + bytes)]);
}

fn array(value: &str, count: usize) -> String {
    format!("[{}]", vec![value; count].join(","))
}

fn string(len: usize) -> String {
    format!("\"{}\"", "x".repeat(len))
}

/// Sets an eighth of the bits in a filter's last layer, so that it takes all its memory.
fn make_dense(server: &Server, key: &str) {
    let mut wire = server.wire();
    let layers = wire.ask(&["BF.DEBUG", key]);
    let bytes = |layer: &Reply| layer.text().split([':', ' ']).nth(1).unwrap().parse().unwrap();
    let sizes: Vec<usize> = layers.array()[1..].iter().map(bytes).collect();
    let end: usize = sizes.iter().sum();
    let chunk = "@".repeat(MIB / 16);
    for start in (end - sizes[sizes.len() - 1]..end).step_by(chunk.len()) {
        let len = chunk.len().min(end - start);
        let cursor = (1 + start + len).to_string();
        assert_eq!(wire.ask(&["BF.LOADCHUNK", key, &cursor, &chunk[..len]]).text(), "OK");
    }
}

/// Makes a large filter with two layers and a large document, both in slot 0.
fn fill(server: &Server) {
    let items: Vec<_> = (0..1000).map(|item| item.to_string()).collect();
    server.run_all(&[
        "CONFIG SET maxmemory 1gb",
        &format!("BF.INSERT {{06S}}f CAPACITY 800 EXPANSION 32768 ITEMS {}", items.join(" ")),
        &format!("JSON.SET {{06S}}d $ {}", array(&string(100_000), 11)),
        "PEXPIREAT {06S}f 4102444800000",
        "PEXPIREAT {06S}d 4102444800000",
    ]);
    make_dense(server, "{06S}f");
}

fn digest(server: &Server) -> String {
    server.say("DEBUG DIGEST").text()
}

#[test]
fn commands_that_would_multiply_memory_are_refused_and_change_nothing() {
    let (_temp, server) = start(&FLAGS);
    let long = string(20_000);
    let items: Vec<_> = (0..1100).map(|item| item.to_string()).collect();
    let items = items.join(" ");
    server.run_all(&[
        &format!("JSON.SET arrays $ {}", array("[]", 2000)),
        &format!("JSON.SET strings $ {}", array("\"\"", 2000)),
        &format!("JSON.SET deep $ {}{}", "[".repeat(100), "]".repeat(100)),
        &format!("JSON.SET named $ [{{{long}:1}}]"),
        "BF.RESERVE f 0.0001 1000 EXPANSION 32768",
    ]);
    let before = digest(&server);
    let peak_before = peak(&server);
    let repeated = format!("${}", array("0", 2000));
    let paths: Vec<_> = (1..2000).map(|end| format!("$[:{end}]")).collect();
    for line in [
        format!("JSON.SET arrays $[*] {long}"),
        format!("JSON.MSET new $ 1 arrays $[*] {long}"),
        format!("JSON.MERGE arrays $[*] {{\"a\":{long}}}"),
        format!("JSON.ARRAPPEND arrays $[*] {long}"),
        format!("JSON.ARRINSERT arrays $[*] 0 {long}"),
        format!("JSON.STRAPPEND strings $[*] {}", string(4000)),
        format!("JSON.GET arrays INDENT {long}"),
        format!("JSON.GET named {}", paths.join(" ")),
        format!("JSON.MGET {}$", "named ".repeat(2000)),
        format!("JSON.RESP named {repeated}"),
        format!("JSON.OBJKEYS named {repeated}"),
        "JSON.TYPE deep $..*..*..*".to_owned(),
        format!("BF.MADD f {items}"),
        format!("BF.INSERT new CAPACITY 1000 EXPANSION 32768 ITEMS {items}"),
    ] {
        leave_room(&server, MIB);
        assert!(server.say(&line).is_error("OOM command not allowed"), "{line:.40}");
    }
    assert_eq!(digest(&server), before);
    let growth = peak(&server) - peak_before;
    assert!(growth < 38 * MIB, "{growth}");
}

#[test]
fn a_dense_filter_counts_in_full_and_replicas_refuse_nothing() {
    let (_first, primary) = start(&FLAGS);
    let (_second, replica) = start(&[&FLAGS[..], &["--maxmemory", "1"]].concat());
    replica.follow(&primary);
    primary.run_all(&["BF.RESERVE f 0.01 5000000"]);
    make_dense(&primary, "f");
    let mut wire = primary.wire();
    wire.say("BF.ADD f first");
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    leave_room(&primary, 14 * MIB);
    primary.run_all(&[
        "COPY f copy",
        &format!("JSON.SET d $ {}", array("0", 100)),
        &format!("JSON.SET d $[*] {}", string(30_000)),
    ]);
    let Reply::Bulk(payload) = wire.say("DUMP f") else { panic!("no payload") };
    let items: String = (0..2000).map(|item| format!(" {item}")).collect();
    let insert = format!("BF.INSERT new CAPACITY 200000 ERROR 1e-100 ITEMS{items}");
    assert!(wire.say(&insert).is_error("OOM"));
    leave_room(&primary, 2 * MIB);
    assert!(wire.say("COPY f new").is_error("OOM"));
    assert!(wire.ask(&[&b"RESTORE"[..], b"new", b"0", &payload]).is_error("OOM"));
    assert_eq!(wire.say("BF.ADD f item").integer(), 1);
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn a_full_cache_serves_ordinary_commands_and_changes_many_numbers() {
    let (_temp, server) = start(&["--maxmemory-policy", "volatile-lru"]);
    server.run_all(&[&format!("JSON.SET d $ {}", array("1", 100_000))]);
    leave_room(&server, 4 * MIB);
    for key in 0..20 {
        server.run_all(&[&format!("SETEX {key} 1000 {}", string(400_000))]);
    }
    assert_ne!(server.wire().info("stats", "evicted_keys"), "0");
    server.run_all(&["JSON.GET d INDENT __", "JSON.SET d $[:9] 1", "BF.RESERVE f 0.01 500000"]);
    assert!(server.say("JSON.NUMINCRBY d $[*] 1").text() == array("2", 100_000));
    assert_eq!(server.say("JSON.NUMINCRBY d $[1,0,1] 1").text(), "[3,3,4]");
}

#[test]
fn files_are_written_and_read_without_a_second_copy() {
    let (_temp, mut server) = start(&[&FLAGS[..], &["--aof-use-rdb-preamble", "no"]].concat());
    fill(&server);
    let most = peak(&server) + FILTER * 2 / 3;
    let before = digest(&server);
    server.run_all(&["SAVE", "BGREWRITEAOF"]);
    server.await_info("aof_rewrite_in_progress", "0");
    assert!(peak(&server) < most, "saving: {} of {most}", peak(&server));
    for appendonly in ["no", "yes"] {
        server.kill();
        server.restart_with(&["--appendonly", appendonly]);
        assert_eq!(digest(&server), before);
        assert!(peak(&server) < most, "loading: {} of {most}", peak(&server));
    }
}

#[test]
fn a_slot_migration_sends_a_filter_in_chunks() {
    let flags = [&CLUSTER[..], &FLAGS].concat();
    let (_temp, [source, target]) = Cluster::shards(2).args(&flags).start().into_parts();
    fill(&source);
    let most = peak(&source) + FILTER * 2 / 3;
    let before = digest(&source);
    migrate(source.port, target.port, (0, 0));
    assert!(peak(&source) < most, "{} of {most}", peak(&source));
    assert_eq!(digest(&target), before);
}

/// Fills a cache with small keys and two documents in slot 0, up to less than a document's size.
fn fill_with_documents(server: &Server) {
    let mut state = 1u64;
    let mut incompressible = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        format!("{:08x}", state >> 32)
    };
    for key in 0..2 {
        let text: String = (0..2 * MIB).map(|_| incompressible()).collect();
        server.run_all(&[&format!("JSON.SET {{06S}}d{key} $ \"{text}\"")]);
    }
    for key in 0..100 {
        server.run_all(&[&format!("SET {{06S}}{key} value")]);
    }
    server.run_all(&["CONFIG SET maxmemory-policy allkeys-lru"]);
    leave_room(server, 10 * MIB);
}

/// Runs a job while a client writes, because every write evicts keys if memory is short.
fn write_during(server: &Server, job: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let job = scope.spawn(job);
        let mut wire = server.wire();
        while !job.is_finished() {
            assert_eq!(wire.say("SET {b}other value").text(), "OK");
        }
    });
}

#[test]
fn a_slot_migration_of_large_documents_evicts_nothing() {
    let flags = [&CLUSTER[..], &FLAGS].concat();
    let (_temp, [source, target]) = Cluster::shards(2).args(&flags).start().into_parts();
    fill_with_documents(&source);
    write_during(&source, || migrate(source.port, target.port, (0, 0)));
    assert_eq!(source.wire().info("stats", "evicted_keys"), "0");
    assert_eq!(target.say("DBSIZE").integer(), 102);
}

#[test]
fn a_rewrite_of_large_documents_evicts_nothing() {
    let (_temp, server) = start(&[&FLAGS[..], &["--aof-use-rdb-preamble", "no"]].concat());
    fill_with_documents(&server);
    write_during(&server, || {
        server.run_all(&["BGREWRITEAOF"]);
        server.await_info("aof_rewrite_in_progress", "0");
    });
    assert_eq!(server.wire().info("persistence", "aof_last_bgrewrite_status"), "ok");
    assert_eq!(server.wire().info("stats", "evicted_keys"), "0");
}
