//! Metrics and health over HTTP, as Prometheus and probes ask for them.

use crate::common::eventually;
use crate::common::free_ports;
use crate::common::http::{get, metric};
use rustix::process::Signal;
use tessera_testkit::{Server, start};

/// A server with `metrics-port`, and that port.
fn monitored(more: &[&str]) -> (tempfile::TempDir, Server, u16) {
    let port = free_ports(1);
    let text = port.to_string();
    let options = [&["--metrics-port", &text][..], more].concat();
    let (temp, server) = start(&options);
    (temp, server, port)
}

/// Waits until `/readyz` says this.
#[track_caller]
fn await_ready(port: u16, status: u16, part: &str) {
    eventually(part, || match get(port, "/readyz") {
        Ok((seen, body)) if seen == status && body.contains(part) => Ok(()),
        seen => Err(format!("{seen:?}")),
    });
}

#[test]
fn metrics_are_served_where_the_directive_says() {
    let (_temp, server, port) = monitored(&["--cluster-enabled", "yes"]);
    let mut wire = server.wire();
    assert_eq!(wire.say("CLUSTER ADDSLOTSRANGE 0 16383").text(), "OK");
    eventually("the key is set", || {
        let reply = wire.say("SET k v");
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });
    // Collected metrics are cached for half a second.
    let text = eventually("the key is counted", || {
        let (status, text) = get(port, "/metrics").map_err(|error| error.to_string())?;
        assert_eq!(status, 200);
        if metric(&text, "redis_db_keys{db=\"db0\"}") == Some(1.0) { Ok(text) } else { Err(text) }
    });
    for (name, least) in [
        ("redis_up", 1.0),
        ("redis_connected_clients", 1.0),
        ("redis_memory_used_bytes", 1e5),
        ("redis_commands_total{cmd=\"set\"}", 1.0),
        ("redis_commands_latencies_usec_bucket{cmd=\"set\",le=\"+Inf\"}", 1.0),
        ("redis_cluster_slots_ok", 16384.0),
        ("redis_cluster_known_nodes", 1.0),
        ("process_resident_memory_bytes", 1e6),
        ("process_virtual_memory_bytes", 1e6),
        ("process_open_fds", 10.0),
        ("process_threads", 5.0),
        ("process_start_time_seconds", 1.7e9),
    ] {
        let value = metric(&text, name).unwrap_or_else(|| panic!("no {name} in {text}"));
        assert!(value >= least, "{name} {value}");
    }
    assert!(text.contains("redis_instance_info{role=\"master\",redis_version=\"8.8.0\""), "{text}");

    // It may go to another port, and away.
    let other = free_ports(1).to_string();
    assert_eq!(wire.say(&format!("CONFIG SET metrics-port {other}")).text(), "OK");
    let other = other.parse().expect("a number");
    assert_eq!(get(other, "/healthz").expect("it listens"), (200, "ok\n".to_owned()));
    eventually("the old port is closed", || match get(port, "/healthz") {
        Ok(seen) => Err(format!("{seen:?}")),
        Err(_) => Ok(()),
    });
    let refused = wire.say(&format!("CONFIG SET timeout 7 metrics-port {}", server.port));
    assert!(refused.is_error("ERR CONFIG SET failed (possibly related to argument 'metrics-port'"));
    assert_eq!(get(other, "/nothing").expect("it listens still").0, 404);
    assert_eq!(wire.say("CONFIG SET metrics-port 0").text(), "OK");
    eventually("nobody listens", || match get(other, "/healthz") {
        Ok(seen) => Err(format!("{seen:?}")),
        Err(_) => Ok(()),
    });
}

#[test]
fn a_replica_is_ready_when_it_is_up_to_date() {
    let (_first, mut primary) = start(&["--repl-ping-replica-period", "1"]);
    let port = primary.port.to_string();
    let options = ["--replicaof", "127.0.0.1", &port, "--min-replicas-max-lag", "1"];
    let more = ["--repl-ping-replica-period", "1"];
    let (_second, replica, http) = monitored(&[&options[..], &more].concat());
    await_ready(http, 200, "ready");
    let text = get(http, "/metrics").expect("it listens").1;
    let link = format!("redis_master_link_up{{master_host=\"127.0.0.1\",master_port=\"{port}\"}}");
    assert_eq!(metric(&text, &link), Some(1.0), "{text}");

    // The primary is silent: its data may be newer.
    primary.signal(Signal::STOP);
    await_ready(http, 503, "nothing has come from the primary 127.0.0.1:");
    primary.signal(Signal::CONT);
    await_ready(http, 200, "ready");
    primary.kill();
    await_ready(http, 503, "the link to the primary 127.0.0.1:");
    assert_eq!(replica.say("REPLICAOF NO ONE").text(), "OK");
    await_ready(http, 200, "ready");
}

#[test]
fn a_node_is_not_ready_while_it_loads_or_its_cluster_is_down() {
    let (_temp, mut server, http) =
        monitored(&["--cluster-enabled", "yes", "--key-load-delay", "100"]);
    await_ready(http, 503, "the cluster is down: no node has slots yet");
    assert_eq!(server.say("CLUSTER ADDSLOTSRANGE 0 16383").text(), "OK");
    await_ready(http, 200, "ready");
    let mut wire = server.wire();
    let keys: String = (0..20_000).map(|number| format!("SET {number} v\r\n")).collect();
    wire.send(keys.as_bytes()).expect("sent");
    (0..20_000).for_each(|_| assert_eq!(wire.read_reply().expect("an answer").text(), "OK"));
    assert_eq!(wire.say("SAVE").text(), "OK");
    server.kill();
    let seen = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            eventually("it says that it loads", || match get(http, "/readyz") {
                Ok((503, body)) if body.contains("the data is being loaded") => Ok(body),
                seen => Err(format!("{seen:?}")),
            })
        });
        server.restart();
        watcher.join().expect("it has seen it")
    });
    assert!(seen.starts_with("not ready: "), "{seen}");
    await_ready(http, 200, "ready");
    assert_eq!(get(http, "/healthz").expect("it listens").0, 200);
}

#[test]
fn it_answers_while_no_client_is_served() {
    let (_temp, server, http) =
        monitored(&["--io-threads", "1", "--enable-debug-command", "yes", "--maxclients", "1"]);
    let mut busy = server.wire();
    busy.send(b"DEBUG SLEEP 1\r\n").expect("sent");
    let start = std::time::Instant::now();
    assert_eq!(get(http, "/healthz").expect("it listens").0, 200);
    let (status, text) = get(http, "/metrics").expect("it listens");
    assert_eq!((status, metric(&text, "redis_up")), (200, Some(1.0)));
    assert!(start.elapsed().as_millis() < 900, "{:?}", start.elapsed());
    assert_eq!(busy.read_reply().expect("it wakes").text(), "OK");
}
