//! CLIENT MAINT_NOTIFICATIONS: the pushes of real servers. `programs/` has real client libraries.

use crate::common::{await_halted, eventually, free_ports};
use crate::slots::migrations::{CLUSTER, begun, migrate};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tessera_testkit::{Cluster, Reply, Server, Wire, command, start};

const ASK: &str = "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip";

/// A client that has asked for the pushes.
struct Listener(Wire);

impl Listener {
    #[track_caller]
    fn of(port: u16) -> Listener {
        let mut wire = Wire::connect(port).expect("the node is there");
        wire.say("HELLO 3");
        assert_eq!(wire.say(ASK).text(), "OK");
        Listener(wire)
    }

    /// Reads a push, compares its other words, and gives its number.
    #[track_caller]
    fn expect(&mut self, wanted: &str) -> i64 {
        fn words(reply: &Reply) -> Vec<String> {
            match reply {
                Reply::Array(parts) => parts.iter().flat_map(words).collect(),
                other => vec![other.text()],
            }
        }
        let push = self.0.read_reply().expect("a push comes");
        let mut found = words(&push);
        assert!(found.len() > 1, "{push:?}");
        found.remove(1);
        assert_eq!(found.join(" "), wanted);
        push.array()[1].integer()
    }

    /// A push that was sent by now would come before this reply.
    #[track_caller]
    fn expect_nothing(&mut self) {
        assert_eq!(self.0.say("PING"), Reply::Status("PONG".to_owned()));
    }
}

fn moved(from: &Server, to: &Server, slots: &str) -> String {
    format!("SMIGRATED 127.0.0.1:{} 127.0.0.1:{} {slots}", from.port, to.port)
}

fn primaries<const N: usize>(more: &[&str]) -> (tempfile::TempDir, [Server; N]) {
    Cluster::shards(N).args(&CLUSTER).args(more).start().into_parts()
}

fn open_and_close(source: &Server, target: &str, slot: u16) {
    let setslot = format!("CLUSTER SETSLOT {slot}");
    source.run_all(&[&format!("{setslot} MIGRATING {target}"), &format!("{setslot} STABLE")]);
}

#[test]
fn a_move_has_one_number_on_all_nodes_and_a_new_one_after_a_restart() {
    let (_temp, mut nodes) = primaries::<3>(&[]);
    let mut numbers = Vec::new();
    for (from, to) in [(0, 1), (1, 0), (0, 1)] {
        let mut listeners = nodes.each_ref().map(|node| Listener::of(node.port));
        migrate(nodes[from].port, nodes[to].port, (5, 9));
        numbers.push(listeners[from].expect("SMIGRATING 5-9"));
        let end = moved(&nodes[from], &nodes[to], "5-9");
        let told = listeners.each_mut().map(|listener| listener.expect(&end));
        assert_eq!(told, [told[0]; 3]);
        listeners.iter_mut().for_each(Listener::expect_nothing);
        numbers.push(told[0]);
        if from == 1 {
            nodes[0].kill();
            nodes[0].restart();
            tessera_testkit::await_well(&nodes.each_ref());
        }
    }
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), 6);
}

#[test]
fn a_slot_that_moves_key_by_key_is_told_of_and_so_is_one_that_stays() {
    let (_temp, [source, target]) = primaries(&[]);
    let [mut here, mut there] = [&source, &target].map(|node| Listener::of(node.port));
    let (from, to) = (source.id(), target.id());
    open_and_close(&source, &to, 7);
    here.expect("SMIGRATING 7");
    here.expect(&moved(&source, &source, "7"));

    target.run_all(&[&format!("CLUSTER SETSLOT 7 IMPORTING {from}")]);
    source.run_all(&[&format!("CLUSTER SETSLOT 7 MIGRATING {to}")]);
    for node in [&target, &source] {
        node.run_all(&[&format!("CLUSTER SETSLOT 7 NODE {to}")]);
    }
    here.expect("SMIGRATING 7");
    let end = moved(&source, &target, "7");
    assert_eq!(here.expect(&end), there.expect(&end));
    here.expect_nothing();
}

#[test]
fn a_migration_that_is_cancelled_or_fails_gets_its_end() {
    for is_cancelled in [true, false] {
        let (_temp, [source, mut target]) = begun();
        // A client that comes in the middle gets the start too.
        let mut listener = Listener::of(source.port);
        listener.expect("SMIGRATING 3");
        match is_cancelled {
            true => source.run_all(&["CLUSTER CANCELSLOTMIGRATIONS"]),
            false => target.kill(),
        }
        listener.expect(&moved(&source, &source, "3"));
        listener.expect_nothing();
    }
}

#[test]
fn a_failover_and_a_shutdown_with_one_are_moves_of_all_slots() {
    let (_temp, [one, mut other]) =
        Cluster::shards(1).replicas_of(&[0]).args(&CLUSTER).start().into_parts();
    let [mut first, mut second] = [&one, &other].map(|node| Listener::of(node.port));
    other.run_all(&["CLUSTER FAILOVER"]);
    first.expect("SMIGRATING 0-16383");
    let end = moved(&one, &other, "0-16383");
    assert_eq!(first.expect(&end), second.expect(&end));

    one.await_info("master_link_status", "up");
    eventually("the new primary has its replica", || {
        let (info, nodes) = (other.say("INFO replication"), other.say("CLUSTER NODES").text());
        if info.text().contains("state=online") && nodes.contains("slave") {
            Ok(())
        } else {
            Err(nodes)
        }
    });
    let mut operator = other.wire();
    operator.send(&command(&["SHUTDOWN", "NOSAVE", "FAILOVER"])).expect("it is connected");
    second.expect("SMIGRATING 0-16383");
    let end = moved(&other, &one, "0-16383");
    assert_eq!(first.expect(&end), second.expect(&end));
    assert!(other.await_end().success() && second.0.is_closed_by_peer());
    first.expect_nothing();
}

#[test]
fn after_a_failover_a_listener_has_time_to_connect_before_it_is_redirected() {
    let (_temp, [one, other]) =
        Cluster::shards(1).replicas_of(&[0]).args(&CLUSTER).start().into_parts();
    let Listener(mut wire) = Listener::of(one.port);
    let mut last_served = Instant::now();
    other.run_all(&["CLUSTER FAILOVER"]);
    let mut pushes = Vec::new();
    let refusal = loop {
        let sent = Instant::now();
        let mut reply = wire.say("SET key value");
        while let Reply::Array(push) = &reply {
            pushes.push(push[0].text());
            reply = wire.read_reply().expect("the reply comes");
        }
        match reply {
            Reply::Error(text) => break text,
            _ => last_served = sent,
        }
    };
    // A slow machine only makes this longer.
    assert!(last_served.elapsed() >= Duration::from_millis(95));
    assert_eq!(refusal, format!("MOVED 12539 127.0.0.1:{}", other.port));
    assert_eq!(pushes, ["SMIGRATING", "SMIGRATED"]);
}

#[test]
fn outside_a_cluster_a_failover_is_told_of_whether_it_succeeds_or_not() {
    let ((_one, mut primary), (_other, replica)) = (start(&[]), start(&[]));
    replica.follow(&primary);
    primary.run_all(&["SET key value", "WAIT 1 0"]);
    let mut listener = Listener::of(primary.port);
    replica.signal(Signal::STOP);
    await_halted(replica.pid());
    primary.run_all(&["SET key other", "FAILOVER TIMEOUT 50"]);
    assert_ne!(listener.expect(r#"FAILING_OVER 1 ["1"]"#), listener.expect(r#"FAILED_OVER ["1"]"#));
    replica.signal(Signal::CONT);
    primary.await_info("master_failover_state", "no-failover");

    let mut operator = primary.wire();
    operator.send(&command(&["SHUTDOWN", "NOSAVE", "FAILOVER"])).expect("it is connected");
    listener.expect(r#"FAILING_OVER 1 ["1"]"#);
    listener.expect(r#"FAILED_OVER ["1"]"#);
    assert!(primary.await_end().success());
    replica.await_info("role", "master");
}

#[test]
fn only_clients_that_have_asked_are_told_and_none_of_the_proxy_port() {
    let proxy = free_ports(1);
    let cluster =
        Cluster::shards(2).args(&CLUSTER).node_args(0, &["--proxy-port", &proxy.to_string()]);
    let (_temp, [source, target]) = cluster.start().into_parts();
    let mut silent = vec![Listener::of(proxy)];
    for line in ["CLIENT MAINT_NOTIFICATIONS OFF", "RESET", "HELLO 2"] {
        let mut listener = Listener::of(source.port);
        assert!(!listener.0.say(line).is_error("") && !listener.0.say("HELLO 3").is_error(""));
        silent.push(listener);
    }
    let mut twice = Listener::of(source.port);
    assert_eq!(twice.0.say(ASK).text(), "OK");

    open_and_close(&source, &target.id(), 7);

    twice.expect("SMIGRATING 7");
    twice.expect(&moved(&source, &source, "7"));
    silent.iter_mut().chain([&mut twice]).for_each(Listener::expect_nothing);
}

#[test]
fn the_command_checks_its_arguments_the_protocol_and_the_rights() {
    let (_temp, server) = start(&[]);
    server.run_all(&["ACL SETUSER u on nopass +@connection -client|maint_notifications"]);
    let mut wire = server.wire();
    assert!(wire.say(ASK).is_error("ERR maintenance notifications need RESP3"));
    wire.say("HELLO 3");
    for (arguments, reply) in [
        ("on", "OK"),
        ("ON MOVING-ENDPOINT-TYPE none", "OK"),
        ("off moving-endpoint-type external-fqdn", "OK"),
        ("maybe", "ERR syntax error"),
        ("on moving-endpoint-type", "ERR syntax error"),
        ("on other none", "ERR syntax error"),
        ("on moving-endpoint-type near", "ERR moving-endpoint-type must be one of internal-ip"),
    ] {
        let found = wire.say(&format!("CLIENT MAINT_NOTIFICATIONS {arguments}")).text();
        assert!(found.starts_with(reply), "{arguments}: {found}");
    }
    assert_eq!(wire.say("AUTH u any").text(), "OK");
    assert!(wire.say(ASK).is_error("NOPERM"));
}

#[test]
fn the_handshake_of_a_library_leaves_no_denial_in_the_acl_log() {
    let (_temp, server) = start(&[]);
    server.run_all(&["ACL SETUSER u on nopass ~* +get"]);
    let mut wire = server.wire();
    wire.say("HELLO 3 AUTH u any");
    for line in [ASK, "CLIENT SETINFO LIB-NAME redis-py", "CLIENT LIST"] {
        assert!(wire.say(line).is_error("NOPERM"), "{line}");
    }
    assert_eq!(server.say("ACL LOG").array().len(), 1);
    server.await_info("acl_access_denied_cmd", "1");
}

#[test]
fn a_listener_that_does_not_read_is_closed_for_its_pushes_and_not_for_its_replies() {
    let (_temp, [source, target]) = primaries(&[]);
    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "pubsub 2kb 0 0"];
    assert_eq!(source.wire().ask(&limit).text(), "OK");
    let closed = || source.wire().info("stats", "client_output_buffer_limit_disconnections");
    let [mut deaf, mut reading] = [(); 2].map(|()| Listener::of(source.port));
    // Given a reply that the socket cannot take.
    assert!(source.say("SETRANGE b 30000000 x").integer() > 0);
    deaf.0.send(&command(&["GET", "b"])).expect("it is connected");
    eventually("the reply waits", || {
        let clients = source.say("CLIENT LIST").text();
        if clients.contains("cmd=get") { Ok(()) } else { Err(clients) }
    });

    let to = target.id();
    for round in 0..30 {
        open_and_close(&source, &to, 7);
        reading.expect("SMIGRATING 7");
        reading.expect(&moved(&source, &source, "7"));
        assert!(round > 5 || closed() == "0");
    }

    source.await_info("client_output_buffer_limit_disconnections", "1");
    assert!(deaf.0.is_closed_by_peer());
    reading.expect_nothing();
}
