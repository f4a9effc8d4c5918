//! A Redis or Valkey server, started on a port of its own and stopped when dropped.

use crate::start_on_free_port;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A running server, and a connection to it.
pub struct Peer {
    process: Child,
    port: u16,
    dir: tempfile::TempDir,
    client: BufReader<TcpStream>,
}

impl Peer {
    /// Starts the server in an empty directory, with its files as `prepare` leaves them.
    pub fn start(program: &Path, args: &[&str], prepare: impl FnOnce(&Path)) -> Peer {
        let dir = tempfile::tempdir().expect("a temporary directory");
        prepare(dir.path());
        let command = |port: u16| {
            let mut command = Command::new(program);
            command
                .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""])
                .args(["--daemonize", "no", "--dir"])
                .arg(dir.path())
                .args(args)
                .stdin(Stdio::null())
                .stdout(Stdio::null());
            command
        };
        let (process, port) = start_on_free_port(command).expect("the server starts");
        let client = BufReader::new(connect(port));
        let mut peer = Peer { process, port, dir, client };
        let begun = Instant::now();
        while peer.try_command(&["PING"]).as_deref() != Ok(b"PONG") {
            assert!(begun.elapsed() < TIMEOUT, "the server does not become ready");
            thread::sleep(Duration::from_millis(10));
        }
        peer
    }

    /// Opens another connection.
    pub fn another(&self) -> PeerClient {
        PeerClient(BufReader::new(connect(self.port)))
    }

    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The directory of its files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Runs a command; panics if the reply is an error.
    pub fn command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Vec<u8> {
        match self.try_command(args) {
            Ok(reply) => reply,
            Err(error) => panic!("the server answered: {error}"),
        }
    }

    /// Runs a command. Gives the text of a simple reply, an integer or a bulk string; nothing for
    /// null.
    pub fn try_command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Vec<u8>, String> {
        try_command(&mut self.client, args)
    }
}

/// A connection to a peer.
pub struct PeerClient(BufReader<TcpStream>);

impl PeerClient {
    /// Runs a command, as [`Peer::try_command`]. Of a list only the length is read: no other
    /// command may follow.
    pub fn try_command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Vec<u8>, String> {
        try_command(&mut self.0, args)
    }
}

fn try_command<A: AsRef<[u8]>>(
    client: &mut BufReader<TcpStream>,
    args: &[A],
) -> Result<Vec<u8>, String> {
    let mut request = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        let arg = arg.as_ref();
        request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        request.extend_from_slice(arg);
        request.extend_from_slice(b"\r\n");
    }
    client.get_mut().write_all(&request).expect("the server takes a command");
    let mut line = String::new();
    client.read_line(&mut line).expect("the server answers");
    let line = line.trim_end();
    match line.split_at(1) {
        ("-", error) => Err(error.to_owned()),
        ("$", "-1") => Ok(Vec::new()),
        ("$", len) => {
            let mut text = vec![0; len.parse::<usize>().expect("a length") + 2];
            client.read_exact(&mut text).expect("a bulk string");
            text.truncate(text.len() - 2);
            Ok(text)
        }
        ("+" | ":" | "*", text) => Ok(text.as_bytes().to_vec()),
        _ => panic!("an answer of another kind: {line}"),
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // It may have stopped already; then there is nothing to do.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn connect(port: u16) -> TcpStream {
    let begun = Instant::now();
    loop {
        match TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
            Ok(stream) => {
                stream.set_read_timeout(Some(TIMEOUT)).expect("a socket option");
                return stream;
            }
            Err(error) => assert!(begun.elapsed() < TIMEOUT, "cannot reach the server: {error}"),
        }
        thread::sleep(Duration::from_millis(10));
    }
}
