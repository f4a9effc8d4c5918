//! Commands about the whole cluster.

use super::{Shards, assert_has, await_reply, read, run, show};
use std::collections::BTreeSet;
use tessera_testkit::{Reply, Wire};

/// Sets so many keys, and gives their names.
pub(super) fn fill(client: &mut Wire, count: usize) -> BTreeSet<String> {
    let keys: BTreeSet<String> = (0..count).map(|at| format!("key:{at}")).collect();
    let pairs: String = keys.iter().map(|key| format!(" {key} 1")).collect();
    assert_eq!(run(client, &format!("MSET{pairs}")), "OK");
    keys
}

/// The keys of a whole SCAN. `between` gets the number of each step.
pub(super) fn scan(client: &mut Wire, mut between: impl FnMut(usize)) -> BTreeSet<String> {
    let (mut cursor, mut keys) = ("0".to_owned(), BTreeSet::new());
    for step in 0.. {
        let reply = client.say(&format!("SCAN {cursor} COUNT 50"));
        keys.extend(reply.array()[1].array().iter().map(Reply::text));
        cursor = reply.array()[0].text();
        if cursor.parse::<i64>().unwrap() == 0 {
            break;
        }
        between(step);
    }
    keys
}

#[test]
fn the_keyspace_is_that_of_all_shards() {
    let shards = Shards::start("");
    let mut client = shards.client(1);
    let keys = fill(&mut client, 600);
    let found = scan(&mut client, |step| match step {
        2 => shards.migrate(12_000, 14_000, 2, 0),
        5 => shards.migrate(5461, 10_000, 1, 2),
        _ => {}
    });
    assert_eq!(found, keys);
    assert_eq!(client.say("KEYS *").array().iter().map(Reply::text).collect::<BTreeSet<_>>(), keys);
    assert_eq!(run(&mut client, "SELECT 3; MSET a 1 b 1; DBSIZE"), "2");
    for key in ["a", "b"] {
        await_reply(&mut client, "RANDOMKEY", key);
    }
    assert_eq!(run(&mut client, "FLUSHDB; RANDOMKEY"), "nil");
    assert_eq!(run(&mut client, "SELECT 0; DBSIZE"), "600");
    assert_eq!(run(&mut client, "FLUSHALL; DBSIZE"), "0");
    assert!(shards.nodes.iter().all(|node| node.say("DBSIZE").integer() == 0));
}

#[test]
fn scripts_and_functions_reach_all_shards_and_later_ones() {
    let mut shards = Shards::start("");
    let mut client = shards.client(0);
    let digest = run(&mut client, "SCRIPT LOAD return(redis.call('INCR',KEYS[1]))");
    let library = "#!lua name=counting\n\
        redis.register_function('more', function(keys) return redis.call('INCR', keys[1]) end)";
    assert_eq!(client.ask(&["FUNCTION", "LOAD", library]).text(), "counting");
    assert_eq!(run(&mut client, "CONFIG SET notify-keyspace-events El"), "OK");
    assert_eq!(shards.nodes[2].say(&format!("EVALSHA {digest} 1 a")).integer(), 1);
    assert_eq!(shards.nodes[2].say("FCALL more 1 a").integer(), 2);
    shards.add();
    await_reply(&mut shards.nodes[3].wire(), "FUNCTION LIST", "counting");
    await_reply(&mut shards.nodes[3].wire(), "CONFIG GET notify-keyspace-events", " lE");
    shards.migrate(15_000, 16_000, 2, 3);
    assert_eq!(run(&mut client, &format!("FCALL more 1 a; EVALSHA {digest} 1 a")), "4");
    // This one has slots when it is first seen.
    shards.nodes.iter().for_each(|node| drop(node.say("CLUSTER DELSLOTS 0")));
    shards.spawn(&[]);
    shards.nodes[4].run_all(&["CLUSTER ADDSLOTS 0", "CLUSTER BUMPEPOCH"]);
    shards.meet_last();
    await_reply(&mut shards.nodes[4].wire(), "FUNCTION LIST", "counting");
    assert_has(&run(&mut client, &format!("SCRIPT FLUSH; EVALSHA {digest} 1 c")), "NOSCRIPT");
    run(&mut client, "FUNCTION DELETE counting");
    assert!(shards.nodes.iter().all(|node| show(&node.say("FUNCTION LIST")) == "[]"));
}

#[test]
fn messages_events_and_invalidations_come_from_all_shards() {
    let shards = Shards::start("");
    let [mut client, mut listener, mut cache] = [0, 1, 0].map(|at| shards.client(at));
    run(&mut client, "CONFIG SET notify-keyspace-events Eg$x");
    run(&mut listener, "SUBSCRIBE news; PSUBSCRIBE __keyevent@0__:*; SSUBSCRIBE a");
    let mut direct = shards.nodes[2].wire();
    direct.say("SUBSCRIBE news");
    assert_eq!(run(&mut client, "PUBLISH news hello"), "2");
    assert_eq!([read(&mut listener), read(&mut direct)], ["[message news hello]"; 2]);
    assert_eq!(run(&mut client, "PUBSUB NUMSUB news"), "[news 2]");
    assert_eq!(run(&mut client, "SPUBLISH a hello"), "1");
    assert_eq!(read(&mut listener), "[smessage a hello]");
    run(&mut client, "SET a 1; RENAME a b; SET c 1 PX 1");
    let mut events = [(); 6].map(|()| read(&mut listener).replace("__keyevent@0__:", ""));
    events.sort();
    let wanted = ["expire c", "expired c", "rename_from a", "rename_to b", "set a", "set c"];
    assert_eq!(events, wanted.map(|event| format!("[pmessage * {event}]")));

    run(&mut cache, "HELLO 3; CLIENT TRACKING ON; MGET a b");
    shards.nodes[2].say("SET a 2");
    assert_eq!(read(&mut cache), "[invalidate [a]]");
    run(&mut client, "DEL b c");
    assert_eq!(read(&mut cache), "[invalidate [b]]");
    run(&mut cache, "CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX {c}");
    shards.nodes[1].say("SET {c}new 1");
    assert_eq!(read(&mut cache), "[invalidate [{c}new]]");
}

#[test]
fn wait_counts_the_replicas_of_the_shards_that_were_written() {
    let mut shards = Shards::start("");
    shards.add();
    shards.replicate(2);
    let mut client = shards.client(3);
    assert_has(&run(&mut client, "HELLO"), "role master");
    assert_eq!(run(&mut client, "SET a 1; WAIT 1 0"), "1");
    assert_eq!(shards.nodes[3].say("DBSIZE").integer(), 1);
    assert_eq!(run(&mut client, "MSET a 2 b 2; WAIT 1 50"), "0");
}

#[test]
fn a_cache_hears_of_each_flush_after_which_it_has_read() {
    let shards = Shards::start("");
    let [mut client, mut cache] = [0, 1].map(|at| shards.client(at));
    run(&mut cache, "HELLO 3; CLIENT TRACKING ON");
    for _ in 0..2 {
        super::send(&mut cache, "GET a");
        // A slow shard's note of the last flush may come before the reply.
        while read(&mut cache) != "nil" {}
        run(&mut client, "FLUSHALL");
        assert_eq!(read(&mut cache), "[invalidate nil]");
    }
}
