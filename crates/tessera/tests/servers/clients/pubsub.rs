//! Publish/subscribe and client-side caching on real sockets.

use crate::common::eventually;
use tessera_testkit::{Cluster, Reply, Server, Wire, field_of, start};

/// A message as its texts, joined by spaces.
#[track_caller]
fn next(wire: &mut Wire) -> String {
    let reply = wire.read_reply().expect("a message comes");
    reply.array().iter().map(Reply::text).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn subscribed(server: &Server, command: &str) -> Wire {
    let mut wire = server.wire();
    let last = wire.say(command);
    assert!(last.array()[0].text().ends_with("subscribe"), "{last:?}");
    wire
}

#[test]
fn every_subscriber_sees_the_messages_of_a_channel_in_one_order() {
    const EACH: usize = 2000;
    let (_dir, server) = start(&["--io-threads", "3"]);
    let mut listeners: Vec<Wire> = (0..6)
        .map(|at| subscribed(&server, if at % 2 == 0 { "SUBSCRIBE c" } else { "PSUBSCRIBE c*" }))
        .collect();
    std::thread::scope(|scope| {
        for publisher in 0..3 {
            let mut wire = server.wire();
            scope.spawn(move || {
                for number in 0..EACH {
                    let message = format!("{publisher}:{number}");
                    assert_eq!(wire.ask(&["PUBLISH", "c", &message]), Reply::Integer(6));
                }
            });
        }
        let mut seen: Vec<Vec<String>> = Vec::new();
        for listener in &mut listeners {
            let message = |wire: &mut Wire| {
                let reply = wire.read_reply().expect("a message comes");
                reply.array().last().expect("it has parts").text()
            };
            seen.push((0..3 * EACH).map(|_| message(listener)).collect());
        }
        assert!(seen.iter().all(|order| *order == seen[0]), "they differ");
        for publisher in 0..3 {
            let own = format!("{publisher}:");
            let own: Vec<&String> = seen[0].iter().filter(|text| text.starts_with(&own)).collect();
            let sent: Vec<String> = (0..EACH).map(|at| format!("{publisher}:{at}")).collect();
            assert!(
                own.into_iter().eq(&sent),
                "those of {publisher} are all there, in their order"
            );
        }
    });
}

#[test]
fn who_does_not_read_is_disconnected_and_holds_up_nobody() {
    let limit = "pubsub 1mb 0 0";
    let (_dir, server) = start(&["--io-threads", "2", "--client-output-buffer-limit", limit]);
    let slow: Vec<Wire> = (0..2).map(|_| subscribed(&server, "SUBSCRIBE c")).collect();
    let mut quick = subscribed(&server, "SUBSCRIBE c");
    let (mut publisher, message) = (server.wire(), "x".repeat(100_000));
    // The system's own buffers take some megabytes before.
    let mut sent = 0;
    while publisher.ask(&["PUBLISH", "c", &message]).integer() > 1 {
        assert_eq!(next(&mut quick), format!("message c {message}"));
        sent += 1;
        assert!(sent < 10_000, "nobody is cut off");
    }
    assert_eq!(next(&mut quick), format!("message c {message}"));
    let info = publisher.info("stats", "client_output_buffer_limit_disconnections");
    assert_eq!(info, "2");
    drop(slow);
}

#[test]
fn events_of_keys_reach_subscribers() {
    let (_dir, server) = start(&["--io-threads", "2", "--notify-keyspace-events", "KEA"]);
    let mut listener = subscribed(&server, "PSUBSCRIBE __key*__:*");
    server.say("SET k v PX 1");
    let mut seen: Vec<String> = (0..6).map(|_| next(&mut listener)).collect();
    seen.iter_mut().for_each(|event| *event = event.replace("pmessage __key*__:* __key", ""));
    let expected = [
        "space@0__:k set",
        "event@0__:set k",
        "space@0__:k expire",
        "event@0__:expire k",
        "space@0__:k expired",
        "event@0__:expired k",
    ];
    assert_eq!(seen, expected);
}

/// Sentinel subscribes to its channel and publishes there, on primaries and replicas. It expects to
/// receive its own messages.
#[test]
fn a_replica_publishes_too_and_hears_its_primary() {
    let (_dir, primary) = start(&[]);
    let port = primary.port.to_string();
    let (_other, replica) = start(&["--replicaof", "127.0.0.1", &port]);
    let mut listener = subscribed(&replica, "SUBSCRIBE __sentinel__:hello");
    eventually("the replica is linked", || {
        let state = replica.wire().info("replication", "master_link_status");
        if state == "up" { Ok(()) } else { Err(state) }
    });
    assert_eq!(replica.say("PUBLISH __sentinel__:hello own"), Reply::Integer(1));
    assert_eq!(next(&mut listener), "message __sentinel__:hello own");
    assert_eq!(primary.say("PUBLISH __sentinel__:hello above"), Reply::Integer(0));
    assert_eq!(next(&mut listener), "message __sentinel__:hello above");
    assert_eq!(replica.say("CLIENT KILL TYPE pubsub"), Reply::Integer(1));
    assert!(listener.read_reply().is_err(), "it is disconnected");
}

#[test]
fn caches_hear_of_changes_by_others() {
    let (_dir, server) = start(&["--io-threads", "2"]);
    let mut clients: Vec<Wire> = (0..4).map(|_| server.wire()).collect();
    for client in &mut clients {
        client.say("HELLO 3");
        client.say("CLIENT TRACKING ON");
        client.say("GET k");
    }
    server.say("SET k v");
    for client in &mut clients {
        let message = client.read_reply().expect("it is told");
        assert_eq!(message.array()[0].text(), "invalidate");
        assert_eq!(message.array()[1].array()[0].text(), "k");
    }
}

#[test]
fn a_link_that_a_test_ends_takes_its_messages_with_it() {
    let directives = ["--cluster-enabled", "yes", "--enable-debug-command", "yes"];
    let (_temp, [near, far]) = Cluster::shards(2).args(&directives).start().into_parts();
    let links = || near.say("CLUSTER LINKS").array().len();
    eventually(
        "there are two links",
        || if links() == 2 { Ok(()) } else { Err(links().to_string()) },
    );

    // On a busy machine the link can be back before the next command. Then this is tried again.
    eventually("a message is lost with its link", || {
        let mut listener = subscribed(&far, "SUBSCRIBE c");
        near.say("PUBLISH c begin");
        while next(&mut listener) != "message c begin" {}

        // When the link is ended before a message is sent, in one transaction.
        let mut wire = near.wire();
        let kill = format!("DEBUG CLUSTERLINK KILL TO {}", far.id());
        for (line, reply) in
            [("MULTI", "OK"), (kill.as_str(), "QUEUED"), ("PUBLISH c lost", "QUEUED")]
        {
            assert_eq!(wire.say(line).text(), reply);
        }
        assert_eq!(wire.say("EXEC").array()[0].text(), "OK");

        // Then the link comes back, and only later messages arrive.
        eventually("the link is there again", || {
            wire.say("PUBLISH c found");
            std::thread::sleep(std::time::Duration::from_millis(10));
            if links() == 2 { Ok(()) } else { Err(links().to_string()) }
        });
        wire.say("PUBLISH c found");
        let first = next(&mut listener);
        if first == "message c found" { Ok(()) } else { Err(first) }
    });
    let memory = field_of(&near.say("INFO memory").text(), "mem_cluster_links");
    assert!(memory.parse::<u64>().is_ok_and(|bytes| bytes > 0), "{memory}");
    assert!(near.say("DEBUG CLUSTERLINK KILL SOME x").is_error("ERR syntax error"));
    assert!(near.say("DEBUG CLUSTERLINK KILL ALL x").is_error("ERR Unknown node"));
}

#[test]
fn other_nodes_get_the_messages_of_a_transaction_when_it_has_ended() {
    // Given: a subscriber that hears another node.
    let directives = ["--cluster-enabled", "yes", "--enable-debug-command", "yes"];
    let (_temp, [near, far]) = Cluster::shards(2).args(&directives).start().into_parts();
    let mut listener = subscribed(&far, "SUBSCRIBE c");

    // When a transaction takes its time between two messages.
    let mut wire = near.wire();
    for line in ["MULTI", "PUBLISH c 1", "DEBUG SLEEP 0.3", "PUBLISH c 2"] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    let began = std::time::Instant::now();
    wire.send(b"EXEC\r\n").expect("it is sent");

    // Then the first does not leave before the second.
    assert_eq!(next(&mut listener), "message c 1");
    assert!(began.elapsed().as_millis() >= 300);
    assert_eq!(next(&mut listener), "message c 2");

    // A script that takes long holds no message back.
    wire.read_reply().expect("EXEC is answered");
    wire.say("MULTI");
    wire.say("PUBLISH c 3");
    wire.ask(&["EVAL", "while true do end", "0"]);
    wire.send(b"EXEC\r\n").expect("it is sent");
    assert_eq!(next(&mut listener), "message c 3");
}

#[test]
fn clients_of_a_replica_hear_of_replicated_writes_and_of_a_full_synchronisation() {
    let [(_first, primary), (_second, another), (_third, replica)] = [(); 3].map(|()| start(&[]));
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let mut writer = primary.wire();
    writer.say("SET key old");
    assert_eq!(writer.say("WAIT 1 20000").integer(), 1);
    let mut reader = replica.wire();
    reader.say("HELLO 3");
    reader.say("CLIENT TRACKING ON");
    assert_eq!(reader.say("GET key").text(), "old");

    writer.say("SET key new");
    assert_eq!(reader.read_reply().expect("a message").array()[1].array()[0].text(), "key");
    assert_eq!(reader.say("GET key").text(), "new");

    replica.say(&format!("REPLICAOF 127.0.0.1 {}", another.port));
    assert_eq!(
        reader.read_reply().expect("a message").array()[1],
        Reply::Null,
        "all keys are void"
    );
}

#[test]
fn a_client_gets_its_own_pushes_before_its_next_reply() {
    use std::io::{Read as _, Write as _};
    let (_dir, server) = start(&[]);
    let mut socket = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
    let pipeline = "HELLO 3\nCLIENT TRACKING ON\nGET k\nSET k 1\nPING first\nCLIENT TRACKING OFF\n\
                    SUBSCRIBE c\nPUBLISH c m\nEVAL return(7) 0\nQUIT\n";
    socket.write_all(pipeline.as_bytes()).expect("it reads");
    let mut replies = String::new();
    socket.read_to_string(&mut replies).expect("it ends the connection");
    let replies = replies.replace("\r\n", "|");
    assert!(replies.contains("|+OK|>2|$10|invalidate|*1|$1|k|$5|first|"), "{replies}");
    assert!(replies.ends_with("|:1|>3|$7|message|$1|c|$1|m|:7|+OK|"), "{replies}");
}
