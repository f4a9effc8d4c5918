//! Scans and client-side caches while slots move.

use crate::common::cluster::tag_in;
use crate::common::eventually;
use std::collections::BTreeSet;
use tessera_testkit::{Cluster, Reply, Server, Wire};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--hash-seed", "the same order"];

fn key(slot: u16, name: usize) -> String {
    format!("{{{}}}:{name}", tag_in(&[(slot, slot)]))
}

fn open(slot: u16, source: &Server, target: &Server) {
    target.run_all(&[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())]);
    source.run_all(&[&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id())]);
}

fn migrate(source: &Server, target: &Server, keys: &[String]) {
    let port = target.port.to_string();
    let mut words = vec!["MIGRATE", "127.0.0.1", &port, "", "0", "20000", "KEYS"];
    words.extend(keys.iter().map(String::as_str));
    assert_eq!(source.wire().ask(&words).text(), "OK");
}

/// Takes one step of a scan, as a client does that first asks the source. Returns the next cursor.
fn step(source: &Server, cursor: &str, found: &mut BTreeSet<String>) -> String {
    let line = format!("CLUSTERSCAN {cursor} COUNT 10");
    let mut reply = source.say(&line);
    while let Reply::Error(redirection) = &reply {
        let port = redirection.rsplit(':').next().and_then(|port| port.parse().ok());
        let mut wire = Wire::connect(port.expect(redirection)).expect("it listens");
        if redirection.starts_with("ASK") {
            wire.say("ASKING");
        }
        reply = wire.say(&line);
    }
    found.extend(reply.array()[1].array().iter().map(Reply::text));
    reply.array()[0].text()
}

#[test]
fn a_scan_finds_the_keys_that_have_left_an_open_slot() {
    let (_temp, [source, target]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    // The move ends after the scan, during its walk through the source, and through the target.
    for (slot, ends_at) in [(3, None), (2, Some("s:".to_owned())), (1, Some(source.id()))] {
        // Given a slot of which half of the keys have moved.
        let keys: Vec<String> = (0..200).map(|name| key(slot, name)).collect();
        let mut wire = source.wire();
        keys.iter().for_each(|key| assert_eq!(wire.ask(&["SET", key, "x"]).text(), "OK"));
        open(slot, &source, &target);
        migrate(&source, &target, &keys[..100]);

        // When another key moves with each step.
        let (mut found, mut left) = (BTreeSet::new(), &keys[100..]);
        let mut cursor = step(&source, "0", &mut found);
        while cursor != "0" {
            let is_inside = |leg: &String| cursor.starts_with(leg) && !cursor.ends_with("-0");
            if !left.is_empty() && ends_at.as_ref().is_some_and(is_inside) {
                migrate(&source, &target, std::mem::take(&mut left));
                let line = format!("CLUSTER SETSLOT {slot} NODE {}", target.id());
                [&target, &source].iter().for_each(|node| node.run_all(&[&line]));
            } else if left.len() > 1 {
                migrate(&source, &target, left.split_off(..1).expect("there is one"));
            }
            cursor = step(&source, &cursor, &mut found);
        }
        assert_eq!(left.is_empty(), ends_at.is_some());
        let missed: Vec<_> = keys.iter().filter(|key| !found.contains(*key)).collect();
        assert!(missed.is_empty(), "{ends_at:?}: {missed:?}");
    }
}

/// A client that has cached that a key does not exist. `first` goes before its read.
fn cache_miss(node: &Server, first: &str, key: &str) -> Wire {
    let mut wire = node.wire();
    for line in ["HELLO 3", "CLIENT TRACKING ON", first] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    assert_eq!(wire.ask(&["GET", key]), Reply::Null);
    wire
}

#[track_caller]
fn await_invalidation(mut cache: Wire, key: &str) {
    assert_eq!(cache.read_reply().expect("it is told").array()[1].array()[0].text(), key);
}

#[test]
fn cached_misses_end_when_another_shard_may_create_the_key() {
    let (_temp, [source, target, replica]) =
        Cluster::shards(2).replicas_of(&[0]).args(&CLUSTER).start().into_parts();

    // An empty slot moves as a whole.
    let caches = [&source, &replica].map(|node| cache_miss(node, "READONLY", &key(1, 0)));
    let mut broadcast = replica.wire();
    broadcast.say("HELLO 3");
    assert_eq!(broadcast.say("CLIENT TRACKING ON BCAST").text(), "OK");
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 1 1 NODE {}", target.id())]);
    caches.into_iter().for_each(|cache| await_invalidation(cache, &key(1, 0)));
    assert_eq!(broadcast.read_reply().expect("it is told").array()[1], Reply::Null);

    // A slot is opened, so new keys go to the target.
    let caches = [&source, &replica].map(|node| cache_miss(node, "READONLY", &key(2, 0)));
    eventually("the first move has ended", || {
        let line = format!("CLUSTER SETSLOT 2 IMPORTING {}", source.id());
        Some(target.say(&line).text()).filter(|reply| reply != "OK").map_or(Ok(()), Err)?;
        let line = format!("CLUSTER SETSLOT 2 MIGRATING {}", target.id());
        Some(source.say(&line).text()).filter(|reply| reply != "OK").map_or(Ok(()), Err)
    });
    caches.into_iter().for_each(|cache| await_invalidation(cache, &key(2, 0)));

    // The move is given up, so new keys go to the source again.
    let cache = cache_miss(&target, "ASKING", &key(2, 0));
    target.run_all(&["CLUSTER SETSLOT 2 STABLE"]);
    await_invalidation(cache, &key(2, 0));
}
