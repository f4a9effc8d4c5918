//! Loads for a server that replies to each line with a short text.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::AtomicUsize;

use super::*;

/// A server for a test. Its threads end with their connections.
struct Server {
    node: Node,
    connections: Arc<AtomicUsize>,
    lines: Arc<AtomicUsize>,
}

impl Server {
    /// Replies to each line with what `reply` makes of its number.
    fn new(reply: fn(usize) -> &'static str) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let node = single(&listener.local_addr().expect("an address").to_string());
        let (connections, lines) = (Arc::default(), Arc::default());
        let server = Server { node: node.expect("it is one"), connections, lines };
        let (connections, lines) = (Arc::clone(&server.connections), Arc::clone(&server.lines));
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                connections.fetch_add(1, Relaxed);
                let lines = Arc::clone(&lines);
                std::thread::spawn(move || serve(stream, &lines, reply));
            }
        });
        server
    }

    fn run(&self, load: &Load) -> Result<Outcome, LoadError> {
        run(std::slice::from_ref(&self.node), load)
    }

    /// The connections that were opened so far. One that got no request may still wait to be
    /// accepted, so this first has a later one served.
    fn count_connections(&self) -> usize {
        let mut last = TcpStream::connect(self.node.address).expect("a connection");
        last.write_all(b"PING\r\n").expect("a request");
        last.read_exact(&mut [0]).expect("a reply");
        self.connections.load(Relaxed) - 1
    }
}

fn serve(mut stream: TcpStream, lines: &AtomicUsize, reply: fn(usize) -> &'static str) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        let ends = buffer[..count].iter().filter(|&&byte| byte == b'\n').count();
        let replies = (0..ends).map(|_| reply(lines.fetch_add(1, Relaxed)));
        if stream.write_all(replies.collect::<String>().as_bytes()).is_err() {
            return;
        }
    }
}

fn pings() -> Load {
    Load { templates: vec![Template::line("PING")], connections: 7, ..Load::default() }
}

#[test]
fn all_requests_are_sent_once() {
    for (threads, pipeline, reconnects) in
        [(1, 1, false), (3, 16, false), (9, 4, false), (2, 3, true)]
    {
        let server = Server::new(|_| "+PONG\r\n");
        let requests = Some(1000);
        let load = Load { threads, pipeline, requests, reconnects, ..pings() };
        let outcome = server.run(&load).expect("an outcome");
        assert_eq!((outcome.commands, outcome.latencies.len()), (1000, 1000));
        assert_eq!(server.lines.load(Relaxed), 1000);
        let connections = server.count_connections();
        assert!(if reconnects { connections > 300 } else { connections == 7 }, "{connections}");
    }
}

#[test]
fn errors_end_a_load() {
    let refuses = Server::new(|number| if number == 500 { "-ERR enough\r\n" } else { "+PONG\r\n" });
    let error = refuses.run(&Load { threads: 2, ..pings() }).expect_err("one answer is an error");
    assert_eq!(error.to_string(), "Error from server: ERR enough");

    let babbles = Server::new(|_| "HTTP/1.1 400 Bad Request\r\n");
    assert!(matches!(babbles.run(&pings()), Err(LoadError::NotResp(_))));

    let port = TcpListener::bind("127.0.0.1:0").and_then(|gone| gone.local_addr()).expect("a port");
    let error = run(&[single(&port.to_string()).expect("an address")], &pings());
    let error = error.expect_err("nobody listens").to_string();
    assert_eq!(error, format!("Could not connect to {port}: Connection refused"));
}

/// A server that stops for a while delays all requests that were due meanwhile, not only those that
/// it had received.
#[test]
#[ignore = "full tier: depends on wall-clock time"]
fn a_fixed_pace_sees_all_that_a_stall_delays() {
    let stalls = |number| {
        if number == 100 {
            std::thread::sleep(Duration::from_millis(300));
        }
        "+PONG\r\n"
    };
    let slow = |pace| {
        let load = Load { connections: 1, requests: Some(600), pace: Some(pace), ..pings() };
        let outcome = Server::new(stalls).run(&load).expect("an outcome");
        assert!(outcome.elapsed >= Duration::from_millis(590), "{:?}", outcome.elapsed);
        let slow = outcome.latencies.count_between(50_000_000, u64::MAX);
        (slow, outcome.elapsed, outcome.response_times)
    };
    let (fixed, elapsed, response_times) = slow(Pace::Fixed(1000.0));
    let stalled = response_times.count_between(50_000_000, u64::MAX);
    assert!((1..50).contains(&stalled), "{stalled} requests were sent to the stalled server");
    assert!((200..=400).contains(&fixed), "{fixed} requests were due in the first 250 ms");
    let (limited, later, _) = slow(Pace::AtMost(1000.0));
    assert!(limited < 50 && later > elapsed, "{limited} in {later:?}, not {elapsed:?}");
}

#[test]
fn a_load_ends_when_nobody_waits_for_it() {
    let server = Server::new(|_| "+PONG\r\n");
    let mut seen = Vec::new();
    let look = |progress: Progress| {
        // A busy machine may not have started the load by the first look.
        if progress.commands > 0 {
            seen.push(progress);
        }
        seen.len() < 2
    };
    let outcome = run_watched(std::slice::from_ref(&server.node), &pings(), look, None);
    assert!(outcome.expect("what there is so far").commands >= seen[1].commands);
    assert!(seen[0].connections == 7 && seen[0].commands > 0 && seen[0].latency > 0, "{seen:?}");
}
