//! A move of whole slots brings every value as it is, and survives deletions on the source.

use crate::common::valkey_server;
use crate::slots::migrations::{CLUSTER, await_state, migrate};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_testkit::{Cluster, Reply, Server, Wire, command};

/// The slot of the hash tag `b`.
const SLOT: u16 = 3300;
const LFU: [&str; 6] =
    ["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0"];

fn run_many(wire: &mut Wire, lines: impl Iterator<Item = String>) {
    let lines: Vec<_> = lines.map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect();
    for some in lines.chunks(1000) {
        wire.send(&some.concat()).expect("it listens");
        some.iter().for_each(|_| assert!(!wire.read_reply().expect("it answers").is_error("")));
    }
}

/// Makes a stream whose group has a trimmed entry pending, and whose counter is lower than usual.
fn put_stream(wire: &mut Wire, key: &str, len: usize) {
    run_many(wire, (1..=len + 1).map(|id| format!("XADD {key} {id}-0 field {id:050}")));
    let lines = [
        format!("XGROUP CREATE {key} g 0"),
        format!("XGROUP CREATECONSUMER {key} g idle"),
        format!("XREADGROUP GROUP g reader COUNT 2 STREAMS {key} >"),
        format!("XTRIM {key} MAXLEN {len}"),
        format!("XSETID {key} {}-0 ENTRIESADDED {len}", len + 1),
    ];
    run_many(wire, lines.into_iter());
}

/// The groups of a stream with the times of their consumers, and its counters.
fn about_stream(wire: &mut Wire, key: &str) -> Vec<Reply> {
    let info = wire.say(&format!("XINFO STREAM {key} FULL COUNT 5"));
    let wanted = ["length", "last-generated-id", "entries-added", "entries", "groups"];
    let pairs = info.array().chunks(2).filter(|pair| wanted.contains(&pair[0].text().as_str()));
    pairs.map(|pair| pair[1].clone()).collect()
}

#[test]
fn streams_and_counters_of_use_move_unchanged() {
    let config = [&CLUSTER[..], &LFU].concat();
    let (_temp, [source, target]) = Cluster::shards(2).args(&config).start().into_parts();
    let mut wire = source.wire();
    let streams = ["{b}stream", "{b}long-stream"];
    put_stream(&mut wire, streams[0], 2);
    put_stream(&mut wire, streams[1], 20_000);
    let lines = [
        "SET {b}string v EX 9999",
        "SETRANGE {b}long-string 3000000 v",
        "HSETEX {b}hash EX 9999 FIELDS 1 f v",
    ];
    run_many(&mut wire, lines.into_iter().map(str::to_owned));
    run_many(
        &mut wire,
        (0..20).map(|at| {
            format!("SADD {{b}}set{}", (0..500).map(|n| format!(" m{at}-{n}")).collect::<String>())
        }),
    );
    let keys = ["{b}string", "{b}long-string", "{b}hash", "{b}set"];
    run_many(&mut wire, (0..30).map(|_| format!("TOUCH {}", keys.join(" "))));
    let about = |server: &Server| {
        let mut wire = server.wire();
        wire.say("CLIENT NO-TOUCH ON");
        let counters = keys.iter().map(|key| wire.say(&format!("OBJECT FREQ {key}"))).collect();
        let mut all: Vec<Vec<Reply>> = vec![counters];
        all.extend(streams.map(|key| about_stream(&mut wire, key)));
        let lines = [
            "DEBUG DIGEST-VALUE {b}set {b}long-string",
            "HPEXPIRETIME {b}hash FIELDS 1 f",
            "PEXPIRETIME {b}string",
        ];
        all.push(lines.map(|line| wire.say(line)).to_vec());
        all
    };
    let before = about(&source);
    assert!(before[0].iter().all(|counter| counter.integer() > 30), "{:?}", before[0]);

    migrate(source.port, target.port, (SLOT, SLOT));
    assert_eq!(about(&target), before);
}

#[test]
fn streams_keep_their_groups_in_a_base_of_commands_and_on_the_way_to_valkey() {
    let valkey = valkey_server();
    let files = ["--appendonly", "yes", "--aof-use-rdb-preamble", "no"];
    let cluster = Cluster::shards(2).args(&CLUSTER).node_args(0, &files).peer(1, &*valkey);
    let (_temp, [mut source, target]) = cluster.start().into_parts();
    let streams = ["{b}stream", "{b}long-stream"];
    put_stream(&mut source.wire(), streams[0], 2);
    put_stream(&mut source.wire(), streams[1], 20_000);
    let pending = |server: &Server| streams.map(|key| server.say(&format!("XPENDING {key} g")));
    let before = pending(&source);

    source.run_all(&["BGREWRITEAOF"]);
    source.await_info("aof_rewrites", "2");
    source.kill();
    source.restart();
    tessera_testkit::await_well(&[&source, &target]);
    assert_eq!(pending(&source), before);

    let about = |server: &Server| streams.map(|key| about_stream(&mut server.wire(), key));
    let before = about(&source);
    migrate(source.port, target.port, (SLOT, SLOT));
    assert_eq!(about(&target), before);
}

#[test]
fn a_move_succeeds_while_keys_and_fields_expire() {
    let (_temp, nodes) = Cluster::shards(2).args(&CLUSTER).start().into_parts::<2>();
    for round in 0..10 {
        let (source, target) = (&nodes[round % 2], &nodes[1 - round % 2]);
        let mut wire = source.wire();
        let set = |at: usize| match at % 2 {
            0 => format!("SET {{b}}{at} v PX {}", 1 + at / 4),
            _ => format!("HSETEX {{b}}{at} PX {} FIELDS 1 f v", 1 + at / 4),
        };
        run_many(&mut wire, (0..2000).map(set));
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let keys: String = (0..2000).map(|at| format!(" {{b}}{at}")).collect();
            let (mut reader, is_over) = (source.wire(), &is_over);
            scope.spawn(move || {
                while !is_over.load(Relaxed) && !reader.say(&format!("EXISTS{keys}")).is_error("") {
                }
            });
            let id = target.say("CLUSTER MYID").text();
            source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}")]);
            let ended = crate::common::eventually("the move ends", || {
                let state = crate::slots::migrations::field(source.port, "state");
                if state == "success" || state == "failed" { Ok(state) } else { Err(state) }
            });
            is_over.store(true, Relaxed);
            assert_eq!(
                ended,
                "success",
                "{}",
                crate::slots::migrations::field(target.port, "message")
            );
        });
        await_state(target.port, "success");
    }
}
