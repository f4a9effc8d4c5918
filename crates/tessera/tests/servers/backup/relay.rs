//! A relay in front of the S3 server, which records requests and breaks some of them.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;

/// Each test has its own network namespace, so the ports are fixed.
pub(super) const ADDRESS: &str = "127.0.0.1:9100";
pub(super) const SERVER: &str = "127.0.0.1:9101";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The server gets only the beginning of the request, and the client an error.
    Truncate,
    Hang,
    HangOnce,
    /// One reply ends in the middle of its body.
    BreakReplyOnce,
}

#[derive(Default)]
pub(super) struct Relay {
    /// It applies to the requests whose head has all of these words.
    fault: Mutex<Option<(Fault, &'static str)>>,
    heads: Mutex<Vec<String>>,
}

fn has_all(head: &str, words: &str) -> bool {
    words.split(' ').all(|word| head.contains(word))
}

impl Relay {
    pub(super) fn start() -> Arc<Relay> {
        let listener = TcpListener::bind(ADDRESS).unwrap();
        let relay = Arc::new(Relay::default());
        let shared = Arc::clone(&relay);
        thread::spawn(move || {
            for client in listener.incoming() {
                let relay = Arc::clone(&shared);
                thread::spawn(move || relay.serve(&client?));
            }
        });
        relay
    }

    /// Also forgets the requests so far.
    pub(super) fn set(&self, fault: Fault, words: &'static str) {
        *self.fault.lock().unwrap() = Some((fault, words));
        self.heads.lock().unwrap().clear();
    }

    pub(super) fn is_armed(&self) -> bool {
        self.fault.lock().unwrap().is_some()
    }

    /// The number of requests with all of these words.
    pub(super) fn count(&self, words: &str) -> usize {
        self.heads.lock().unwrap().iter().filter(|head| has_all(head, words)).count()
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let server = &TcpStream::connect(SERVER)?;
        let breaks = &AtomicBool::new(false);
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| replies(server, client, breaks));
            let outcome = self.requests(client, server, breaks);
            server.shutdown(Shutdown::Both).and(outcome)
        })
    }

    fn requests(
        &self,
        mut client: &TcpStream,
        mut server: &TcpStream,
        breaks: &AtomicBool,
    ) -> io::Result<()> {
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                let mut byte = [0];
                client.read_exact(&mut byte)?;
                head.push(byte[0].into());
            }
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            client.read_exact(&mut body)?;
            match self.note(&head) {
                Some(Fault::Hang | Fault::HangOnce) => continue,
                Some(Fault::Truncate) => {
                    server.write_all(&[head.as_bytes(), &body[..body.len() / 2]].concat())?;
                    let reply = "HTTP/1.0 400 Bad Request\r\n\r\n<Code>IncompleteBody</Code>";
                    return client.write_all(reply.as_bytes());
                }
                Some(Fault::BreakReplyOnce) => breaks.store(true, SeqCst),
                None => {}
            }
            server.write_all(&[head.as_bytes(), &body].concat())?;
        }
    }

    fn note(&self, head: &str) -> Option<Fault> {
        let mut armed = self.fault.lock().unwrap();
        self.heads.lock().unwrap().push(head.to_owned());
        let (fault, _) = armed.filter(|(_, words)| has_all(head, words))?;
        if matches!(fault, Fault::HangOnce | Fault::BreakReplyOnce) {
            *armed = None;
        }
        Some(fault)
    }
}

fn replies(mut server: &TcpStream, mut client: &TcpStream, breaks: &AtomicBool) -> io::Result<()> {
    let mut buffer = vec![0; 32 << 10];
    while let count @ 1.. = server.read(&mut buffer)? {
        client.write_all(&buffer[..count])?;
        if breaks.load(SeqCst) {
            break;
        }
    }
    client.shutdown(Shutdown::Both)
}
