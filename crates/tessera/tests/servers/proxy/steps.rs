//! Scripts and combining commands on large values, and their tentative writes.

use super::{KEYS, Shards, assert_has, await_reply, counter, read, run, send, show, words};
use crate::common::{TEST_TIMEOUT, eventually};
use rustix::process::Signal;
use tessera_testkit::{Server, Wire, command, start};

/// With this limit no large value can be copied, whether to another node or for a rollback.
const NO_COPIES: &str = "--proxy-max-copy-bytes 20kb --proxy-max-hold-time 60000";

/// Stores large values of each type on the shards of `a` and `b`, and small ones on that of `c`.
fn fill(client: &mut Wire) {
    for (tag, count) in [("a", 20_000), ("b", 15_000), ("c", 10)] {
        let members: String = (0..count).map(|it| format!(" m{it}")).collect();
        let pairs: String = (0..count).map(|it| format!(" {it} m{it}")).collect();
        run(client, &format!("SADD {{{tag}}}set {tag} {members}; RPUSH {{{tag}}}list {members}"));
        run(client, &format!("ZADD {{{tag}}}zset {pairs}; HSET {{{tag}}}hash {pairs}"));
        run(client, &format!("SETRANGE {{{tag}}}text {} x", count * 50));
        let document = format!(r#"{{"n":{count},"pad":"{}"}}"#, "x".repeat(count * 50));
        run(client, &format!("JSON.SET {{{tag}}}json $ {document}"));
    }
}

fn traffic(shards: &Shards) -> u64 {
    shards.nodes.iter().map(|node| counter(&mut node.wire(), "total_net_input_bytes")).sum()
}

/// Commands whose cost on one server does not depend on the size of the large values.
const CHEAP: &str = "ZADD {a}zset 5 new; ZPOPMIN {a}zset; ZREMRANGEBYRANK {b}zset 0 1;
    HINCRBY {a}hash n 2; RPOPLPUSH {a}list {b}list; LMOVE {b}list {c}list LEFT RIGHT;
    BLMOVE {a}list {b}list LEFT LEFT soon; LMPOP 2 {c}none {a}list LEFT; APPEND {a}text y;
    SMOVE {a}set {b}set m7; SINTERCARD 3 {a}set {b}set {c}set; SINTER {c}none {a}set {b}set;
    SINTER {c}set {a}set {b}zset; SINTER {c}set {a}set {b}hash; SDIFF {c}set {a}set {b}set;
    SINTERSTORE {b}out {c}set {a}set; SORT {b}out ALPHA; ZDIFF 3 {c}zset {a}zset {b}zset;
    ZINTER 3 {a}zset {b}zset {c}set WEIGHTS 1 2 3 WITHSCORES; ZRANGESTORE {b}hash {a}zset 3 5;
    ZRANGE {b}hash 0 -1; MSETNX {a}text 1 {b}text 2; RENAMENX {a}list {b}list;
    JSON.MGET {a}json {c}none {b}json {c}json $.n; KEYS {a}z*; DBSIZE; EXPIRE {a}set 1000;
    SCAN 0 MATCH {b}l* COUNT 1000; COPY {c}list {b}text REPLACE; DEL {a}zset {b}zset;
    MGET {a}zset {b}zset; LRANGE {b}text 0 -1";

#[test]
fn only_the_data_that_a_result_needs_travels() {
    let shards = Shards::start(NO_COPIES);
    let (_temp, single) = start(&[]);
    let forms: [fn(&str) -> String; 4] = [
        |line| line.to_owned(),
        |line| format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {line}"),
        |line| format!("EVAL return(redis.pcall(unpack(ARGV))) 2 {{a}}set {{b}}set {line}"),
        |line| format!("MULTI; {line}; EVAL return(redis.call('LLEN','{{a}}list')) 1 c; EXEC"),
    ];
    for form in forms {
        let mut clients = [shards.client(1), single.wire()];
        for client in &mut clients {
            run(client, "FLUSHALL");
            fill(client);
        }
        for line in CHEAP.split(';').map(form) {
            let before = traffic(&shards);
            let [ours, wanted] = clients.each_mut().map(|client| run(client, &line));
            assert_eq!(ours, wanted, "{line}");
            let bytes = traffic(&shards) - before;
            assert!(bytes < 10_000, "{bytes} bytes for {line}");
        }
    }
}

/// Commands of which some use the keys that others write.
const MIXED: &str = "LMOVE {a}list {b}list LEFT LEFT; RENAME {b}list {c}list; RPUSH {a}list z;
    SMOVE {a}set {c}set x; SUNIONSTORE {b}set {a}set {c}set; SINTERCARD 2 {b}set {c}set;
    COPY {b}text {a}text; APPEND {b}text more";

/// The keyspace events up to those of the keys `end`, for each shard in their order.
fn events_by_shard(listener: &mut Wire) -> Vec<String> {
    let mut events = Vec::new();
    let mut ends = 0;
    while ends < KEYS.len() {
        let event = read(listener);
        ends += usize::from(event.contains("}end "));
        events.push(event);
    }
    events.sort_by_key(|event| KEYS.iter().position(|tag| event.contains(&format!("{{{tag}}}"))));
    events
}

#[test]
fn commands_of_a_multi_that_share_round_trips_keep_their_order() {
    let shards = Shards::start("--notify-keyspace-events KA --proxy-max-hold-time 60000");
    let (_temp, single) = start(&["--notify-keyspace-events", "KA"]);
    let mut sides = [(shards.client(1), shards.client(1)), (single.wire(), single.wire())];
    for (_, listener) in &mut sides {
        run(listener, "PSUBSCRIBE __keyspace*");
    }
    let commands: Vec<&str> = MIXED.split(';').collect();
    let count = commands.len();
    for number in (0..count.pow(3)).step_by(5) {
        let chosen = [number, number / count, number / count / count];
        let multi = format!("MULTI; {}; EXEC", chosen.map(|at| commands[at % count]).join(";"));
        let [ours, wanted] = sides.each_mut().map(|(client, listener)| {
            run(client, "DEL {a}list {b}list {c}list {b}set {c}set {a}text");
            run(client, "RPUSH {a}list 1 2; SADD {a}set x y; SET {b}text t");
            let replies = run(client, &multi);
            let values = "MULTI; LRANGE {a}list 0 -1; LRANGE {b}list 0 -1; LRANGE {c}list 0 -1;
                SCARD {b}set; SCARD {c}set; GET {a}text; MSET {a}end 1 {b}end 1 {c}end 1; EXEC";
            (replies, run(client, values), events_by_shard(listener))
        });
        assert_eq!(ours, wanted, "{multi}");
    }
}

#[test]
fn a_chain_of_undeclared_keys_runs_once() {
    let shards = Shards::start(NO_COPIES);
    let mut client = shards.client(0);
    let links: String = (0..500).map(|it| format!(" k{it} k{}", it + 1)).collect();
    run(&mut client, &format!("MSET {links}"));
    let script = "local key = 'k0' for i = 1, 500 do \
        key = string.gsub(key, '.+', function(it) return select(2, pcall(redis.call, 'GET', it)) end) \
        end if ARGV[1] then redis.call('KEYS', '*') end return key";
    assert_eq!(client.ask(&["EVAL", script, "2", "a", "b"]).text(), "k500");
    let hits: u64 = shards.nodes.iter().map(|it| counter(&mut it.wire(), "keyspace_hits")).sum();
    assert_eq!(hits, 500);
}

/// The simulator's `hold_time.rs` checks the default hold time, on a virtual clock.
#[test]
fn a_value_of_100_megabytes_is_renamed_and_copied_within_the_default_size_limits() {
    let shards = Shards::start("--proxy-max-hold-time 600000 --proxy-timeout 600000");
    let mut client = Wire::connect_within(shards.proxy_ports[1], 5 * TEST_TIMEOUT).unwrap();
    run(&mut client, "SETRANGE a 104857599 x; EXPIRE a 1000");
    assert_eq!(run(&mut client, "RENAME a b"), "OK");
    assert_eq!(run(&mut client, "COPY b c"), "1");
    let check = "MULTI; EXISTS a; STRLEN b; GETRANGE c 104857599 -1; PERSIST c; EXEC";
    assert_eq!(run(&mut client, check), "[0 104857600 x 1]");
}

#[test]
fn a_long_script_on_a_large_value_renews_its_hold() {
    let shards = Shards::start("--proxy-max-copy-bytes 20kb --proxy-timeout 120000");
    let mut client = shards.client(0);
    run(&mut client, "SETRANGE a 999999 x");
    let script = "redis.call('APPEND', 'a', 'y') \
        while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end return redis.call('INCR', 'b')";
    client.send(&command(&["EVAL", script, "2", "a", "b"])).unwrap();
    // The first run uses up the hold time, and the second outlasts it.
    std::thread::sleep(std::time::Duration::from_secs(4));
    let mut subscriber = shards.nodes[0].wire();
    subscriber.say("SUBSCRIBE go");
    assert_eq!(read(&mut client), "1");
    assert_eq!(run(&mut client, "STRLEN a"), "1000001");
}

#[test]
fn a_queue_of_long_scripts_on_small_values_takes_few_round_trips() {
    let shards = Shards::start("--proxy-max-hold-time 60000 --proxy-timeout 120000");
    let mut clients = [0; 20].map(|node| shards.client(node));
    let script = "for i = 1, 3000 do redis.call('GET', 'a') end return redis.call('INCR', 'b')";
    for client in &mut clients {
        client.send(&command(&["EVAL", script, "2", "a", "b"])).unwrap();
    }
    let mut replies = clients.each_mut().map(|client| client.read_reply().unwrap().integer());
    replies.sort_unstable();
    assert!(replies.into_iter().eq(1..=20), "{replies:?}");
    let requests = counter(&mut shards.nodes[2].wire(), "total_reads_processed");
    assert!(requests < 30_000, "{requests} requests for 60,000 commands");
}

#[test]
fn a_replica_runs_the_function_that_was_just_loaded() {
    let mut shards = Shards::start("");
    shards.add();
    shards.replicate(0);
    let mut client = shards.client(3);
    for version in 0..20 {
        let code = format!(
            "#!lua name=lib\nredis.register_function('f', function(keys) \
             redis.call('MSET', keys[1], {version}, keys[2], {version}) end)"
        );
        assert_eq!(client.ask(&["FUNCTION", "LOAD", "REPLACE", &code]).text(), "lib");
        assert_eq!(run(&mut client, "FCALL f 2 a b; MGET a b"), format!("[{version} {version}]"));
    }
}

/// Starts a script at the last node that changes keys of the first shard and never ends.
fn begin_endless_script(shards: &Shards) -> Wire {
    let mut client = shards.client(shards.nodes.len() - 1);
    let script = "redis.call('DEL', '{b}gone') redis.call('RPUSH', '{b}queue', 'ghost') \
        while true do redis.call('APPEND', 'b', 'ghost') end";
    client.send(&command(&["EVAL", script, "2", "b", "c"])).unwrap();
    await_tentative_writes(&shards.nodes[0]);
    client
}

fn await_tentative_writes(node: &Server) {
    node.say("CONFIG RESETSTAT");
    await_reply(&mut node.wire(), "INFO commandstats", "cmdstat_append");
}

const STATE: &str = "MULTI; MGET b {b}gone; LLEN {b}queue; EXEC";
const UNCHANGED: &str = "[[old kept] 0]";

#[test]
fn nobody_sees_the_writes_of_a_script_whose_coordinator_dies() {
    let mut shards = Shards::start("--proxy-max-hold-time 600000 --rdbcompression no");
    shards.add();
    shards.add();
    let owner = &shards.nodes[0];
    let [mut watcher, mut blocked] = [owner.wire(), owner.wire()];
    run(&mut watcher, "MSET b old {b}gone kept; WATCH b {b}gone {b}queue");
    send(&mut blocked, "BLPOP {b}queue 0");
    owner.await_info("blocked_clients", "1");
    let _client = begin_endless_script(&shards);

    // When the owner saves a file, and sends a snapshot to a new replica.
    assert_eq!(owner.say("SAVE").text(), "OK");
    let dir = owner.say("CONFIG GET dir").array()[1].text();
    let file = std::fs::read(format!("{dir}/dump.rdb")).unwrap().escape_ascii().to_string();
    await_tentative_writes(owner);
    let replica = &shards.nodes[3];
    replica.run_all(&[&format!("CLUSTER REPLICATE {}", owner.id())]);
    replica.await_info("master_link_status", "up");
    await_tentative_writes(owner);
    shards.nodes[4].signal(Signal::KILL);

    // Then neither has a tentative write, and no client has noticed one.
    assert!(file.contains("kept") && !file.contains("ghost"), "{file}");
    assert_eq!(run(&mut watcher, STATE), UNCHANGED);
    assert_eq!(run(&mut replica.wire(), &format!("READONLY; {STATE}")), UNCHANGED);
    owner.say("RPUSH {b}queue real");
    assert_eq!(read(&mut blocked), "[{b}queue real]");
}

#[test]
fn a_demoted_primary_keeps_no_tentative_write() {
    let mut shards = Shards::start("--proxy-max-hold-time 600000 --cluster-node-timeout 600000");
    shards.add();
    shards.replicate(0);
    shards.add();
    let owner = &shards.nodes[0];
    owner.say("MSET b old {b}gone kept");
    let _client = begin_endless_script(&shards);
    shards.nodes[4].signal(Signal::STOP);
    eventually("the replica takes over", || {
        shards.nodes[3].say("CLUSTER FAILOVER");
        let role = show(&owner.say("ROLE"));
        if words(&role).contains(&"connected") { Ok(()) } else { Err(role) }
    });
    await_reply(&mut owner.wire(), "READONLY; GET b", "old");
    assert_eq!(run(&mut owner.wire(), &format!("READONLY; {STATE}")), UNCHANGED);
    shards.nodes[4].signal(Signal::KILL);
}

#[test]
fn the_writes_of_a_silent_coordinator_end_with_their_intent() {
    let mut shards = Shards::start("--cluster-node-timeout 600000");
    shards.add();
    shards.nodes[0].say("MSET b old {b}gone kept");
    let mut client = begin_endless_script(&shards);
    shards.nodes[3].signal(Signal::STOP);
    assert_eq!(run(&mut shards.client(0), STATE), UNCHANGED);
    shards.nodes[3].signal(Signal::CONT);
    assert_has(&read(&mut client), "proxy-max-hold-time");
    assert_eq!(run(&mut client, STATE), UNCHANGED);
}
