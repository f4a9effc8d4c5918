//! `tessera bench` beside redis-benchmark: the same options, the same texts but for the figures,
//! and as many commands as it says.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::certificates::Certificates;
use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, eventually, free_ports, installed, own_client};
use crate::running::Running;
use tessera_testkit::{Reply, Server, Wire, start};

/// Options of redis-benchmark.
const LINES: &[&str] = &[
    "-n 2000 -q",
    "-n 2000 -q -r 1000 -d 10 -c 3",
    "-n 2000 -t set",
    "-n 2000 -t set,get -P 4 --threads 2",
    "-n 2000 -t ping,lrange_300 --csv",
    "-n 2000 -q -k 0 -t get -3 --dbnum 2",
    "-n 2000 -t nonsense",
    "-n 2000 lpush list __rand_int__",
    "-n 2000 -q nonsense",
    "-n 2000 -q get",
    "-n 2000 -q --cluster",
    "-n 2000 -q -a wrong -t get",
    "--nothing",
    "-t",
];

/// A program's output and exit code, with `0` for each number. Lines of distributions, of which
/// there is any number, become one.
fn run(program: &Path, line: &str, port: u16) -> String {
    let mut command = Command::new(program);
    command.args(["-p", &port.to_string()]).args(line.split(' ')).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut lines = Vec::new();
    for line in text.lines() {
        // Text before a carriage return was overwritten.
        let line = line.rsplit('\r').next().unwrap_or_default();
        let mut shape = String::new();
        for c in line.chars() {
            let c = if c.is_ascii_digit() { '0' } else { c };
            if c != '0' || !shape.ends_with('0') {
                shape.push(c);
            }
        }
        let is_figures = shape.starts_with("    ");
        let shape = if is_figures { shape.split_whitespace().collect() } else { shape };
        if lines.last() != Some(&shape) {
            lines.push(shape);
        }
    }
    format!("{}\nexit {:?}", lines.join("\n"), output.status.code())
}

#[test]
fn texts_are_those_of_redis_benchmark() {
    let benchmark = installed("redis-benchmark");
    let (_dir, server) = start(&[]);
    let ours = own_client("redis-benchmark");
    for line in LINES {
        let [expected, found] = [&benchmark, &ours].map(|program| {
            server.say("FLUSHALL");
            run(program, line, server.port)
        });
        let (expected, code) = expected.rsplit_once("\nexit ").expect("it is there");
        let (found, own_code) = found.rsplit_once("\nexit ").expect("it is there");
        assert_eq!(own_code, code, "{line}: {found}");
        // Reasons are told in other words, and we have more tests than they.
        let is_same = code == "Some(1)" || found.starts_with(expected);
        assert!(is_same, "{line}\n{expected}\n---\n{found}");
    }
}

/// How often a server has run a command.
fn calls(wire: &mut Wire, command: &str) -> u64 {
    let stats = wire.say("INFO commandstats").text();
    let calls = stats.split(&format!("cmdstat_{command}:calls=")).nth(1);
    let digits = calls.and_then(|rest| rest.split(',').next()).unwrap_or("0");
    digits.parse().expect("a number")
}

/// Runs `tessera bench`, which must work; what it says.
fn bench(port: u16, line: &str) -> String {
    let mut command = Command::new(TESSERA);
    command.args(["bench", "-p", &port.to_string()]).args(line.split(' ')).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_server_gets_what_was_asked_for() {
    let (dir, server) = start(&[]);
    let mut wire = server.wire();
    for (line, command, count, keys) in [
        ("-n 1000 -c 7 --threads 3 -P 8 -r 40 -t set", "set", 1000, 40),
        ("-n 90 -r 30 --sequential incr c:__rand_int__", "incr", 90, 30),
        ("-n 30 -P 2 -- multi ; 3 rpush l __data__ ; exec", "rpush", 18, 1),
        ("--duration 0.3 --rps 500 --open-loop -c 3 lpush l a", "lpush", 150, 1),
        ("-n 2000 --mix -r 9 -- 3 get x__rand_int__ ; 1 set x__rand_int__ 1", "get", 1500, 9),
    ] {
        wire.say("FLUSHALL");
        wire.say("CONFIG RESETSTAT");
        bench(server.port, line);
        let found = calls(&mut wire, command);
        let is_random = line.contains("--mix");
        assert!(found == count || is_random && found.abs_diff(count) < 150, "{line}: {found}");
        assert_eq!(wire.say("DBSIZE").integer(), keys, "{line}");
    }

    // Two servers side by side, as JSON and as a picture.
    let (_other_dir, other) = start(&[]);
    let picture = dir.path().join("latency.svg");
    let place = format!("127.0.0.1:{}", other.port);
    let line = format!("--compare {place} -n 50 -t set --json --plot {}", picture.display());
    let json: serde_json::Value = serde_json::from_str(&bench(server.port, &line)).expect("JSON");
    assert_eq!(
        (json[1]["server"].as_str(), json[1]["requests"].as_u64()),
        (Some(&*place), Some(50))
    );
    let picture = std::fs::read_to_string(picture).expect("it is there");
    assert_eq!(picture.matches("<polyline").count(), 2);
    assert_eq!(calls(&mut other.wire(), "set"), 50);
}

#[test]
fn servers_are_reached_by_tls_by_sockets_and_with_passwords() {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    let port = free_ports(1);
    let socket = temp.path().join("socket").display().to_string();
    let tls_port = port.to_string();
    let mut options = certificates.options();
    options.extend(["--tls-port", &tls_port, "--unixsocket", &socket].map(str::to_owned));
    let words: Vec<&str> = options.iter().map(String::as_str).collect();
    let server = Server::tessera(temp.path(), &words);
    let mut wire = server.wire();
    wire.say("CONFIG SET requirepass secret");
    // Values are larger than what TLS and the socket take at once.
    let load = "-a secret -n 40 -c 4 -P 3 -d 300000 -r 10";
    let own = certificates.cli_options("node").join(" ");
    for line in [format!("{own} {load} -t set,get"), format!("-s {socket} {load} -t set,get")] {
        wire.say("CONFIG RESETSTAT");
        let text = bench(port, &format!("{line} --csv"));
        assert_eq!((calls(&mut wire, "set"), calls(&mut wire, "get")), (40, 40), "{text}");
    }
    let reconnecting = format!("{own} -a secret -n 40 -c 4 -k 0 -t set --csv");
    assert!(bench(port, &reconnecting).contains("\"SET\""));
}

#[test]
fn each_node_of_a_cluster_gets_its_keys() {
    let mut cluster = UpCluster::start(&[]);
    let shards = cluster.shards();
    let wires = shards.iter().map(|shard| Wire::connect(shard.primary).expect("it is there"));
    let mut wires: Vec<Wire> = wires.collect();
    for line in ["-t set", "set key:__rand_int__ __data__", "set {tag}__rand_int__ x"] {
        wires.iter_mut().for_each(|wire| drop(wire.say("CONFIG RESETSTAT")));
        bench(cluster.ports()[0], &format!("--cluster -n 900 -c 9 -r 100000 {line}"));
        let counts: Vec<u64> = wires.iter_mut().map(|wire| calls(wire, "set")).collect();
        assert!(counts.iter().all(|&count| count > 0), "{line}: {counts:?}");
        assert_eq!(counts.iter().sum::<u64>(), 900, "{line}");
    }
    let mut command = Command::new(TESSERA);
    command.args(["bench", "--cluster", "-p", &cluster.ports()[0].to_string(), "get", "one"]);
    let output = command.output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(text.starts_with("The key 'one' belongs to one node."), "{text}");
}

/// The sum of all counters in these nodes.
fn sum(ports: &[u16]) -> i64 {
    let of_node = |port: &u16| {
        let mut wire = Wire::connect(*port).expect("it runs");
        let keys: Vec<String> = wire.say("KEYS *").array().iter().map(Reply::text).collect();
        let values = keys.iter().map(|key| wire.ask(&["GET", key]).text().parse::<i64>());
        values.map(|value| value.expect("a counter")).sum::<i64>()
    };
    ports.iter().map(of_node).sum()
}

/// Increments counters for some time, in whose middle something happens; gives the figures.
fn count_while(port: u16, seconds: f64, happens: impl FnOnce()) -> serde_json::Value {
    let line =
        format!("--cluster -r 1000 -c 12 -P 2 --duration {seconds} --json incr __rand_int__");
    Wire::connect(port).expect("it runs").say("CONFIG RESETSTAT");
    let text = std::thread::scope(|scope| {
        let load = scope.spawn(|| bench(port, &line));
        eventually("the load has begun", || {
            let count = calls(&mut Wire::connect(port).expect("it runs"), "incr");
            if count > 100 { Ok(()) } else { Err(count.to_string()) }
        });
        happens();
        load.join().expect("it goes on")
    });
    let figures: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let redirections = figures[0]["redirections"].as_u64();
    assert!(redirections.is_some_and(|count| count > 0), "{text}");
    figures[0].clone()
}

#[test]
fn a_load_follows_its_cluster() {
    let mut cluster = UpCluster::start(&[]);
    let shards = cluster.shards();
    let primaries: Vec<u16> = shards.iter().map(|shard| shard.primary).collect();

    // Half of a node's slots move to another one. No request is lost, and none runs twice.
    let figures = count_while(primaries[0], 4.0, || {
        let id = Wire::connect(primaries[1]).expect("it runs").say("CLUSTER MYID").text();
        let mut wire = Wire::connect(primaries[0]).expect("it runs");
        let reply = wire.say(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 2700 NODE {id}"));
        assert!(!reply.is_error(""), "{reply:?}");
    });
    assert_eq!(cluster.shards()[0].primary, primaries[1], "the slots have moved");
    assert_eq!(figures["requests"].as_i64(), Some(sum(&primaries)), "{figures}");

    // A primary dies, and its replica takes over.
    let heir = shards[2].replicas[0];
    count_while(primaries[0], 2.5, || {
        cluster.nodes.kill(primaries[2]).expect("it runs");
        eventually("the replica takes over", || {
            let mut wire = Wire::connect(heir).expect("it runs");
            let role = wire.info("replication", "role");
            if role == "master" { Ok(wire.say("CONFIG RESETSTAT")) } else { Err(role) }
        });
    });
    assert!(calls(&mut Wire::connect(heir).expect("it runs"), "incr") > 0, "it gets its part");

    // An error caused by the commands themselves still ends the load.
    let mut command = Command::new(TESSERA);
    let port = primaries[0].to_string();
    command.args(["bench", "--cluster", "-p", &port, "-r", "9999", "lpush", "{tag}__rand_int__"]);
    let output = command.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(text.contains("wrong number of arguments") && !output.status.success(), "{text}");
}

#[test]
fn the_clients_of_a_benchmark_may_track_keys() {
    let (_temp, server) = start(&[]);
    let load = "--enable-tracking -3 -c 3 --rps 50 --duration 100 -t get";
    let _bench = Running::start(&format!("bench -p {} {load}", server.port));
    eventually("all three track", || {
        let clients = server.say("CLIENT LIST FLAGS t").text();
        if clients.matches(" cmd=get ").count() == 3 { Ok(()) } else { Err(clients) }
    });
}

#[test]
fn requests_of_the_warm_up_are_sent_and_not_counted() {
    let (_temp, server) = start(&[]);
    let text = bench(server.port, "--warmup 1 -c 2 -n 50 --json incr n");
    let json: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(json[0]["requests"], 50);
    assert!(calls(&mut server.wire(), "incr") > 50);
}
