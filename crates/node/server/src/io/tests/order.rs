//! Replicas are sent a write before its client gets the reply, which may wait for its commit.

use super::spreading::two_threads;
use super::{HOUR, client, iterate_at, received, replica, step, thread};
use std::io::Write;
use std::time::Duration;
use tessera_config::Config;
use tessera_engine::Mode;
use tessera_log::ReplId;
use tessera_platform::poll::{EventFlags, Events, Pollable, Poller};
use tessera_replication::Gate;
use tessera_slot::Offset;

const REPLICA: u64 = 0;
const WRITER: u64 = 1;

#[test]
fn a_replica_of_any_thread_has_a_write_before_its_client_has_the_reply() {
    for writing_thread in [0, 1] {
        let mut threads = two_threads();
        let mut follower = replica(&mut threads[0]);
        let mut writer = client(&mut threads[writing_thread], b"");
        // SET has a fast path of its own.
        for request in ["SET key 1\r\n", "SET key 2\r\n", "INCR key\r\n"] {
            // A poller lists sockets in the order in which they have become readable.
            let watcher = Poller::new().unwrap();
            let _watched = [(&writer, WRITER), (&follower, REPLICA)].map(|(socket, name)| {
                let socket = Pollable::new(socket.try_clone().unwrap());
                watcher.add(&socket, name, EventFlags::IN).unwrap();
                socket
            });

            writer.write_all(request.as_bytes()).unwrap();
            step(&mut threads[writing_thread]);

            let mut events = Events::with_capacity(2);
            watcher.wait(&mut events, Duration::ZERO).unwrap();
            let order: Vec<u64> = events.iter().map(|event| event.token).collect();
            assert_eq!(order, [REPLICA, WRITER], "thread {writing_thread}: {request}");
            let stream = String::from_utf8(received(&mut follower).unwrap()).unwrap();
            assert!(stream.contains("key"), "{stream}");
            assert!(!received(&mut writer).unwrap().starts_with(b"-"));
        }
    }
}

#[test]
fn each_reply_of_a_pipeline_fails_if_its_commit_does_not_come() {
    let mut thread = thread(Config::default());
    let gate = std::sync::Arc::clone(&thread.server.commits.gate);
    thread.server.engine.log.activate(ReplId::from_random([1; 20]));
    thread.server.engine.set_mode(Mode::DURABLE, true);
    gate.set(Gate { offset: Some(Offset(0)), ..Gate::OPEN });
    let mut far = client(&mut thread, b"SET a 1\r\nINCR a\r\nMGET a b\r\nPING\r\nGET a\r\n");
    step(&mut thread);
    assert_eq!(received(&mut far).unwrap(), b"");

    gate.set(Gate { generation: 1, ..Gate::OPEN });
    step(&mut thread);
    let replies = String::from_utf8(received(&mut far).unwrap()).unwrap();
    let codes: Vec<&str> = replies.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(codes, ["-UNCOMMITTED", "-UNCOMMITTED", "-UNCOMMITTED", "+PONG", "-UNCOMMITTED"]);
}

#[test]
fn a_client_whose_pop_waits_for_its_commit_is_not_idle() {
    let mut config = Config::default();
    config.network.timeout = 10;
    let mut thread = thread(config);
    let gate = std::sync::Arc::clone(&thread.server.commits.gate);
    thread.server.engine.log.activate(ReplId::from_random([1; 20]));
    thread.server.engine.set_mode(Mode::DURABLE, true);
    gate.set(Gate { offset: Some(Offset(0)), ..Gate::OPEN });
    let _producer = client(&mut thread, b"LPUSH jobs a\r\n");
    step(&mut thread);
    let mut worker = client(&mut thread, b"BRPOP jobs 0\r\n");
    step(&mut thread);
    let (unix, steady) = (thread.clock.now.plus(HOUR), thread.clock.steady.plus(HOUR));
    iterate_at(&mut thread, unix, steady);
    assert_eq!(received(&mut worker).as_deref(), Some(&b""[..]));

    gate.set(Gate { generation: 1, ..Gate::OPEN });
    step(&mut thread);
    assert_eq!(received(&mut worker).unwrap(), b"*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
}
