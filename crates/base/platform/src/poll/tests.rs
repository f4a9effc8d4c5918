//! The behavior that the event loops rely on. Both pollers must pass.

use super::{Event, EventFlags, Events, Pollable, Poller, Waker};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

const IN: EventFlags = EventFlags::IN;

/// A watched socket, and its peer.
fn connection(poller: &Poller, token: u64, wanted: EventFlags) -> (Pollable<TcpStream>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let socket = Pollable::new(listener.accept().unwrap().0);
    poller.add(&socket, token, wanted).unwrap();
    (socket, peer)
}

/// Sends a byte, and waits until it has arrived.
fn deliver(mut peer: &TcpStream, socket: &TcpStream) {
    peer.write_all(b"x").unwrap();
    socket.peek(&mut [0]).unwrap();
}

fn ready_now(poller: &Poller) -> Vec<Event> {
    let mut events = Events::with_capacity(8);
    poller.wait(&mut events, Duration::ZERO).unwrap();
    events.iter().collect()
}

/// Waits for the only event.
fn next(poller: &Poller) -> Event {
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut events = Events::with_capacity(8);
    while events.iter().len() == 0 {
        assert!(Instant::now() < deadline, "there is no event");
        poller.wait(&mut events, Duration::from_secs(1)).unwrap();
    }
    assert_eq!(events.iter().len(), 1);
    events.iter().next().unwrap()
}

#[test]
fn input_is_reported_until_it_is_read() {
    let poller = Poller::new().unwrap();
    let (mut socket, peer) = connection(&poller, u64::MAX, IN);
    assert_eq!(ready_now(&poller), []);
    deliver(&peer, &socket);
    for _ in 0..3 {
        assert_eq!(next(&poller), Event { token: u64::MAX, flags: IN });
    }
    socket.read_exact(&mut [0]).unwrap();
    assert_eq!(ready_now(&poller), []);
}

#[test]
fn an_edge_is_reported_once() {
    let poller = Poller::new().unwrap();
    let (socket, peer) = connection(&poller, 1, IN | EventFlags::EDGE);
    for _ in 0..2 {
        deliver(&peer, &socket);
        assert_eq!(next(&poller), Event { token: 1, flags: IN });
        assert_eq!(ready_now(&poller), []);
    }
}

#[test]
fn only_wanted_conditions_are_reported_and_in_one_event() {
    let poller = Poller::new().unwrap();
    let (socket, peer) = connection(&poller, 1, EventFlags::empty());
    deliver(&peer, &socket);
    assert_eq!(ready_now(&poller), []);
    for (token, flags) in [(2, IN | EventFlags::OUT), (3, EventFlags::OUT), (4, IN)] {
        poller.modify(&socket, token, flags).unwrap();
        assert_eq!(next(&poller), Event { token, flags });
    }
}

#[test]
fn the_end_of_the_input_is_reported_behind_unread_bytes_and_output_goes_on() {
    let poller = Poller::new().unwrap();
    let (socket, peer) = connection(&poller, 1, EventFlags::RDHUP);
    deliver(&peer, &socket);
    assert_eq!(ready_now(&poller), []);
    peer.shutdown(Shutdown::Write).unwrap();
    assert_eq!(next(&poller).flags, EventFlags::RDHUP);
    poller.modify(&socket, 1, EventFlags::OUT).unwrap();
    assert_eq!(next(&poller).flags, EventFlags::OUT);
}

#[test]
fn a_reset_is_reported_when_nothing_is_wanted() {
    let poller = Poller::new().unwrap();
    let (socket, peer) = connection(&poller, 1, EventFlags::empty());
    // Closing a socket with unread bytes resets the connection.
    deliver(&socket, &peer);
    drop(peer);
    assert!(next(&poller).flags.intersects(EventFlags::HUP | EventFlags::ERR));
}

#[test]
fn a_deleted_descriptor_can_move_to_another_poller() {
    let [first, second] = [(); 2].map(|()| Poller::new().unwrap());
    let (socket, peer) = connection(&first, 1, IN);
    deliver(&peer, &socket);
    assert_eq!(next(&first).token, 1);
    first.delete(&socket).unwrap();
    second.add(&socket, 2, IN).unwrap();
    assert_eq!(ready_now(&first), []);
    assert_eq!(next(&second).token, 2);
    assert!(first.modify(&socket, 1, IN).is_err());
}

#[test]
fn a_closed_descriptor_is_forgotten_and_its_successor_is_not_watched() {
    let [poller, other] = [(); 2].map(|()| Poller::new().unwrap());
    let (socket, peer) = connection(&poller, 1, IN);
    deliver(&peer, &socket);
    assert_eq!(next(&poller).token, 1);
    drop(socket);
    // One of these gets the closed descriptor's number, unless another test takes it first.
    let successors = [(); 4].map(|()| connection(&other, 2, IN));
    for (socket, peer) in &successors {
        deliver(peer, socket);
        deliver(socket, peer);
    }
    assert_eq!(ready_now(&poller), []);
}

#[test]
fn descriptors_take_turns_when_there_are_more_than_fit() {
    let poller = Poller::new().unwrap();
    let connections = [0, 1, 2, 3, 4].map(|token| connection(&poller, token, IN));
    for (socket, peer) in &connections {
        deliver(peer, socket);
    }
    let mut events = Events::with_capacity(2);
    let mut counts = [0; 5];
    for _ in 0..5 {
        poller.wait(&mut events, Duration::from_secs(60)).unwrap();
        events.iter().for_each(|event| counts[event.token as usize] += 1);
    }
    assert_eq!(counts, [2; 5]);
}

#[test]
fn a_waker_never_blocks_and_is_readable_until_it_is_reset() {
    let poller = Poller::new().unwrap();
    let waker = Waker::new().unwrap();
    poller.add(waker.descriptor(), 1, IN).unwrap();
    waker.reset();
    // The second number is more than a pipe holds.
    for times in [1, 20_000] {
        assert_eq!(ready_now(&poller), []);
        (0..times).for_each(|_| waker.wake());
        assert_eq!([next(&poller), next(&poller)], [Event { token: 1, flags: IN }; 2]);
        waker.reset();
    }
    assert_eq!(ready_now(&poller), []);
}
