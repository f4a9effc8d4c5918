//! Scripts and functions on a running server: slow ones hold nobody else, libraries are kept.

use crate::common::cluster::{UpCluster, tag_in};
use crate::common::eventually;
use std::time::{Duration, Instant};
use tessera_testkit::{Cluster, Server, Wire, command, start};

pub(crate) const ENDLESS: &str = "while true do end";
const LIBRARY: &str = "#!lua name=counters
redis.register_function('add', function(keys, args) return redis.call('incrby', keys[1], args[1]) end)";

/// Milliseconds of the slowest of 100 replies that is not among the slowest hundredth.
fn p99(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times[times.len() * 99 / 100 - 1]
}

/// Sends a command that runs for long, and waits until others are told that it holds `key`.
pub(crate) fn hold(port: u16, words: &[&str], key: &str) -> Wire {
    let [mut holding, mut other] = [(); 2].map(|()| Wire::connect(port).expect("it listens"));
    holding.send(&command(words)).expect("sent");
    await_busy(&mut other, key);
    holding
}

fn await_busy(wire: &mut Wire, key: &str) {
    eventually("a script is an obstacle", || {
        let reply = wire.ask(&["GET", key]);
        if reply.is_error("BUSY") { Ok(()) } else { Err(format!("{reply:?}")) }
    });
}

#[test]
fn a_slow_script_holds_its_own_keys_and_nobody_else() {
    let temp = tempfile::tempdir().expect("a directory");
    // One thread: the script's own clients are the ones that could suffer.
    let server =
        Server::tessera(temp.path(), &["--io-threads", "1", "--busy-reply-threshold", "300"]);
    let endless = "while true do redis.call('get', KEYS[1]) end";
    let mut slow = hold(server.port, &["EVAL", endless, "1", "held"], "held");
    let mut others: Vec<Wire> = (0..10).map(|_| server.wire()).collect();

    // While it runs, all others are served: commands and scripts.
    let begun = Instant::now();
    let mut times = Vec::new();
    while begun.elapsed() < Duration::from_secs(2) {
        for (number, wire) in others.iter_mut().enumerate() {
            let key = format!("free:{number}");
            let asked = Instant::now();
            assert_eq!(wire.ask(&["SET", &key, "1"]).text(), "OK");
            let script = "return redis.call('incr', KEYS[1])";
            assert_eq!(wire.ask(&["EVAL", script, "1", &key]).integer(), 2);
            times.push(asked.elapsed() / 2);
        }
    }
    let slowest = p99(&mut times);
    assert!(slowest < Duration::from_millis(20), "p99 of {}: {slowest:?}", times.len());

    // It can be ended from any connection.
    assert_eq!(others[1].say("SCRIPT KILL").text(), "OK");
    let end = slow.read_reply().expect("an answer");
    assert!(end.is_error("ERR Script killed by user with SCRIPT KILL."), "{end:?}");
    assert_eq!(others[2].say("SET held 1").text(), "OK");
    assert!(others[2].say("SCRIPT KILL").is_error("NOTBUSY"));
}

#[test]
fn a_script_that_has_written_finishes_although_the_cluster_goes_down() {
    finishes_although_the_cluster_goes_down(None);
}

#[test]
fn a_script_inside_exec_finishes_although_the_cluster_goes_down() {
    finishes_although_the_cluster_goes_down(Some("1"));
}

#[test]
fn a_script_without_declared_keys_inside_exec_finishes_although_the_cluster_goes_down() {
    finishes_although_the_cluster_goes_down(Some("0"));
}

#[test]
fn a_transaction_that_cannot_be_undone_waits_for_a_migrating_key_of_its_script() {
    let (_temp, [server]) = Cluster::shards(1).start().into_parts();
    server.run_all(&["SET b 10"]);
    let target = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = target.local_addr().unwrap().port().to_string();
    let [mut migrating, mut client] = [(); 2].map(|()| server.wire());
    migrating.send(&command(&["MIGRATE", "127.0.0.1", &port, "b", "0", "60000"])).unwrap();
    let (link, _) = target.accept().unwrap();
    // The key is held only once MIGRATE has connected.
    link.peek(&mut [0]).unwrap();

    client.say("MULTI");
    client.say("CLIENT SETNAME final");
    client.ask(&["EVAL", "redis.call('incr', KEYS[1]) return redis.call('incr', 'b')", "1", "a"]);
    client.send(&command(&["EXEC"])).unwrap();
    eventually("EXEC has arrived", || {
        let clients = server.say("CLIENT LIST").text();
        if clients.contains("cmd=exec") { Ok(()) } else { Err(clients) }
    });
    assert_eq!(server.say("EXISTS a").integer(), 0);
    drop((link, target));
    assert!(migrating.read_reply().unwrap().is_error("IOERR"));
    assert_eq!(client.read_reply().unwrap().array()[1].integer(), 11);
    assert_eq!(server.say("GET a").text(), "1");
}

/// `keys_in_exec`: how many keys the script declares, if it is in a transaction.
fn finishes_although_the_cluster_goes_down(keys_in_exec: Option<&str>) {
    let directives = "--cluster-enabled yes --cluster-node-timeout 1000 --busy-reply-threshold 10";
    let directives: Vec<&str> = directives.split(' ').collect();
    let (_temp, [server, mut other]) = Cluster::shards(2).args(&directives).start().into_parts();
    let script = "while redis.call('pubsub', 'numpat') == 0 do end
        return redis.call('incr', 'b')";
    let mut client = server.wire();
    if let Some(keys) = keys_in_exec {
        client.say("MULTI");
        client.say("INCR b");
        client.ask(&["EVAL", script, keys, "b"]);
        client.send(&command(&["EXEC"])).unwrap();
    } else {
        let script = format!("redis.call('incr', KEYS[1]) {script}");
        client.send(&command(&["EVAL", &script, "1", "b"])).unwrap();
    }
    await_busy(&mut server.wire(), "b");

    other.kill();
    eventually("the cluster is down", || {
        let info = server.say("CLUSTER INFO").text();
        if info.contains("cluster_state:fail") { Ok(()) } else { Err(info) }
    });
    let mut subscriber = server.wire();
    subscriber.say("PSUBSCRIBE continue");
    let reply = client.read_reply().unwrap();
    let result = if keys_in_exec.is_some() { &reply.array()[1] } else { &reply };
    assert_eq!(result.integer(), 2);

    let reply = client.ask(&["EVAL", "return redis.call('incr', 'b')", "0"]);
    assert!(reply.text().contains("while the cluster is down"), "{reply:?}");
}

#[test]
fn a_long_pipeline_in_the_batch_of_a_slow_script_runs_whole() {
    let (_dir, server) = start(&["--io-threads", "1", "--enable-debug-command", "yes"]);
    let [mut sleeping, mut slow, mut piping] = [(); 3].map(|()| server.wire());
    piping.say("PING");
    // The requests of both arrive while the thread sleeps, so they come into one batch.
    sleeping.send(&command(&["DEBUG", "SLEEP", "0.3"])).expect("sent");
    std::thread::sleep(Duration::from_millis(100));
    slow.send(&command(&["EVAL", "for _ = 1, 5000000 do end", "0"])).expect("sent");
    let pipeline = (0..100).flat_map(|number| command(&["ECHO", &number.to_string()]));
    piping.send(&Vec::from_iter(pipeline)).expect("sent");
    for number in 0..100 {
        assert_eq!(piping.read_reply().expect("an answer").text(), number.to_string());
    }
}

#[test]
fn endless_scripts_within_each_other_are_all_ended() {
    let temp = tempfile::tempdir().expect("a directory");
    let server =
        Server::tessera(temp.path(), &["--io-threads", "1", "--busy-reply-threshold", "100"]);
    let mut other = server.wire();
    // Each runs in the middle of the one before.
    let mut slow = ["a", "b", "c"].map(|key| hold(server.port, &["EVAL", ENDLESS, "1", key], key));
    // A command that would have to wait for all of them is refused.
    assert!(other.say("REPLICAOF 127.0.0.1 1").is_error("BUSY"));

    for _ in &slow {
        assert_eq!(other.say("SCRIPT KILL").text(), "OK");
    }
    for wire in &mut slow {
        assert!(wire.read_reply().expect("an answer").is_error("ERR Script killed by user"));
    }
    assert_eq!(other.say("REPLICAOF NO ONE").text(), "OK");
}

#[test]
fn libraries_are_kept_on_disk_and_reach_replicas() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &["--appendonly", "yes"]);
    let mut wire = primary.wire();
    assert_eq!(wire.ask(&["FUNCTION", "LOAD", LIBRARY]).text(), "counters");
    assert_eq!(wire.say("FCALL add 1 n 5").integer(), 5);

    // A replica gets them with the data, and later ones by the stream.
    let replica = Server::tessera(temp.path(), &[]);
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let mut copy = replica.wire();
    eventually("the replica has the library", || {
        let info = copy.info("memory", "number_of_libraries");
        if info == "1" { Ok(()) } else { Err(info) }
    });
    let another = LIBRARY.replace("counters", "others").replace("'add'", "'more'");
    assert_eq!(wire.ask(&["FUNCTION", "LOAD", &another]).text(), "others");
    assert_eq!(wire.say("FCALL more 1 n 5").integer(), 10);
    assert_eq!(wire.say("WAIT 1 20000").integer(), 1);
    assert_eq!(copy.info("memory", "number_of_libraries"), "2");
    assert_eq!(copy.say("GET n").text(), "10");
}

#[test]
fn a_script_that_waits_by_the_clock_ends() {
    let temp = tempfile::tempdir().expect("a directory");
    let server = Server::tessera(temp.path(), &["--busy-reply-threshold", "100"]);
    let script =
        "local function now() local t = redis.call('TIME') return t[1] + t[2] / 1000000 end
        local function spin() for _ = 1, 100000 do end return now() end
        local begun = now()
        if spin() ~= begun then return 'it goes on at once' end
        while now() < begun + 0.3 do end
        return 'waited'";
    assert_eq!(server.wire().ask(&["EVAL", script, "0"]).text(), "waited");
}

#[test]
fn scripts_with_undeclared_keys_run_whole_and_once_beside_each_other() {
    const CLIENTS: usize = 6;
    const EACH: usize = 200;
    const ALL: i64 = (CLIENTS * EACH + 1) as i64;
    let (_dir, server) = start(&["--io-threads", "3"]);
    // Now and then it takes so long that others run in the middle of it.
    let mut subscriber = server.wire();
    subscriber.say("SUBSCRIBE runs");
    let script = "redis.call('publish', 'runs', '')
        if redis.call('incr', KEYS[1]) % 50 == 0 then for _ = 1, 500000 do end end
        return redis.call('incr', ARGV[1]) - redis.call('get', KEYS[1])";
    assert_eq!(server.wire().ask(&["EVAL", script, "1", "a", "b"]).integer(), 0);
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let mut wire = server.wire();
            let (declared, other) = if client % 2 == 0 { ("a", "b") } else { ("b", "a") };
            scope.spawn(move || {
                let eval = ["EVAL", script, "1", declared, other];
                for _ in 0..EACH / 2 {
                    assert_eq!(wire.ask(&eval).integer(), 0);
                    wire.say("MULTI");
                    wire.ask(&eval);
                    assert_eq!(wire.say("EXEC").array()[0].integer(), 0);
                }
            });
        }
    });
    assert_eq!(server.say("INCRBY a 0").integer(), ALL);
    server.say("PUBLISH runs end");
    let messages = std::iter::repeat_with(|| subscriber.read_reply().expect("a message"));
    assert_eq!(messages.take_while(|push| push.array()[2].text() != "end").count() as i64, ALL);
}

#[test]
fn a_script_that_has_published_waits_for_an_undeclared_key() {
    // Connections go to the threads in turn: each of these has its own.
    let (_dir, server) = start(&["--io-threads", "4", "--busy-reply-threshold", "50"]);
    let _holding = hold(server.port, &["EVAL", ENDLESS, "1", "held"], "held");
    let (mut waiting, mut other) = (server.wire(), server.wire());
    let mut subscriber = server.wire();
    subscriber.say("SUBSCRIBE runs");
    let script = "redis.call('publish', 'runs', '') return redis.call('incr', 'held')";
    // The first run is rolled back. Later ones take the write token, and cannot be.
    assert!(waiting.ask(&["EVAL", script, "1", "own"]).is_error("BUSY"));
    waiting.send(&command(&["EVAL", script, "1", "own"])).expect("sent");
    await_busy(&mut other, "own");
    assert_eq!(other.say("SCRIPT KILL").text(), "OK");
    assert_eq!(waiting.read_reply().expect("an answer").integer(), 1);
    other.say("PUBLISH runs end");
    let heard = [(); 2].map(|()| subscriber.read_reply().expect("a message").array()[2].text());
    assert_eq!(heard, ["", "end"]);
}

#[test]
fn a_script_with_undeclared_keys_does_not_begin_within_a_slow_one() {
    let (_dir, server) = start(&["--io-threads", "1", "--busy-reply-threshold", "50"]);
    let eval = ["EVAL", "redis.call('incr', KEYS[1]) return redis.call('incr', 'held')", "1", "a"];
    let _holding = hold(server.port, &["EVAL", ENDLESS, "1", "held"], "held");
    assert!(server.wire().ask(&eval).is_error("BUSY"));
    assert_eq!(server.say("EXISTS a").integer(), 0, "nothing is half done");
}

#[test]
fn messages_do_not_pile_up_for_a_subscriber_whose_script_runs() {
    let (_dir, server) = start(&["--io-threads", "1", "--busy-reply-threshold", "50"]);
    let (mut subscriber, mut other) = (server.wire(), server.wire());
    other.ask(&["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"]);
    subscriber.say("HELLO 3");
    subscriber.say("SUBSCRIBE c");
    subscriber.send(&command(&["EVAL", ENDLESS, "1", "held"])).expect("sent");
    await_busy(&mut other, "held");
    let used = |wire: &mut Wire| wire.info("memory", "used_memory").parse::<u64>().expect("bytes");
    let (before, message) = (used(&mut other), "x".repeat(200_000));
    for _ in 0..60 {
        assert_eq!(other.ask(&["PUBLISH", "c", &message]).integer(), 1);
    }
    assert!(used(&mut other) < before + 6_000_000);
    other.say("SCRIPT KILL");
    assert!(subscriber.is_closed_by_peer(), "it has missed messages");
}

#[test]
fn function_kill_ends_a_function_and_only_shutdown_ends_a_script_that_has_written() {
    let (_dir, mut server) = start(&["--io-threads", "1", "--busy-reply-threshold", "50"]);
    let mut other = server.wire();
    let library = format!("#!lua name=l\nredis.register_function('f', function() {ENDLESS} end)");
    other.ask(&["FUNCTION", "LOAD", &library]);
    let mut slow = hold(server.port, &["FCALL", "f", "1", "held"], "held");
    assert!(other.say("SCRIPT KILL").is_error("BUSY"));
    assert_eq!(other.say("FUNCTION KILL").text(), "OK");
    assert!(slow.read_reply().expect("an answer").is_error("ERR Script killed by user"));

    let writer = format!("redis.call('set', KEYS[1], 1) {ENDLESS}");
    let _slow = hold(server.port, &["EVAL", &writer, "1", "held"], "held");
    assert!(other.say("SCRIPT KILL").is_error("UNKILLABLE"));
    other.send(&command(&["SHUTDOWN", "NOSAVE"])).expect("sent");
    assert!(server.await_end().success());
}

#[test]
fn a_node_answers_the_bus_while_a_script_runs() {
    // The script is an obstacle only after a silent node would have been replaced.
    let mut cluster = UpCluster::start(&[
        "cluster-node-timeout 1500",
        "busy-reply-threshold 3500",
        "io-threads 1",
    ]);
    cluster.await_ok();
    let shard = cluster.shards().remove(0);
    let key = tag_in(&shard.ranges);
    let _slow = hold(shard.primary, &["EVAL", ENDLESS, "1", &key], &key);
    let mut replica = Wire::connect(shard.replicas[0]).expect("it listens");
    let nodes = replica.say("CLUSTER NODES").text();
    assert!(nodes.contains("myself,slave") && !nodes.contains("fail"), "{nodes}");
    assert_eq!(Wire::connect(shard.primary).expect("it listens").say("SCRIPT KILL").text(), "OK");
}

#[test]
fn a_slow_sort_holds_no_other_thread() {
    let (_dir, server) = start(&["--io-threads", "2"]);
    let fill = "for i = 1, 500000 do redis.call('rpush', KEYS[1], i * 7919 % 500009) end";
    // Connections go to the threads in turn: `waiting` and `free` share the other thread.
    let [mut waiting, mut sorting, mut free] = [(); 3].map(|()| server.wire());
    sorting.ask(&["EVAL", fill, "1", "list"]);
    std::thread::scope(|scope| {
        let begun = Instant::now();
        let sort = scope.spawn(move || sorting.say("SORT list ALPHA STORE sorted").integer());
        let mut slowest = Duration::ZERO;
        while !sort.is_finished() {
            let asked = Instant::now();
            waiting.send(&command(&["LLEN", "list"])).expect("sent");
            free.say("INCR free");
            slowest = slowest.max(asked.elapsed());
        }
        assert!(slowest < begun.elapsed() / 2, "{slowest:?} of {:?}", begun.elapsed());
        assert_eq!(sort.join().expect("no panic"), 500_000);
    });
}

#[test]
fn a_script_that_walks_and_writes_is_not_ended_by_a_walk_in_the_background() {
    let (_dir, server) = start(&["--io-threads", "2"]);
    let script = "redis.call('incr', 'a') for _ = 1, 2000000 do end return redis.call('dbsize')";
    let (mut wire, mut other) = (server.wire(), server.wire());
    std::thread::scope(|scope| {
        let scripts = scope.spawn(move || {
            (0..10).for_each(|_| assert_eq!(wire.ask(&["EVAL", script, "0"]).integer(), 1));
        });
        while !scripts.is_finished() {
            other.say("INFO keysizes");
        }
    });
}

#[test]
fn first_runs_that_write_and_then_need_each_others_keys_all_succeed() {
    const EACH: i64 = 12;
    let (_dir, server) = start(&["--io-threads", "3"]);
    std::thread::scope(|scope| {
        for (own, other) in [("a", "b"), ("b", "a"), ("a", "b"), ("b", "a")] {
            let mut wire = server.wire();
            let id = wire.say("CLIENT ID").integer();
            scope.spawn(move || {
                for run in 0..EACH {
                    // A snapshot waits for the scripts' slots too.
                    wire.say("BGSAVE");
                    let script = format!(
                        "redis.call('incr', KEYS[1]) for _ = 1, 300000 do end
                        redis.call(ARGV[2]) for _ = 1, 300000 do end
                        return redis.call('incr', ARGV[1]) - redis.call('get', KEYS[1]) --{id} {run}"
                    );
                    let between = if run % 2 == 0 { "dbsize" } else { "ping" };
                    assert_eq!(wire.ask(&["EVAL", &script, "1", own, other, between]).integer(), 0);
                }
            });
        }
    });
    assert_eq!(server.say("INCRBY a 0").integer(), 4 * EACH);
}

#[test]
fn a_script_with_declared_keys_does_not_wait_for_one_without() {
    let (_dir, server) = start(&["--io-threads", "1", "--busy-reply-threshold", "50"]);
    let endless = format!("redis.call('set', 'held', 1) {ENDLESS}");
    let _holding = hold(server.port, &["EVAL", &endless, "0"], "held");
    let script = "local key = KEYS[1] return redis.call('incr', key)";
    assert_eq!(server.wire().ask(&["EVAL", script, "1", "a"]).integer(), 1);
    assert_eq!(server.wire().ask(&["EVAL", "return redis.call('get', 'a')", "0"]).text(), "1");
}

/// Runs its arguments as commands.
pub(crate) const OPAQUE: &str = "local last for _, line in ipairs(ARGV) do
    local words = {} for word in line:gmatch('%S+') do words[#words + 1] = word end
    last = redis.call(unpack(words)) end return last";

#[test]
fn declared_keys_need_not_show_in_the_source_to_pass_a_script_without() {
    for threads in ["1", "4"] {
        let (_dir, server) = start(&["--io-threads", threads, "--busy-reply-threshold", "50"]);
        let mut wire = server.wire();
        let library = format!(
            "{LIBRARY} redis.register_function('grow', function(keys)
                return redis.call('append', keys[1], 'x') end)
            redis.register_function('hold', function() redis.call('set', 'held', 1) {ENDLESS} end)"
        );
        wire.ask(&["FUNCTION", "LOAD", &library]);
        wire.say("SETRANGE large 2999999 x");
        let _holding = hold(server.port, &["FCALL", "hold", "0"], "held");
        assert_eq!(wire.say("FCALL grow 1 large").integer(), 3_000_001);
        assert_eq!(wire.ask(&["EVAL", OPAQUE, "1", "a", "incr a", "incr a"]).integer(), 2);
        assert_eq!(wire.say("GET a").text(), "2");
    }
}

#[test]
fn a_script_that_cannot_go_on_is_undone_here_and_on_replicas() {
    let options =
        ["--io-threads", "1", "--busy-reply-threshold", "50", "--enable-debug-command", "yes"];
    let [(_dir, server), (_other, replica)] = [(); 2].map(|()| start(&options));
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", server.port));
    let mut wire = server.wire();
    let data = "SET n 1 EX 999,RPUSH list a b,HSETEX hash EX 999 FIELDS 1 f v,SADD set a,\
        XADD stream 1 f v,XGROUP CREATE stream g 0,SETRANGE large 2999999 x,WAIT 1 20000";
    data.split(',').for_each(|line| assert!(!wire.say(line).is_error(""), "{line}"));
    let digest = wire.say("DEBUG DIGEST").text();
    wire.say("DEBUG SET-ACTIVE-EXPIRE 0");
    for key in ["old1", "old2", "old3"] {
        wire.say(&format!("SET {key} 1 PX 1"));
    }
    let mut holding = hold(server.port, &["EVAL", ENDLESS, "1", "held"], "held");
    let writes = "get old1,incr n,persist n,get old2,incr old3,lpop list,hset hash f w,\
        rename set new,xreadgroup group g c streams stream >,select 1,set n 5,select 0";
    for last in [
        "get held",
        "move n 2,get held",
        "copy list n db 3 db 4,get held",
        "append large x,get held",
        "dbsize",
    ] {
        let script = format!("{OPAQUE} -- {last}");
        let eval =
            ["EVAL", &script, "0"].into_iter().chain(writes.split(',')).chain(last.split(','));
        assert!(wire.ask(&Vec::from_iter(eval)).is_error("BUSY"), "{last}");
    }
    assert!(wire.info("commandstats", "cmdstat_rename").starts_with("calls=5,"));
    wire.say("SCRIPT KILL");
    holding.read_reply().expect("an answer");
    assert_eq!(wire.say("XPENDING stream g").array()[0].integer(), 0);
    assert_eq!(wire.say("WAIT 1 20000").integer(), 1);
    // Two keys expired after the first write. Their removal was undone, and was not logged.
    assert_eq!([&server, &replica].map(|node| node.say("DBSIZE").integer()), [8, 8]);
    assert_eq!(wire.say("EXISTS old2 old3").integer(), 0);
    assert_eq!(wire.say("WAIT 1 20000").integer(), 1);
    for node in [&server, &replica] {
        assert_eq!(node.say("DEBUG DIGEST").text(), digest);
        assert_eq!(node.say("DBSIZE").integer(), 6);
    }
}

#[test]
fn a_write_that_is_undone_does_not_swallow_an_invalidation() {
    let (_dir, server) = start(&["--io-threads", "1", "--busy-reply-threshold", "50"]);
    let [mut caching, mut blocked] = [(); 2].map(|()| server.wire());
    for line in ["HELLO 3", "SET k 1", "CLIENT TRACKING ON", "GET k"] {
        caching.say(line);
    }
    // With a blocked client, a script's changes are collected after each of its commands.
    blocked.send(&command(&["BLPOP", "list", "0"])).expect("sent");
    let _holding = hold(server.port, &["EVAL", ENDLESS, "1", "held"], "held");
    assert!(server.wire().ask(&["EVAL", OPAQUE, "0", "incr k", "get held"]).is_error("BUSY"));
    server.say("INCR k");
    assert_eq!(caching.read_reply().expect("a push").array()[0].text(), "invalidate");
}

#[test]
fn migrate_does_not_end_a_script_that_has_written() {
    let [(_dir, server), (_other, target)] = [(); 2].map(|()| start(&["--io-threads", "2"]));
    let (mut wire, mut migrating) = (server.wire(), server.wire());
    std::thread::scope(|scope| {
        let scripts = scope.spawn(move || {
            for (run, key) in (1..=20).zip(["KEYS[2]", "'b'"].iter().cycle()) {
                let script = format!(
                    "redis.call('incr', KEYS[1]) for _ = 1, 500000 do end
                    return redis.call('incr', {key})"
                );
                let declared = if key.starts_with("KEYS") { "2" } else { "1" };
                assert_eq!(wire.ask(&["EVAL", &script, declared, "a", "b"]).integer(), run);
            }
        });
        while !scripts.is_finished() {
            migrating.say(&format!("MIGRATE 127.0.0.1 {} b 0 9000 COPY REPLACE", target.port));
        }
    });
}

#[test]
fn scripts_write_to_the_log_by_its_level() {
    let (_temp, server) = start(&["--loglevel", "notice"]);
    let script = "redis.log(redis.LOG_VERBOSE, 'hidden') redis.log(redis.LOG_NOTICE, 'seen', 1) \
                  redis.log(redis.LOG_WARNING, 'last')";
    server.wire().ask(&["EVAL", script, "1", "key"]);
    eventually("the last line is there", || {
        let log = server.log_text();
        if log.contains(" # last\n") { Ok(()) } else { Err(log) }
    });
    let log = server.log_text();
    assert!(log.contains(" * seen 1\n") && !log.contains("hidden"), "{log}");
}

#[test]
fn a_script_that_holds_up_a_full_synchronisation_can_be_killed() {
    let (_temp, primary) = start(&["--enable-debug-command", "yes"]);
    let port = primary.port.to_string();
    let (_temp, replica) =
        start(&["--replicaof", "127.0.0.1", &port, "--busy-reply-threshold", "50"]);
    let await_info = |section: &str, field: &str, wanted: &str| {
        eventually(field, || {
            let found = replica.wire().info(section, field);
            if found == wanted { Ok(()) } else { Err(found) }
        });
    };
    await_info("replication", "master_link_status", "up");
    let mut slow = hold(replica.port, &["EVAL_RO", ENDLESS, "1", "held"], "held");
    primary.say("DEBUG CHANGE-REPL-ID");
    primary.say("CLIENT KILL TYPE replica");
    await_info("persistence", "loading", "1");
    assert_eq!(replica.say("SCRIPT KILL").text(), "OK");
    assert!(slow.read_reply().expect("an answer").is_error("ERR Script killed by user"));
    await_info("replication", "master_link_status", "up");
}
