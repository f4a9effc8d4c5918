//! Replicas are sent a write before its client gets the reply.

use super::spreading::two_threads;
use super::{client, received, replica, step};
use std::io::Write;
use std::time::Duration;
use tessera_platform::poll::{EventFlags, Events, Pollable, Poller};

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
