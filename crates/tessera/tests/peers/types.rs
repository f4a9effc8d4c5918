//! Values of every type in every encoding, replicated between Tessera and Debian's Redis 7.0 and
//! Valkey 9.1: those that are there when the replica comes, and those that are written afterward.

use crate::await_same_offset;
use crate::common::values::{fill, read};
use crate::common::{eventually, installed, valkey_server};
use tessera_testkit::{Reply, Server};

#[track_caller]
pub(crate) fn follow(replica: &Server, primary: &Server) {
    let command = format!("REPLICAOF 127.0.0.1 {}", primary.port);
    assert_eq!(replica.say(&command).text(), "OK");
    eventually("the replica is linked", || {
        let status = replica.wire().info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
}

#[track_caller]
fn assert_same(primary: &Server, replica: &Server, counts: bool) {
    let (mut first, mut second) = (primary.wire(), replica.wire());
    let mut keys: Vec<String> = first.say("KEYS *").array().iter().map(Reply::text).collect();
    keys.sort();
    assert_eq!(second.say("DBSIZE").integer(), keys.len() as i64);
    for key in keys {
        let counts = counts || !key.starts_with("late");
        assert_eq!(read(&mut first, &key, counts), read(&mut second, &key, counts), "{key}");
    }
}

/// The consumer that was made and has never got anything: a full synchronization has told of it.
#[track_caller]
fn assert_knows_who_was_never_active(replica: &Server) {
    let consumers = replica.say("XINFO CONSUMERS early:stream readers");
    let fields = |consumer: &Reply| consumer.array().iter().map(Reply::text).collect::<Vec<_>>();
    let idle = consumers.array().iter().map(fields).find(|fields| fields[1] == "idle");
    assert_eq!(idle.expect("it is there")[6..], ["inactive", "-1"]);
}

/// `counts`: the primary tells its replicas how much groups of streams have read. Redis 7.0 does
/// not.
fn replicated(primary: &Server, replica: &Server, counts: bool) {
    // Given: values of all kinds, made before the replica comes and after.
    fill(primary, "early");
    follow(replica, primary);
    fill(primary, "late");
    await_same_offset(primary, replica);

    // Then: both tell the same about each.
    assert_same(primary, replica, counts);

    // And: what the replica took over it can change, once it is on its own.
    assert_eq!(replica.say("REPLICAOF NO ONE").text(), "OK");
    let mut wire = replica.wire();
    for (line, reply) in [
        ("RPUSH early:list:nodes more", 3001),
        ("LREM early:list:nodes 0 more", 1),
        ("SADD early:set:int64 more", 1),
        ("SREM early:set:int64 more", 1),
        ("HSET early:hash:small more 1", 1),
        ("HDEL early:hash:small more", 1),
        ("ZADD early:zset:tree 5 more", 1),
        ("ZREM early:zset:tree more", 1),
    ] {
        assert_eq!(wire.say(line).integer(), reply, "{line}");
    }
}

#[test]
fn redis_follows_tessera() {
    let redis = installed("redis-server");
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    replicated(&primary, &Server::peer(&redis, temp.path(), &[]), true);
}

#[test]
fn tessera_follows_redis() {
    let redis = installed("redis-server");
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &[]);
    replicated(&primary, &Server::tessera(temp.path(), &[]), false);
}

#[test]
fn valkey_follows_tessera() {
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let replica = Server::peer(&valkey, temp.path(), &[]);
    replicated(&primary, &replica, true);
    assert_knows_who_was_never_active(&replica);
}

#[test]
fn tessera_follows_valkey() {
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&valkey, temp.path(), &[]);
    replicated(&primary, &Server::tessera(temp.path(), &[]), true);
}

#[test]
fn tessera_follows_tessera_with_fields_that_expire() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let replica = Server::tessera(temp.path(), &[]);
    let mut wire = primary.wire();
    for key in ["early", "late"] {
        wire.say(&format!("HSET {key} stays 1 goes 2"));
        let reply = wire.say(&format!("HPEXPIREAT {key} 4102444800000 FIELDS 1 goes"));
        assert_eq!(reply, Reply::Array(vec![Reply::Integer(1)]));
        if key == "early" {
            follow(&replica, &primary);
        }
    }
    await_same_offset(&primary, &replica);
    for key in ["early", "late"] {
        let line = format!("HPEXPIRETIME {key} FIELDS 3 stays goes none");
        let times = [-1, 4_102_444_800_000, -2].map(Reply::Integer).to_vec();
        assert_eq!(replica.say(&line), Reply::Array(times), "{key}");
        assert_eq!(replica.say(&format!("HGET {key} goes")).text(), "2");
    }
    replicated(&primary, &replica, true);
    assert_knows_who_was_never_active(&replica);
}
