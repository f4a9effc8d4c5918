//! Shards, replicas and readers of files that are of other makes.

use super::{Shards, assert_has, read, run, send, words};
use crate::common::{eventually, valkey_server};
use tessera_testkit::Server;

const VALKEY: &str = "--cluster-enabled yes --cluster-databases 16 --enable-debug-command yes";
/// Commands of the shards of `a` and `b`, and of several slots of the first.
const WRITES: &str = "MSET a 1 b 2 d 3 e 4; RENAME d e; MULTI; INCR a; INCR b; EXEC; \
    SADD {b}s x y; SUNIONSTORE {a}s {b}s; RPUSH {a}l x y; LMOVE {a}l {d}l LEFT LEFT; \
    EVAL redis.call('INCR','a')redis.call('INCR','b')redis.call('INCR','e') 0; MGET a b d e";

#[test]
fn a_shard_of_valkey_gets_commands_and_no_transactions() {
    let shards = Shards::with_valkey("", VALKEY);
    let (mut client, mut waiter) = (shards.client(0), shards.client(1));
    assert_eq!(run(&mut client, "SET a 1; MULTI; INCR a; INCR {a}b; EXEC"), "[2 1]");
    assert_eq!(run(&mut client, "EVAL return(redis.call('GET',KEYS[1])) 1 a"), "2");
    assert_has(&run(&mut client, "MSET a 5 b 5"), "Redis, Valkey or an older Tessera");
    assert_eq!(run(&mut client, "MSET c 1 b 1; DBSIZE"), "4");
    assert_eq!(super::everything::scan(&mut client, drop).len(), 4);
    send(&mut waiter, "BLPOP {a}list 0");
    run(&mut client, "RPUSH {a}list x");
    assert_eq!(read(&mut waiter), "[{a}list x]");
    assert_eq!(run(&mut client, "FLUSHALL; GET a"), "nil");
}

#[test]
fn valkey_follows_transactions_as_a_replica_and_from_the_files() {
    let valkey = valkey_server();
    let mut shards =
        Shards::start("--appendonly yes --appendfsync always --enable-debug-command yes");
    let replica = Server::peer(&valkey, shards.root(), &words(VALKEY));
    shards.nodes.push(replica);
    shards.meet_last();
    shards.replicate(2);
    assert_eq!(run(&mut shards.client(1), WRITES), "[3 4 nil 4]");
    let digest = shards.nodes[2].say("DEBUG DIGEST").text();
    eventually("the replica has the same data", || {
        let found = shards.nodes[3].say("DEBUG DIGEST").text();
        if found == digest { Ok(()) } else { Err(found) }
    });
    assert!(!shards.nodes[3].log_text().contains("CRITICAL"));
    for at in [0, 2] {
        let root = shards.root().to_owned();
        let node = &mut shards.nodes[at];
        let digest = node.say("DEBUG DIGEST").text();
        node.kill();
        let flags =
            format!("--dir {} --appendonly yes --enable-debug-command yes", node.dir.display());
        assert_eq!(Server::peer(&valkey, &root, &words(&flags)).say("DEBUG DIGEST").text(), digest);
        node.restart();
        assert_eq!(node.say("DEBUG DIGEST").text(), digest);
    }
}

#[test]
fn a_stranger_at_the_address_of_a_dead_primary_gets_no_commands_and_no_slots() {
    let valkey = valkey_server();
    let mut shards = Shards::start(
        "--proxy-timeout 200 --cluster-fast-failover no --cluster-node-timeout 600000",
    );
    let dead = shards.nodes[2].id();
    shards.nodes[2].kill();
    let stranger = Server::peer(&valkey, shards.root(), &[]);
    let mut owner = stranger.wire();
    let port = shards.nodes[2].port;
    assert_eq!(run(&mut owner, &format!("SET a mine; CONFIG SET port {port}")), "OK");

    let mut client = shards.client(0);
    for line in ["GET a", "SET a x", "FLUSHALL", "BLPOP a 0", "CONFIG SET maxmemory 1gb"] {
        super::await_reply(&mut client, line, "another server has its address");
    }
    assert_eq!(run(&mut owner, "GET a"), "mine");

    shards.nodes[0].run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {dead}")]);
    shards.nodes[0].await_log("target node: another server has its address");
}
