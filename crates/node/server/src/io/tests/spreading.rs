//! Busy connections change their thread.

use super::{client, received, step};
use crate::io::thread::IoThread;
use crate::server::Server;
use crate::server::mailbox::Mailbox;
use std::io::Write;
use std::sync::Arc;
use tessera_config::Config;

pub(super) fn two_threads() -> [IoThread; 2] {
    let mailboxes = [(); 2].map(|()| Arc::new(Mailbox::new().expect("an event descriptor")));
    let mut config = Config::default();
    config.network.io_threads = 2;
    let server = Server::with_mailboxes(config, None, mailboxes.to_vec());
    [0, 1].map(|index| IoThread::new(index, Arc::clone(&server), Vec::new()).expect("epoll"))
}

/// Ends a period in which the thread has never waited.
fn spread_at_full_load(thread: &mut IoThread) {
    thread.pace.work.nanos = u64::MAX;
    thread.spread();
}

#[test]
fn one_of_two_busy_connections_goes_on_at_the_idle_thread() {
    let [mut busy, mut idle] = two_threads();
    step(&mut busy);
    let mut clients = [(); 2].map(|()| client(&mut busy, b"PING\r\nMULTI\r\nINCR n\r\nEX"));
    step(&mut busy);
    spread_at_full_load(&mut busy);
    step(&mut idle);
    assert_eq!([busy.conns.len(), idle.conns.len()], [1, 1]);
    clients.iter_mut().for_each(|far| far.write_all(b"EC\r\n").expect("there is room"));
    step(&mut idle);
    step(&mut busy);
    for (far, count) in clients.iter_mut().zip(1..) {
        let expected = format!("+PONG\r\n+OK\r\n+QUEUED\r\n*1\r\n:{count}\r\n");
        assert_eq!(received(far), Some(expected.into_bytes()));
    }
}

#[test]
fn a_former_subscriber_gets_the_messages_of_its_new_thread() {
    let [mut busy, mut idle] = two_threads();
    step(&mut busy);
    let mut mover = client(&mut busy, b"HELLO 3\r\nSUBSCRIBE news\r\n");
    mover.write_all(&b"PUBLISH news old\r\n".repeat(5)).expect("there is room");
    mover.write_all(b"UNSUBSCRIBE\r\n").expect("there is room");
    let _other = client(&mut busy, &b"PING\r\n".repeat(8));
    step(&mut busy);
    spread_at_full_load(&mut busy);
    step(&mut idle);
    mover.write_all(b"SUBSCRIBE news\r\n").expect("there is room");
    step(&mut idle);
    let _publisher = client(&mut idle, b"PUBLISH news new\r\n");
    step(&mut idle);
    assert_eq!(idle.conns.len(), 2);
    assert!(received(&mut mover).is_some_and(|bytes| bytes.ends_with(b"$3\r\nnew\r\n")));
}

#[test]
fn connections_that_get_messages_stay() {
    let [mut busy, _idle] = two_threads();
    step(&mut busy);
    let _target = client(&mut busy, b"HELLO 3\r\n");
    let id = busy.conns.ids().find_map(|id| Some(busy.conns.get_mut(id)?.info().id));
    let tracking = format!("CLIENT TRACKING on REDIRECT {}\r\n", id.expect("it is there"));
    let _others = [tracking.as_bytes(), b"SUBSCRIBE news\r\n"].map(|sent| client(&mut busy, sent));
    step(&mut busy);
    spread_at_full_load(&mut busy);
    assert_eq!(busy.conns.len(), 3);
}
