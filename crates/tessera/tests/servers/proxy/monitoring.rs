//! MONITOR, SLOWLOG, and counting keys while a shard is silent.

use super::{KEYS, Shards, assert_has, await_reply, read, run, send, show};
use crate::common::{await_halted, eventually};
use rustix::process::Signal;
use tessera_testkit::Wire;

/// Three shards, and a replica of the third.
fn with_replica() -> Shards {
    let mut shards = Shards::start("");
    shards.add();
    shards.replicate(2);
    shards
}

fn address_of(client: &mut Wire) -> String {
    let info = run(client, "CLIENT INFO");
    info.split(' ').find_map(|field| field.strip_prefix("addr=")).unwrap().to_owned()
}

/// The next line of MONITOR, without its time and its quotes.
fn monitored(monitor: &mut Wire) -> String {
    read(monitor).split_once(' ').unwrap().1.replace('"', "")
}

#[test]
fn monitor_shows_each_command_of_the_cluster_once() {
    let mut shards = with_replica();
    let mut clients = [shards.client(0), shards.client(3), shards.nodes[2].wire()];
    let addresses = clients.each_mut().map(address_of);
    let mut monitor = shards.client(0);
    assert_eq!(run(&mut monitor, "MONITOR"), "OK");
    let spanning = "SET a 1;SET b 1;MSET a 2 b 2 c 2;RENAME a c;DBSIZE;INFO;SCRIPT FLUSH;\
        MULTI;INCR a;PING;INCR b;EXEC;BLPOP x y 0.01";
    for (at, lines) in [(0, spanning), (1, spanning), (2, "SET a 3")] {
        run(&mut clients[at], lines);
        for line in lines.split(';') {
            assert_eq!(monitored(&mut monitor), format!("[0 {}] {line}", addresses[at]));
        }
    }
    run(&mut clients[0], "EVAL return(redis.call('GET',KEYS[1])) 1 a; AUTH secret");
    let lines = [(); 3].map(|()| monitored(&mut monitor)).join("\n");
    for wanted in ["] EVAL ", "[0 lua] GET a", "] AUTH (redacted)"] {
        assert_has(&lines, wanted);
    }

    shards.add();
    eventually("the new node is monitored", || {
        run(&mut shards.client(4), "ECHO new");
        run(&mut clients[0], "ECHO old");
        let line = monitored(&mut monitor);
        if line.ends_with("new") { Ok(()) } else { Err(line) }
    });
    send(&mut monitor, "RESET");
    while read(&mut monitor) != "RESET" {}
    assert_eq!(run(&mut monitor, "GET a; GET a"), "3");
}

#[test]
fn monitor_and_slowlog_need_their_permissions_at_each_node() {
    let shards = Shards::start("");
    run(&mut shards.client(0), "ACL SETUSER watcher on >secret +@all");
    shards.nodes[2].run_all(&["ACL SETUSER watcher -@admin"]);
    let mut watcher = shards.client(0);
    assert_has(&run(&mut watcher, "AUTH watcher secret; SLOWLOG GET"), "NOPERM");
    run(&mut watcher, "MONITOR");
    shards.nodes[2].say("GET a");
    shards.nodes[1].say("GET c");
    assert_has(&monitored(&mut watcher), "GET c");
}

#[test]
fn slowlog_has_each_command_of_the_cluster_once() {
    let shards = with_replica();
    let mut admin = shards.client(0);
    let mut clients = [shards.client(3), shards.nodes[2].wire()];
    let addresses = clients.each_mut().map(address_of);
    run(&mut admin, "CONFIG SET slowlog-log-slower-than 0; SLOWLOG RESET");
    let spanning = "CLIENT SETNAME app;INCR a;INCR a;INCR b;MSET a 2 b 2;MGET a b;RENAME a c;\
        DBSIZE;SCRIPT FLUSH;EVAL return(redis.call('MGET',unpack(KEYS))) 2 a b;MULTI;INCR a;DEL b c";
    run(&mut clients[0], &format!("{spanning};EXEC"));
    let direct = "CLIENT SETNAME app;SET a 3";
    run(&mut clients[1], direct);

    let mut wanted = Vec::new();
    for (lines, address) in [spanning, direct].iter().zip(addresses) {
        wanted.extend(lines.split(';').map(|line| format!("[{line}] {address} app")));
    }
    let log = admin.say("SLOWLOG GET -1");
    let entries: Vec<_> = log.array().iter().rev().map(|entry| entry.array()).collect();
    assert!(entries.is_sorted_by_key(|entry| entry[0].integer()));
    let found = entries.iter().map(|entry| [3, 4, 5].map(|at| show(&entry[at])).join(" "));
    let found: Vec<String> = found.collect();
    assert_eq!(found, wanted);
    assert_eq!(admin.say("SLOWLOG LEN").integer() as usize, found.len());
    assert_eq!(admin.say("SLOWLOG GET").array().len(), 10);
    assert_has(&run(&mut admin, "SLOWLOG GET -2"), "ERR count");
    run(&mut admin, "CONFIG SET slowlog-log-slower-than -1");
    assert_eq!(run(&mut admin, "MULTI; SLOWLOG RESET; SLOWLOG LEN; EXEC"), "[OK 0]");
}

/// Shards in which a write would wait for an intent for longer than a test does, and the order in
/// which transactions lock them.
fn without_timeouts() -> (Shards, [usize; 3]) {
    let shards = Shards::start("--cluster-node-timeout 600000 --proxy-max-hold-time 600000");
    let mut order = [0, 1, 2];
    order.sort_by_key(|&at| shards.nodes[at].id());
    run(&mut shards.client(order[0]), "MSET a 1 b 1 c 1");
    (shards, order)
}

fn write_to(shards: &Shards, shard: usize) {
    for mut client in [shards.client(shard), shards.nodes[shard].wire()] {
        for _ in 0..20 {
            assert_eq!(run(&mut client, &format!("SET {} 1", KEYS[shard])), "OK");
        }
    }
}

#[test]
fn counting_keys_blocks_no_write_while_a_shard_is_silent() {
    let (shards, [first, second, last]) = without_timeouts();
    let polls = [("DBSIZE", "3"), ("KEYS a", "[a]"), ("INFO keyspace", "db0"), ("DBSIZE", "3")];
    let mut pollers = polls.map(|_| shards.client(first));
    pollers.iter_mut().for_each(|poller| await_reply(poller, "DBSIZE", "3"));
    shards.nodes[last].signal(Signal::STOP);
    await_halted(shards.nodes[last].pid());
    for (poller, (line, _)) in pollers.iter_mut().zip(polls) {
        send(poller, line);
        write_to(&shards, first);
        write_to(&shards, second);
    }
    shards.nodes[last].signal(Signal::CONT);
    for (poller, (_, wanted)) in pollers.iter_mut().zip(polls) {
        assert_has(&read(poller), wanted);
    }
}

#[test]
fn a_shard_that_falls_silent_during_a_count_blocks_no_write() {
    let (shards, [first, second, last]) = without_timeouts();
    let mut poller = shards.client(first);
    for _ in 0..5 {
        send(&mut poller, &["DBSIZE"; 20].join(";"));
        assert_eq!(read(&mut poller), "3");
        shards.nodes[last].signal(Signal::STOP);
        await_halted(shards.nodes[last].pid());
        write_to(&shards, first);
        write_to(&shards, second);
        shards.nodes[last].signal(Signal::CONT);
        (1..20).for_each(|_| assert_eq!(read(&mut poller), "3"));
    }
}

#[test]
fn dbsize_counts_one_moment() {
    let shards = Shards::start("");
    let [mut mover, mut counter] = [0, 1].map(|at| shards.client(at));
    run(&mut mover, "SET a 1");
    for _ in 0..30 {
        send(&mut mover, "RENAME a b; RENAME b c; RENAME c a");
        assert_eq!(run(&mut counter, "DBSIZE"), "1");
        (0..3).for_each(|_| assert_eq!(read(&mut mover), "OK"));
    }
}
