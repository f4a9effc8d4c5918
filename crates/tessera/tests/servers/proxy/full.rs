//! Nodes at `maxmemory`.

use super::{Shards, assert_has, await_reply, counter, read, run, send};
use crate::common::{await_halted, eventually};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tessera_testkit::{Server, Wire, command, start};

const CACHE: &str = "--maxmemory 64mb --maxmemory-policy allkeys-lru";
const MEGABYTE: usize = 1 << 20;
const KEYS: usize = 2000;

/// Stores 32 MB of keys with this hash tag.
fn fill(node: &Server, tag: &str) {
    let script =
        format!("for i = 1, {KEYS} do redis.call('SETRANGE', KEYS[1] .. i, 16000, 'x') end");
    node.wire().ask(&["EVAL", &script, "1", &format!("{{{tag}}}")]);
}

#[track_caller]
fn assert_nothing_is_lost(shards: &Shards) {
    for node in &shards.nodes {
        assert_eq!(counter(&mut node.wire(), "evicted_keys"), 0, "at port {}", node.port);
    }
}

/// Lets so many clients of the first node work at the same time.
fn in_parallel(shards: &Shards, clients: usize, work: impl Fn(usize, &mut Wire) + Sync) {
    std::thread::scope(|scope| {
        for number in 0..clients {
            let (mut client, work) = (shards.client(0), &work);
            scope.spawn(move || work(number, &mut client));
        }
    });
}

#[test]
fn forwarding_evicts_no_key() {
    let shards = Shards::start(CACHE);
    fill(&shards.nodes[0], "b");
    fill(&shards.nodes[2], "a");
    let value = "v".repeat(MEGABYTE);
    assert_eq!(shards.client(0).ask(&["MSET", "a", &value, "c", &value]).text(), "OK");

    in_parallel(&shards, 40, |_, client| {
        send(client, "GET a; GET a; MGET a c");
        (0..3).for_each(|_| assert!(read(client).len() >= MEGABYTE));
    });
    assert_nothing_is_lost(&shards);

    in_parallel(&shards, 40, |number, client| {
        let size = if number % 2 == 0 { MEGABYTE } else { 4000 };
        let count = 2 * MEGABYTE / size;
        client.send(&command(&["SET", "a", &value[..size]]).repeat(count)).unwrap();
        (0..count).for_each(|_| assert_eq!(read(client), "OK"));
    });
    assert_nothing_is_lost(&shards);

    // Nothing stays reported, which would leave memory beyond the limit uncounted.
    for node in &shards.nodes {
        eventually("the buffers are gone", || {
            let bytes = counter(&mut node.wire(), "proxy_buffered_bytes");
            if bytes < MEGABYTE as u64 { Ok(()) } else { Err(bytes.to_string()) }
        });
    }
}

#[test]
fn large_transactions_and_abandoned_replies_evict_no_key() {
    let shards = Shards::start(CACHE);
    fill(&shards.nodes[0], "b");
    let value = "v".repeat(10 * MEGABYTE);
    shards.nodes[2].wire().ask(&["SET", "a", &value]);
    let mut writer = shards.nodes[0].wire();
    let mut clients: Vec<Wire> = (0..20).map(|_| shards.client(0)).collect();
    clients.iter_mut().for_each(|client| send(client, "GET a"));
    // The other reads wait for room.
    eventually("the replies that fit have come", || {
        let forwarded = counter(&mut writer, "proxy_forwarded_commands");
        if forwarded >= 3 { Ok(()) } else { Err(forwarded.to_string()) }
    });
    drop(clients);
    for _ in 0..500 {
        assert_eq!(run(&mut writer, "SET b 1"), "OK");
    }
    assert_nothing_is_lost(&shards);

    let sets = command(&["SET", "a", &value[..1000]]).repeat(2000);
    in_parallel(&shards, 40, |_, client| {
        client.send(&[command(&["MULTI"]), sets.clone(), command(&["EXEC"])].concat()).unwrap();
        assert_eq!(read(client), "OK");
        (0..2000).for_each(|_| assert_eq!(read(client), "QUEUED"));
        assert!(read(client).starts_with("[OK OK"));
    });
    assert_nothing_is_lost(&shards);
}

/// The reply, or that of another try. On a slow machine a wait for memory may time out.
fn patiently(reply: String, again: impl FnOnce() -> String) -> String {
    if reply.contains("not enough working memory") { again() } else { reply }
}

/// Stores a list of 10 MB at the last node.
fn store_large_list(shards: &Shards) {
    let script = "for i = 1, 100 do redis.call('RPUSH', KEYS[1], ('v'):rep(1e5)) end";
    shards.nodes[2].wire().ask(&["EVAL", script, "1", "a"]);
}

/// Fails if a node has had more than its limit, the headroom, and one reply with its copies.
#[track_caller]
fn assert_peaks_are_bounded(shards: &Shards) {
    for node in &shards.nodes {
        let peak = counter(&mut node.wire(), "used_memory_peak");
        assert!(peak < 180 * MEGABYTE as u64, "{peak} bytes at port {}", node.port);
    }
}

#[test]
fn large_replies_that_nobody_reads_wait_for_room() {
    let shards = Shards::start(CACHE);
    store_large_list(&shards);
    let mut other = shards.client(0);
    let pipeline = ["LRANGE a 0 -1; GET b"; 20].join(";");
    let reads = ["LRANGE a 0 -1", "MULTI; LRANGE a 0 -1; EXEC", &pipeline];
    let mut clients: Vec<Wire> = (0..61).map(|_| shards.client(0)).collect();
    clients.iter_mut().zip(reads.iter().cycle()).for_each(|(client, lines)| send(client, lines));
    std::thread::scope(|scope| {
        // When the last one has its reply or its error, the others have had their turn.
        let last = scope.spawn(|| read(&mut clients[60]));
        while !last.is_finished() {
            assert_eq!(run(&mut other, "SET b 1; LLEN a"), "100");
        }
        let reply = last.join().unwrap();
        assert!(reply.len() > 10_000_000 || reply.contains("not enough working memory"), "{reply}");
    });
    let popped = other.ask(&["LPOP", "a", "50"]);
    assert!(super::show(&popped).len() > 5_000_000);
    assert_peaks_are_bounded(&shards);
    drop(clients);
    assert!(run(&mut other, "LRANGE a 0 -1").len() > 5_000_000);
}

#[test]
fn large_reads_across_shards_wait_for_room() {
    let shards = Shards::start(CACHE);
    let mut other = shards.client(0);
    let value = "v".repeat(2 * MEGABYTE);
    for key in super::KEYS {
        assert_eq!(other.ask(&["SET", key, &value]).text(), "OK");
        other.ask(&["SADD", &format!("{{{key}}}set"), &format!("{key}{value}")]);
    }
    let reads = ["MGET a b c", "MULTI; GET a; GET b; GET c; EXEC", "SUNION {a}set {b}set {c}set"];
    let mut clients: Vec<Wire> = (0..91).map(|_| shards.client(0)).collect();
    clients.iter_mut().zip(reads.iter().cycle()).for_each(|(client, lines)| send(client, lines));
    // When the last one has its reply or its error, the others have had their turn.
    let reply = read(&mut clients[90]);
    assert!(reply.len() > 6_000_000 || reply.contains("not enough working memory"), "{reply}");
    assert_eq!(run(&mut other, "MSET {a}x 1 {b}x 2; MGET {a}x {b}x"), "[1 2]");
    assert_peaks_are_bounded(&shards);
    drop(clients);
    for lines in reads {
        let reply = run(&mut other, lines);
        assert!(patiently(reply, || run(&mut other, lines)).len() > 6_000_000);
    }
    assert_eq!(run(&mut other, "DEL a b c"), "3");
}

#[test]
fn many_readers_of_large_replies_all_get_them_in_order() {
    let shards = Shards::start(CACHE);
    store_large_list(&shards);
    in_parallel(&shards, 24, |number, client| {
        send(client, &format!("INCR {{a}}{number}; LRANGE a 0 -1; INCR {{a}}{number}"));
        assert_eq!(read(client), "1");
        let reply = read(client);
        assert_eq!(read(client), "2");
        assert!(patiently(reply, || run(client, "LRANGE a 0 -1")).len() > 10_000_000);
    });
    assert_peaks_are_bounded(&shards);
}

#[test]
fn scripts_with_large_replies_wait_for_room() {
    let shards = Shards::start(CACHE);
    store_large_list(&shards);
    let list = "return(redis.call('LRANGE',KEYS[1],0,-1))";
    let mut clients: Vec<Wire> = (0..40).map(|_| shards.client(0)).collect();
    clients.iter_mut().for_each(|client| send(client, &format!("EVAL {list} 1 a")));
    let reply = read(&mut clients[39]);
    assert!(reply.len() > 10_000_000 || reply.contains("not enough working memory"), "{reply}");
    assert_peaks_are_bounded(&shards);
    drop(clients);

    let counting = "EVAL redis.call('INCR',KEYS[1])return(string.rep('x',1e6)) 1 {a}n";
    in_parallel(&shards, 16, |_, client| {
        assert_eq!(patiently(run(client, counting), || run(client, counting)).len(), 1_000_000);
    });
    assert_eq!(run(&mut shards.client(0), "GET {a}n"), "16");
}

#[test]
fn writes_with_large_replies_wait_for_room_and_run_once() {
    let script = "redis.call('INCR',KEYS[2])return(redis.call('LRANGE',KEYS[1],0,-1))";
    let shards = Shards::start(CACHE);
    store_large_list(&shards);
    for lines in [
        &format!("EVAL {script} 2 a {{a}}#"),
        &format!("EVAL {script} 2 a {{b}}#"),
        "WATCH {a}#; MULTI; INCR {a}#; LRANGE a 0 -1; EXEC",
        "MULTI; INCR {b}#; LRANGE a 0 -1; EXEC",
        "MULTI; INCR {a}#; INCR {b}x#; LRANGE a 0 -1; EXEC",
    ] {
        let own = |number: usize| lines.replace('#', &number.to_string());
        let mut clients: Vec<Wire> = (0..24).map(|_| shards.client(0)).collect();
        clients.iter_mut().enumerate().for_each(|(at, client)| send(client, &own(at)));
        std::thread::sleep(Duration::from_millis(500));
        let finish = |at: usize, mut client: Wire| {
            let reply = lines.split(';').map(|_| read(&mut client)).last().unwrap();
            let has_run = !reply.contains("not enough working memory");
            assert!(!has_run || reply.len() > 10_000_000, "{lines}: {reply}");
            let counts = run(&mut client, &format!("MGET {{a}}{at} {{b}}{at}"));
            assert_eq!(
                counts.matches(|it: char| it.is_ascii_digit()).collect::<String>(),
                "1".repeat(has_run.into())
            );
            has_run
        };
        std::thread::scope(|scope| {
            let readers = clients.into_iter().enumerate();
            let readers =
                Vec::from_iter(readers.map(|(at, it)| scope.spawn(move || finish(at, it))));
            assert!(
                readers.into_iter().filter_map(|it| it.join().unwrap().then_some(())).count() > 0
            );
        });
        assert_peaks_are_bounded(&shards);
        (0..24)
            .for_each(|at| drop(run(&mut shards.client(0), &format!("DEL {{a}}{at} {{b}}{at}"))));
    }
}

#[test]
fn a_wait_for_room_is_no_change_of_a_watched_key() {
    let shards = Shards::start("--maxmemory 8mb");
    shards.client(0).ask(&["SET", "a", &"v".repeat(700_000)]);
    in_parallel(&shards, 12, |number, client| {
        for tag in ["a", "b", "c"].repeat(3) {
            let writes = format!("SET {{a}}{number} 1; INCR {{{tag}}}n");
            let lines = format!("WATCH {{a}}{number}; MULTI; {writes}; GET a; GET a; EXEC");
            let reply = run(client, &lines);
            assert!(patiently(reply, || run(client, &lines)).len() > 1_400_000, "{tag}");
        }
    });
    assert_eq!(run(&mut shards.client(0), "MGET {a}n {b}n {c}n"), "[36 36 36]");
}

#[test]
fn a_client_of_the_owner_that_never_reads_gives_way_to_a_forwarded_read() {
    let shards = Shards::start("--maxmemory 12mb");
    store_large_list(&shards);
    let (mut greedy, mut observer) = (shards.nodes[2].wire(), shards.nodes[2].wire());
    send(&mut greedy, "LRANGE a 0 -1");
    eventually("its reply waits", || match counter(&mut observer, "mem_reserved_replies") {
        0 => Err(String::new()),
        _ => Ok(()),
    });
    assert!(run(&mut shards.client(0), "LRANGE a 0 -1").len() > 10_000_000);
    assert_eq!(counter(&mut observer, "evicted_clients"), 1);
}

#[test]
fn a_client_alone_exceeds_the_budget() {
    let shards = Shards::start("--maxmemory 16mb");
    let value = "v".repeat(15 * MEGABYTE);
    for node in [0, 2] {
        let mut client = shards.client(node);
        let commands =
            [&["SET", "a", &value][..], &["GET", "a"], &["MGET", "a", "b"], &["DEL", "a"]];
        client.send(&commands.map(command).concat()).unwrap();
        assert_eq!(read(&mut client), "OK");
        (0..2).for_each(|_| assert!(read(&mut client).len() >= value.len()));
        assert_eq!(read(&mut client), "1");
    }
}

#[test]
fn greedy_scripts_give_way_and_write_once() {
    let shards =
        Shards::start(&format!("{CACHE} --proxy-max-hold-time 60000 --busy-reply-threshold 0"));
    let script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end \
        local t = {} for i = 1, 90 do t[i] = ('x'):rep(1e6) .. i end \
        for i = 1, 1e6 do end return redis.call('INCR', KEYS[1])";
    in_parallel(&shards, 6, |number, client| {
        // Every other script spans shards, and runs on the node that has the keys of the others.
        let second = if number % 2 == 0 { "b" } else { "a" };
        let keys = [format!("{{b}}{number}"), format!("{{{second}}}{number}x")];
        let mut eval = || super::show(&client.ask(&["EVAL", script, "2", &keys[0], &keys[1]]));
        assert_eq!(patiently(eval(), eval), "2");
        assert_eq!(run(client, &format!("GET {}", keys[1])), "1");
    });
    let peak = counter(&mut shards.nodes[0].wire(), "used_memory_peak");
    assert!(peak < 200 * MEGABYTE as u64, "{peak} bytes");
}

#[test]
fn pipelines_across_shards_leave_no_memory() {
    let shards = Shards::start("--proxy-timeout 3000");
    let accounts = |node: &Server| {
        let working = counter(&mut node.wire(), "mem_not_counted_for_evict");
        (counter(&mut node.wire(), "used_memory").saturating_sub(working), working)
    };
    let (mut client, value) = (shards.client(0), "v".repeat(1000));
    let sets = super::KEYS.map(|key| command(&["SET", key, &value, "GET"])).concat().repeat(12);
    let mut overwrite = |times| {
        for _ in 0..times {
            client.send(&sets).unwrap();
            (0..36).for_each(|_| drop(read(&mut client)));
        }
        assert_eq!(run(&mut client, "FLUSHALL"), "OK");
    };
    overwrite(2);
    let before: Vec<_> = shards.nodes.iter().map(accounts).collect();
    overwrite(250);
    assert!(counter(&mut shards.nodes[0].wire(), "proxy_batched_commands") > 5000);
    for (node, before) in shards.nodes.iter().zip(before) {
        eventually("the memory returns", || {
            let (data, working) = accounts(node);
            let is_back = data < before.0 + 100_000 && working < before.1 + MEGABYTE as u64;
            if is_back { Ok(()) } else { Err(format!("{data} and {working} after {before:?}")) }
        });
    }
}

#[test]
fn a_stalled_shard_takes_only_its_share_of_the_budget() {
    let shards = Shards::start(&format!("{CACHE} --cluster-node-timeout 600000"));
    fill(&shards.nodes[0], "b");
    let value = "v".repeat(MEGABYTE);
    let mut other = shards.client(0);
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            in_parallel(&shards, 40, |_, client| {
                client.send(&command(&["SET", "a", &value]).repeat(2)).unwrap();
                (0..2).for_each(|_| assert_eq!(read(client), "OK"));
            });
        });
        let until = Instant::now() + Duration::from_secs(1);
        let mut most = 0;
        while Instant::now() < until {
            assert_eq!(other.ask(&["SET", "c", &value]).text(), "OK");
            most = most.max(counter(&mut shards.nodes[0].wire(), "proxy_buffered_bytes"));
        }
        shards.nodes[2].signal(Signal::CONT);
        assert!(most < 20 * MEGABYTE as u64, "{most} bytes wait");
    });
    assert_nothing_is_lost(&shards);
}

#[test]
fn the_memory_rules_apply_to_a_command_as_a_whole() {
    let shards = Shards::start("");
    let mut client = shards.client(1);
    run(&mut client, "RPUSH a 1 2 3 4 5 6; SADD {a}set x; SET {a}old v");
    let drain = "redis.call('ZADD', KEYS[2], 1, redis.call('LPOP', KEYS[1]))";
    let grow = "redis.call('SET', KEYS[1], 1) redis.call('SET', KEYS[2], 1)";
    // The pattern makes the script run on copies.
    let on_copies = |script| format!("redis.call('SORT_RO', 'none', 'BY', 'w*') {script}");
    let mut eval = |script: &str, keys: [&str; 2]| {
        super::show(&client.ask(&["EVAL", script, "2", keys[0], keys[1]]))
    };
    shards.nodes[0].run_all(&["SETRANGE {b}data 1000 x", "CONFIG SET maxmemory 1"]);
    for script in [grow.to_owned(), on_copies(grow), format!("#!lua\n{grow}")] {
        assert_has(&eval(&script, ["{c}new", "{b}new"]), "OOM");
    }
    shards.nodes[2].run_all(&["CONFIG SET maxmemory 1"]);
    assert_eq!(eval(drain, ["a", "b"]), "nil");
    assert_eq!(eval(&on_copies(drain), ["a", "b"]), "nil");
    assert_has(&eval(&format!("#!lua\n{drain}"), ["a", "b"]), "OOM");
    assert_eq!(eval(&format!("#!lua flags=allow-oom\n{grow}"), ["{a}more", "{b}more"]), "nil");
    let caught =
        "local e = redis.pcall('SET', KEYS[2], 1) return {e.err, redis.call('LPOP', KEYS[1])}";
    assert_eq!(
        eval(caught, ["a", "b"]),
        "[OOM command not allowed when used memory > 'maxmemory'. 3]"
    );

    assert_eq!(run(&mut client, "RENAME {a}old {b}old"), "OK");
    assert_eq!(run(&mut client, "SMOVE {a}set {b}set x"), "1");
    for lines in ["COPY {b}old {a}old", "LMOVE a {b}list LEFT LEFT", "MSET {b}new 1 {c}new 1"] {
        assert_has(&run(&mut client, lines), "OOM");
    }
    assert_eq!(run(&mut client, "MULTI; ZCARD b; LLEN a; EXISTS {b}new {c}new; EXEC"), "[2 3 0]");
}

#[test]
fn unfinished_writes_hold_up_no_smaller_one() {
    let (_temp, single) = start(&["--maxmemory", "256mb", "--io-threads", "1"]);
    let shards = Shards::start("--maxmemory 256mb --io-threads 1");
    for (port, node) in [(single.port, &single), (shards.proxy_ports[0], &shards.nodes[0])] {
        // Each would hold up the write for a tenth of a second, and all beyond its timeout.
        let unfinished = (0..400).map(|_| {
            let mut wire = Wire::connect(port).unwrap();
            let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nb\r\n${}\r\n", 9 * MEGABYTE);
            wire.send(&[head.as_bytes(), &[b'x'; 20_000]].concat()).unwrap();
            wire
        });
        let _unfinished: Vec<Wire> = unfinished.collect();
        await_reply(&mut node.wire(), "INFO clients", "connected_clients:40");
        let mut client = Wire::connect_within(port, Duration::from_secs(10)).unwrap();
        assert_eq!(client.ask(&["SET", "b", &"v".repeat(100_000)]).text(), "OK");
    }
}
