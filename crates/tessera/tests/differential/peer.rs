//! The real server whose replies are compared with ours.

use crate::harness::reply::Value;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tessera_testkit::start_on_free_port;

/// A server on a port of its own, stopped when dropped, with a connection to it, and another one
/// that unblocks the first.
pub(crate) struct Peer {
    process: Option<Child>,
    stream: TcpStream,
    helper: TcpStream,
    id: String,
}

impl Peer {
    /// Starts this program with further options.
    pub(crate) fn start_program(program: &Path, options: &[&str]) -> Peer {
        let started = start_on_free_port(|port| {
            let mut command = Command::new(program);
            command
                .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
                .args(["--save", "", "--appendonly", "no"])
                .args(options)
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            command
        });
        let (process, port) = started.expect("the server starts");
        let mut peer = Peer::connect(port);
        peer.process = Some(process);
        peer
    }

    /// Connects to a server that runs already, and leaves it running.
    pub(crate) fn connect(port: u16) -> Peer {
        let (mut stream, helper) = (connect(port), connect(port));
        for stream in [&stream, &helper] {
            stream.set_read_timeout(Some(REPLY_TIMEOUT)).expect("a time that is not zero");
        }
        let id = exchange(&mut stream, &["CLIENT", "ID"], set_reply_timeout);
        let id = String::from_utf8_lossy(&id[1..]).trim().to_owned();
        Peer { process: None, stream, helper, id }
    }

    /// The bytes of the reply to a command.
    pub(crate) fn command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Vec<u8> {
        exchange(&mut self.stream, args, |silent| {
            let command = || args.iter().map(|arg| arg.as_ref().escape_ascii().to_string());
            assert!(silent < LONG, "no answer to {:?}", command().collect::<Vec<_>>());
        })
    }

    /// The bytes of the reply to a command that may make its client wait, which is then ended; and
    /// whether it did, if that can be told: on a slow machine its time may be up before it is
    /// looked at.
    pub(crate) fn may_block<A: AsRef<[u8]>>(&mut self, args: &[A]) -> (Vec<u8>, Option<bool>) {
        let (helper, id) = (&mut self.helper, self.id.as_str());
        let (mut waited, begun) = (false, Instant::now());
        let reply = exchange(&mut self.stream, args, |silent| {
            set_reply_timeout(silent);
            let unblock = ["CLIENT", "UNBLOCK", id];
            let unblocked = exchange(helper, &unblock, set_reply_timeout);
            waited |= unblocked == b":1\r\n";
        });
        (reply, (waited || begun.elapsed() < REPLY_TIMEOUT).then_some(waited))
    }
}

/// How long a server may take for a reply before it is asked whether it waits.
const REPLY_TIMEOUT: Duration = Duration::from_millis(15);

/// How long it may take in any case.
const LONG: Duration = Duration::from_secs(20);

fn set_reply_timeout(silent: Duration) {
    assert!(silent < LONG, "the server does not answer");
}

/// Sends a command and reads its reply. `silent` is called while there is none, with the time since
/// the command was sent.
fn exchange<A: AsRef<[u8]>>(
    stream: &mut TcpStream,
    args: &[A],
    mut silent: impl FnMut(Duration),
) -> Vec<u8> {
    let mut request = Vec::new();
    tessera_log::encode_command(&mut request, args);
    stream.write_all(&request).expect("the server is there");
    let sent = Instant::now();
    let (mut reply, mut chunk) = (Vec::new(), [0; 65_536]);
    while !Value::is_whole(&reply) {
        match stream.read(&mut chunk) {
            Ok(0) => panic!("the server has closed the connection"),
            Ok(read) => reply.extend_from_slice(&chunk[..read]),
            // A process that was stopped and goes on finds its waiting interrupted.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() != ErrorKind::WouldBlock => panic!("the server: {error}"),
            Err(_) => silent(sent.elapsed()),
        }
    }
    reply
}

/// Tries until the server listens.
fn connect(port: u16) -> TcpStream {
    for _ in 0..200 {
        if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) {
            return stream;
        }
        std::thread::sleep(Duration::from_millis(25));
    }
    panic!("the server does not listen");
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
