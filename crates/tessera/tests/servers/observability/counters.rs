//! Every metric that counts is moved by what it counts, and CONFIG RESETSTAT sets to zero those
//! that it is about. The test starts from the table of metrics: one that nothing here moves fails
//! it.

use std::collections::BTreeMap;
use std::net::TcpStream;

use crate::common::certificates::Certificates;
use crate::common::{await_halted, eventually, free_ports};
use rustix::process::Signal;
use tessera_metrics::MetricKind;
use tessera_testkit::{Server, Wire, command, field_of, start};

/// Counters of a server, by their names.
type Counters = BTreeMap<&'static str, f64>;

fn counters() -> impl Iterator<Item = (&'static str, bool)> {
    let of_servers =
        tessera_metrics::metrics().iter().filter(|(section, _)| *section != "sentinel");
    let all = of_servers.flat_map(|(_, metrics)| metrics.iter());
    let counters = all.filter(|metric| metric.kind == MetricKind::Counter && metric.has_subject);
    // Only a node of a cluster has these. `durable/`, `autopilot/` and `proxy/` move them.
    let is_of_cluster = |name: &str| {
        matches!(name, "sync_uncommitted_replies" | "autopilot_steps") || name.starts_with("proxy_")
    };
    let counters = counters.filter(move |metric| !is_of_cluster(metric.name));
    // `spill/` moves these.
    let counters = counters.filter(|metric| !metric.name.starts_with("spill_"));
    // These need much data. `memory/full_cache.rs` moves and resets them.
    let counters = counters.filter(|metric| !metric.name.contains("active_defrag"));
    counters.map(|metric| (metric.name, metric.resets))
}

fn read(wire: &mut Wire) -> Counters {
    let text = wire.say("INFO everything").text();
    let number = |name: &str| field_of(&text, name).parse().unwrap_or_else(|_| panic!("no {name}"));
    counters().map(|(name, _)| (name, number(name))).collect()
}

fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

/// A server, and what moves its counters.
struct Scene {
    server: Server,
    wire: Wire,
    replica: Server,
    certificates: Certificates,
    tls_port: u16,
    _dirs: [tempfile::TempDir; 3],
}

impl Scene {
    fn new() -> Scene {
        let third = tempfile::tempdir().expect("a directory");
        let (certificates, tls_port) = (Certificates::new(third.path()), free_ports(1));
        let port = tls_port.to_string();
        let mut options = certificates.options();
        let more = ["--maxclients", "20", "--enable-debug-command", "yes", "--tls-port", &port];
        options.extend(more.map(str::to_owned));
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let (first, server) = start(&options);
        let (second, replica) = start(&["--replica-read-only", "no"]);
        let wire = server.wire();
        Scene { server, wire, replica, certificates, tls_port, _dirs: [first, second, third] }
    }

    fn say(&mut self, line: &str) {
        let reply = self.wire.say(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }

    fn limit_output(&mut self, value: &str) {
        let reply = self.wire.ask(&["CONFIG", "SET", "client-output-buffer-limit", value]);
        assert_eq!(reply.text(), "OK");
    }

    /// Waits until a counter has moved since `before`.
    #[track_caller]
    fn await_more(&mut self, name: &'static str, before: &Counters) {
        eventually(name, || {
            let now = read(&mut self.wire);
            if now[name] > before[name] { Ok(()) } else { Err(format!("{now:?}")) }
        });
    }

    fn follow(&mut self) {
        let mut replica = self.replica.wire();
        ok(&mut replica, &format!("REPLICAOF 127.0.0.1 {}", self.server.port));
        eventually("the replica is online", || {
            let line = self.wire.info("replication", "slave0");
            if line.contains("state=online") { Ok(()) } else { Err(line) }
        });
    }
}

/// Counters, and what moves them.
type Move = (&'static [&'static str], fn(&mut Scene));

/// The actions and the counters that each moves. The counters are checked right after the action.
const MOVES: &[Move] = &[
    (
        &[
            "total_connections_received",
            "total_commands_processed",
            "total_net_input_bytes",
            "total_net_output_bytes",
            "total_reads_processed",
            "total_writes_processed",
        ],
        |scene| assert_eq!(scene.server.say("PING").text(), "PONG"),
    ),
    (&["eventloop_cycles", "eventloop_duration_sum", "eventloop_duration_cmd_sum"], |scene| {
        scene.say("DEBUG SLEEP 0.001")
    }),
    (&["used_cpu_sys", "used_cpu_user"], |scene| {
        // The system counts in ticks of some milliseconds.
        let before = read(&mut scene.wire);
        for name in ["used_cpu_sys", "used_cpu_user"] {
            eventually(name, || {
                (0..1000).for_each(|_| scene.say("PING"));
                let now = read(&mut scene.wire)[name];
                if now > before[name] { Ok(()) } else { Err(now.to_string()) }
            });
        }
    }),
    (&["rdb_changes_since_last_save"], |scene| scene.say("SET k v")),
    (&["rdb_saves"], |scene| scene.say("SAVE")),
    (&["aof_rewrites"], |scene| {
        let before = read(&mut scene.wire);
        scene.say("CONFIG SET appendonly yes");
        scene.await_more("aof_rewrites", &before);
        scene.say("CONFIG SET appendonly no");
    }),
    (&["keyspace_hits"], |scene| scene.say("GET k")),
    (&["keyspace_misses"], |scene| scene.say("GET missing")),
    (&["total_error_replies"], |scene| assert!(scene.wire.say("LPUSH k x").is_error("WRONGTYPE"))),
    (&["acl_access_denied_auth"], |scene| {
        assert!(scene.wire.say("AUTH nobody x").is_error("WRONGPASS"));
    }),
    (&["acl_access_denied_tls_cert"], |scene| {
        scene.say("CONFIG SET tls-auth-clients-user CN");
        let client = scene.certificates.connect(scene.tls_port, Some("node"));
        assert_eq!(client.expect("it is let in").say("PING").text(), "PONG");
    }),
    (&["acl_access_denied_cmd", "acl_access_denied_key", "acl_access_denied_channel"], |scene| {
        scene.say("ACL SETUSER app on nopass ~a &a +get +publish");
        let mut wire = scene.server.wire();
        ok(&mut wire, "AUTH app x");
        for line in ["SET a b", "GET b", "PUBLISH b x"] {
            assert!(wire.say(line).is_error("NOPERM"), "{line}");
        }
    }),
    (&["acl_access_denied_db"], |scene| {
        scene.say("ACL SETUSER other on nopass +@all db=1");
        let mut wire = scene.server.wire();
        ok(&mut wire, "AUTH other x");
        assert!(wire.say("DBSIZE").is_error("NOPERM"));
    }),
    (&["expired_keys"], |scene| {
        let before = read(&mut scene.wire);
        scene.say("SET short v PX 1");
        scene.await_more("expired_keys", &before);
    }),
    (&["expired_fields"], |scene| {
        let before = read(&mut scene.wire);
        scene.say("HSET h a 1 b 2");
        scene.say("HPEXPIRE h 1 FIELDS 1 a");
        scene.await_more("expired_fields", &before);
    }),
    (&["expired_time_cap_reached_count", "expire_cycle_cpu_milliseconds"], |scene| {
        let before = read(&mut scene.wire);
        // Half a millisecond at a time is not enough for so many.
        scene.say("CONFIG SET hz 500");
        let mut pipeline = Vec::new();
        for number in 0..50_000 {
            pipeline.extend(command(&["SET", &format!("e{number}"), "v", "PX", "1"]));
        }
        scene.wire.send(&pipeline).expect("sent");
        (0..50_000).for_each(|_| drop(scene.wire.read_reply().expect("an answer")));
        scene.await_more("expired_time_cap_reached_count", &before);
        scene.say("CONFIG SET hz 10");
    }),
    (&["evicted_keys"], |scene| {
        let value = "x".repeat(100_000);
        (0..20).for_each(|number| scene.say(&format!("SET big{number} {value}")));
        let [used, uncounted] = ["used_memory", "mem_not_counted_for_evict"]
            .map(|field| scene.wire.info("memory", field).parse::<u64>().expect("a number"));
        scene.say("CONFIG SET maxmemory-policy allkeys-lru");
        scene.say(&format!("CONFIG SET maxmemory {}", used - uncounted - 500_000));
        scene.say("SET k v");
    }),
    (&["evicted_scripts"], |scene| {
        (0..=500).for_each(|number| drop(scene.wire.say(&format!("EVAL return({number}) 0"))));
    }),
    (&["total_eviction_exceeded_time"], |scene| {
        scene.say("CONFIG SET maxmemory-policy noeviction");
        scene.say("CONFIG SET maxmemory 1");
        let before = read(&mut scene.wire);
        scene.await_more("total_eviction_exceeded_time", &before);
        scene.say("CONFIG SET maxmemory 0");
    }),
    (&["lazyfreed_objects"], |scene| {
        let before = read(&mut scene.wire);
        scene.say("FLUSHALL");
        for number in 0..300 {
            scene.say(&format!("RPUSH list {}", format!("{number:0100} ").repeat(100).trim_end()));
        }
        scene.say("UNLINK list");
        scene.await_more("lazyfreed_objects", &before);
    }),
    (&["rejected_connections"], |scene| {
        let address = ("127.0.0.1", scene.server.port);
        let before = read(&mut scene.wire);
        let all: Vec<_> =
            (0..25).map(|_| TcpStream::connect(address).expect("it listens")).collect();
        scene.await_more("rejected_connections", &before);
        drop(all);
        let address = scene.server.port;
        eventually("there is room again", || {
            let mut wire = Wire::connect(address).map_err(|error| error.to_string())?;
            wire.try_ask(&["PING"]).map(drop).map_err(|error| error.to_string())
        });
    }),
    (&["client_query_buffer_limit_disconnections"], |scene| {
        scene.say("CONFIG SET client-query-buffer-limit 1mb");
        let before = read(&mut scene.wire);
        let mut wire = scene.server.wire();
        // Its end may come before all is sent.
        let _ = wire.send(format!("*1\r\n$3000000\r\n{}", "x".repeat(2_000_000)).as_bytes());
        scene.await_more("client_query_buffer_limit_disconnections", &before);
    }),
    (&["client_output_buffer_limit_disconnections"], |scene| {
        scene.say(&format!("SET large {}", "x".repeat(1_000_000)));
        scene.limit_output("normal 2mb 0 0");
        let before = read(&mut scene.wire);
        let mut wire = scene.server.wire();
        wire.send("GET large\r\n".repeat(50).as_bytes()).expect("sent");
        scene.await_more("client_output_buffer_limit_disconnections", &before);
        scene.limit_output("normal 0 0 0");
    }),
    (&["evicted_clients"], |scene| {
        let before = read(&mut scene.wire);
        let mut wire = scene.server.wire();
        wire.send(format!("*1\r\n$900000\r\n{}", "x".repeat(800_000)).as_bytes()).expect("sent");
        scene.say("CONFIG SET maxmemory-clients 400kb");
        scene.await_more("evicted_clients", &before);
        scene.say("CONFIG SET maxmemory-clients 0");
    }),
    (
        &["sync_full", "sync_partial_err", "total_net_repl_output_bytes"],
        // It asks for a replication log that it has as a primary of its own.
        |scene| {
            let (_temp, mut other) = start(&[]);
            let mut wire = other.wire();
            ok(&mut scene.replica.wire(), &format!("REPLICAOF 127.0.0.1 {}", other.port));
            eventually("it follows the other", || {
                let line = wire.info("replication", "slave0");
                if line.contains("state=online") { Ok(()) } else { Err(line) }
            });
            other.kill();
            scene.follow();
            scene.say("SET k v");
        },
    ),
    (&["sync_partial_ok"], |scene| {
        let before = read(&mut scene.wire);
        assert_eq!(scene.wire.say("CLIENT KILL TYPE replica").integer(), 1);
        scene.await_more("sync_partial_ok", &before);
    }),
];

/// The same on the replica, which follows.
const REPLICA_MOVES: &[Move] = &[
    (&["total_net_repl_input_bytes"], |scene| scene.say("SET k v")),
    (&["unexpected_error_replies"], |scene| {
        let mut replica = scene.replica.wire();
        assert_eq!(replica.say("LPUSH other x").integer(), 1);
        scene.say("SETRANGE other 0 x");
    }),
];

/// The counters have moved, at the latest when other threads have counted what they do.
#[track_caller]
fn assert_moved(names: &[&'static str], before: &Counters, wire: &mut Wire) {
    for name in names {
        eventually(name, || {
            let now = read(wire);
            if now[name] > before[name] { Ok(()) } else { Err(format!("{} as before", now[name])) }
        });
    }
}

#[test]
fn every_counter_is_moved_and_reset() {
    let mut scene = Scene::new();
    let mut moved: Vec<&str> = Vec::new();
    for (names, act) in MOVES {
        eprintln!("{names:?}");
        let before = read(&mut scene.wire);
        act(&mut scene);
        assert_moved(names, &before, &mut scene.wire);
        moved.extend(*names);
    }
    let mut replica = scene.replica.wire();
    for (names, act) in REPLICA_MOVES {
        eprintln!("{names:?}");
        let before = read(&mut replica);
        act(&mut scene);
        assert_moved(names, &before, &mut replica);
        moved.extend(*names);
    }
    let value = "x".repeat(10_000);
    eventually("the rates of replication are shown", || {
        ok(&mut scene.wire, &format!("SET k {value}"));
        let sent: f64 =
            scene.wire.info("stats", "instantaneous_output_repl_kbps").parse().expect("a number");
        let taken: f64 =
            replica.info("stats", "instantaneous_input_repl_kbps").parse().expect("a number");
        if sent > 1.0 && taken > 1.0 { Ok(()) } else { Err(format!("{sent} and {taken}")) }
    });
    let unmoved: Vec<&str> =
        counters().map(|(name, _)| name).filter(|name| !moved.contains(name)).collect();
    assert!(unmoved.is_empty(), "nothing moves {unmoved:?}");

    // Halt the replica, so that its traffic cannot move the counters between the readings.
    scene.replica.signal(Signal::STOP);
    await_halted(scene.replica.pid());
    // The replica's thread counts what other threads have sent it when it next wakes.
    eventually("all that was sent is counted", || {
        let before = scene.wire.info("stats", "total_net_repl_output_bytes");
        std::thread::sleep(std::time::Duration::from_millis(300));
        let after = scene.wire.info("stats", "total_net_repl_output_bytes");
        if after == before { Ok(()) } else { Err(after) }
    });
    let before = read(&mut scene.wire);
    ok(&mut scene.wire, "CONFIG RESETSTAT");
    let after = read(&mut scene.wire);
    for (name, resets) in counters() {
        let (was, is) = (before[name], after[name]);
        match resets {
            // The requests that read the counters are counted after the reset.
            true => assert!(is <= was / 2.0 || is == 0.0, "{name} was {was} and is {is}"),
            false => assert!(is >= was, "{name} was {was} and is {is}"),
        }
    }
    scene.replica.signal(Signal::CONT);
}

#[test]
fn bytes_are_those_that_were_sent() {
    let (_temp, server) = start(&["--io-threads", "2"]);
    let mut wire = server.wire();
    let mut other = server.wire();
    let bytes = |wire: &mut Wire| {
        let counters = read(wire);
        (counters["total_net_input_bytes"], counters["total_net_output_bytes"])
    };
    let value = "x".repeat(100_000);
    let before = bytes(&mut wire);
    ok(&mut other, &format!("SET k {value}"));
    assert_eq!(other.say("GET k").text(), value);
    let mut after = bytes(&mut wire);
    // The thread of the other client counts when its iteration is over.
    eventually("all of it is counted", || {
        after = bytes(&mut wire);
        if after.1 - before.1 >= 100_000.0 { Ok(()) } else { Err(format!("{after:?}")) }
    });
    let (input, output) = (after.0 - before.0, after.1 - before.1);
    assert!((100_000.0..110_000.0).contains(&input), "{input}");
    assert!((100_000.0..1_000_000.0).contains(&output), "{output}");
    // Something has gone on just now.
    eventually("the rates are shown", || {
        ok(&mut other, &format!("SET k {value}"));
        assert_eq!(other.say("GET k").text(), value);
        let rates = ["instantaneous_input_kbps", "instantaneous_output_kbps"];
        let rates = rates.map(|name| wire.info("stats", name).parse::<f64>().expect("a number"));
        if rates.iter().all(|rate| *rate > 1.0) { Ok(()) } else { Err(format!("{rates:?}")) }
    });
}

#[test]
fn the_commands_of_scripts_and_of_a_primary_count_as_processed() {
    let total = |server: &Server| -> u64 {
        server.wire().info("stats", "total_commands_processed").parse().expect("a number")
    };
    let (_first, primary) = start(&[]);
    let (_second, replica) = start(&[]);
    replica.follow(&primary);
    let before = [&primary, &replica].map(total);
    let mut wire = primary.wire();
    wire.ask(&["EVAL", "for i = 1, 1000 do redis.call('INCR', 'k' .. i) end", "0"]);
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    for (server, before) in [&primary, &replica].into_iter().zip(before) {
        let counted = total(server) - before;
        assert!((1000..1100).contains(&counted), "{counted}");
    }
}
