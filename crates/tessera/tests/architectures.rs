//! Nodes on two kinds of processor in one cluster. `scripts/test-arm` runs this.
//!
//! `TESSERA_FOREIGN_PROGRAM` is the absolute path of Tessera for another processor, or of a script
//! that replaces itself with an emulator. Both kinds of node seal the bus with HMAC-SHA-256 and
//! encrypt shared settings with AES-SIV, so each checks the other's cryptography.

mod common;

use std::path::{Path, PathBuf};

use common::certificates::Certificates;
use common::cluster::tag_in;
use common::{TESSERA, eventually, free_ports, modules, values};
use tessera_testkit::{Server, Wire, join, meet, replicate};

const DIRECTIVES: [[&str; 2]; 7] = [
    ["--cluster-enabled", "yes"],
    ["--cluster-bus-secret", "a secret that both kinds of processor know"],
    ["--cluster-shared-settings", "yes"],
    // An emulated debug build on a busy machine must not count as failed.
    ["--cluster-node-timeout", "10000"],
    ["--repl-diskless-sync-delay", "0"],
    ["--enable-debug-command", "yes"],
    ["--io-threads", "2"],
];

/// Writes that `values::fill` lacks, with `@` for the prefix. A replica computes most of them
/// again: with floating point, with hashes, or in loops that x86-64 runs with AVX2.
const COMPUTED: [&str; 16] = [
    "INCRBYFLOAT @:float 0.1",
    "INCRBYFLOAT @:float 1e17",
    "HINCRBYFLOAT @:hash:fields a 2.5e-7",
    "HSET @:hash:fields b 1",
    "HPEXPIREAT @:hash:fields 4102444800000 FIELDS 1 b",
    "ZADD @:scores 0.1 a 5.5 b 1e17 c",
    "ZINCRBY @:scores 0.2 a",
    "ZUNIONSTORE @:sum 2 @:scores @:scores WEIGHTS 0.1 -0.3",
    "GEOADD @:places 13.361389 38.115556 Palermo 15.087269 37.502669 Catania",
    "GEOSEARCHSTORE @:near @:places FROMLONLAT 15 37 BYRADIUS 200 km STOREDIST",
    "BITFIELD @:bits SET i8 3 -100 OVERFLOW SAT INCRBY i13 70001 -9999",
    "BITOP XOR @:mixed @:bits @:string:large",
    "PFADD @:dense a b c",
    "PFDEBUG TODENSE @:dense",
    "PFMERGE @:dense @:hll",
    "EVAL redis.call('SET',KEYS[1],('%x,%s'):format(-1,5.5%0.1)) 1 @:script",
];

fn start(program: &Path, root: &Path, more: &[&str]) -> Server {
    let port = free_ports(1);
    let dir = root.join(port.to_string());
    std::fs::create_dir(&dir).unwrap();
    let own = ["server", "--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""];
    let args = own.iter().chain(DIRECTIVES.as_flattened()).chain(more);
    Server::run(program, args.map(|&arg| arg.to_owned()).collect(), port, dir)
}

fn start_native(root: &Path) -> Server {
    start(Path::new(TESSERA), root, &[])
}

fn start_foreign(root: &Path, more: &[&str]) -> Server {
    let program = std::env::var_os("TESSERA_FOREIGN_PROGRAM").map(PathBuf::from);
    let program = program.expect("TESSERA_FOREIGN_PROGRAM must be set, as scripts/test-arm does");
    let server = start(&program, root, more);
    let system = server.wire().info("server", "os");
    assert!(!system.contains(std::env::consts::ARCH), "it runs on this processor: {system}");
    server
}

/// Writes values of every type and encoding.
fn fill(primary: &Server, prefix: &str) {
    values::fill(primary, prefix);
    let mut wire = primary.wire();
    modules::fill(&mut wire, prefix);
    modules::change(&mut wire, prefix, 1);
    let lines = COMPUTED.map(|line| line.replace('@', prefix));
    primary.run_all(&lines.each_ref().map(String::as_str));
}

fn digest(node: &Server) -> String {
    node.say("DEBUG DIGEST").text()
}

/// Waits until the replica has the whole stream, and compares the data. Gives its digest.
#[track_caller]
fn assert_same_data(primary: &Server, replica: &Server) -> String {
    let offset = |node: &Server| -> u64 {
        node.wire().info("replication", "master_repl_offset").parse().unwrap()
    };
    let end = offset(primary);
    eventually("the replica catches up", || {
        let at = offset(replica);
        if at >= end { Ok(()) } else { Err(format!("{at} of {end}")) }
    });
    let expected = digest(primary);
    if digest(replica) != expected {
        let keys = primary.say("KEYS *");
        let mut differing: Vec<String> = keys.array().iter().map(|key| key.text()).collect();
        differing.retain(|key| {
            let ask = |node: &Server| node.say(&format!("DEBUG DIGEST-VALUE {key}"));
            ask(primary) != ask(replica)
        });
        panic!("the digests differ, in these keys: {differing:?}");
    }
    expected
}

/// Changes a shared setting through a connection to one node, and waits for it on another.
#[track_caller]
fn share_setting(from: &mut Wire, to: &Server, value: &str) {
    eventually("the setting is committed", || {
        let reply = from.say(&format!("CONFIG SHARED SET slowlog-max-len {value}"));
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });
    eventually("the setting arrives", || {
        let seen = to.say("CONFIG GET slowlog-max-len").array()[1].text();
        if seen == value { Ok(()) } else { Err(seen) }
    });
}

/// The replica has just had a full sync. It follows the stream, and takes over when the primary is
/// killed. The old primary then comes back empty, and gets a full sync from it.
fn stream_and_fail_over(primary: &mut Server, replica: &Server, prefix: &str, setting: &str) {
    let synced = assert_same_data(primary, replica);
    fill(primary, prefix);
    let streamed = assert_same_data(primary, replica);
    assert_ne!(streamed, synced);
    assert_eq!(primary.wire().info("stats", "sync_full"), "1", "the writes came in the stream");
    share_setting(&mut primary.wire(), replica, setting);

    primary.kill();
    replica.await_info("role", "master");
    assert_eq!(digest(replica), streamed);
    eventually("the new primary takes writes", || {
        let reply = replica.say(&format!("SET {prefix}:promoted yes"));
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });

    primary.restart();
    primary.await_info("master_link_status", "up");
    assert_ne!(assert_same_data(replica, primary), streamed);
}

#[test]
fn nodes_replicate_and_fail_over_to_each_other() {
    // Given a native primary with data, two more that vote, and a foreign replica.
    let temp = tempfile::tempdir().unwrap();
    let [mut native, second, third] = [(); 3].map(|()| start_native(temp.path()));
    let mut foreign = start_foreign(temp.path(), &[]);
    join(&[&native, &second, &third]);
    let tag = tag_in(&[(0, 5000)]);
    fill(&native, &format!("{{{tag}}}synced"));
    meet(&[&native, &second, &third], &[&foreign]);
    replicate(&foreign, &native);

    // Then each is the other's primary in turn.
    stream_and_fail_over(&mut native, &foreign, &format!("{{{tag}}}native"), "201");
    stream_and_fail_over(&mut foreign, &native, &format!("{{{tag}}}foreign"), "202");

    // And both have computed the same values from the same commands.
    let names = COMPUTED.iter().flat_map(|line| line.split(' ')).filter(|it| it.starts_with('@'));
    for name in names {
        let [first, second] = ["native", "foreign"].map(|writer| {
            let key = name.replace('@', &format!("{{{tag}}}{writer}"));
            native.say(&format!("DEBUG DIGEST-VALUE {key}"))
        });
        assert_eq!(first, second, "{name}");
    }
}

/// It is short, because `scripts/test-arm` logs which instructions the foreign node executes.
#[test]
fn ciphers_and_checksums_agree() {
    let temp = tempfile::tempdir().unwrap();
    let certificates = Certificates::new(temp.path());
    let tls_port = free_ports(1);
    let mut options = certificates.options();
    options.extend(["--tls-port".to_owned(), tls_port.to_string()]);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let native = start_native(temp.path());
    let foreign = start_foreign(temp.path(), &options);
    join(&[&native, &foreign]);

    let mut encrypted = certificates.connect(tls_port, Some("node")).unwrap();
    share_setting(&mut encrypted, &native, "201");
    share_setting(&mut native.wire(), &foreign, "202");

    // DUMP ends with a CRC-64, and a script's name is its SHA-1.
    let value: String = (0..1000).map(|number| number.to_string()).collect();
    let key = tag_in(&[(0, 5000)]);
    native.run_all(&[&format!("SET {key} {value}")]);
    let dumped = native.say(&format!("DUMP {key}"));
    let key = tag_in(&[(10_000, 16_383)]);
    assert_eq!(encrypted.say(&format!("SET {key} {value}")).text(), "OK");
    assert_eq!(encrypted.say(&format!("DUMP {key}")), dumped);
    let load = ["SCRIPT", "LOAD", "return 1"];
    assert_eq!(encrypted.ask(&load), native.wire().ask(&load));
}
