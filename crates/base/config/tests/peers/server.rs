//! A real server for a test, and questions to it.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tessera_testkit::{free_ports, installed, redis8_server, valkey_server};

/// A running server; killed when dropped.
pub(crate) struct Server {
    process: Child,
    stream: BufReader<TcpStream>,
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may be gone already; there is nothing else to do about it here.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A simple reply, or the elements of an array of strings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Status(String),
    Error(String),
    Words(Vec<Vec<u8>>),
}

impl Server {
    /// Starts the program on a free port of the loopback.
    pub(crate) fn start(program: &Path, config_file: Option<&Path>) -> Server {
        let port = free_ports(1);
        let process = Command::new(program)
            .args(config_file)
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""])
            .current_dir(std::env::temp_dir())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("the program starts");
        Server { process, stream: BufReader::new(connect(port)) }
    }

    /// Sends a command and waits for its reply.
    pub(crate) fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Reply {
        let mut request = format!("*{}\r\n", args.len()).into_bytes();
        for arg in args {
            request.extend(format!("${}\r\n", arg.as_ref().len()).bytes());
            request.extend(arg.as_ref());
            request.extend(b"\r\n");
        }
        self.stream.get_mut().write_all(&request).expect("the request is sent");
        let (kind, rest) = self.line();
        match kind {
            '+' | ':' => Reply::Status(rest),
            '-' => Reply::Error(rest),
            '*' => {
                let count: usize = rest.parse().expect("a number of elements");
                Reply::Words((0..count).map(|_| self.word()).collect())
            }
            _ => panic!("unexpected reply {kind}{rest}"),
        }
    }

    /// The reply of CONFIG GET to a pattern.
    pub(crate) fn config_get(&mut self, pattern: &str) -> BTreeMap<String, String> {
        let Reply::Words(words) = self.ask(&["CONFIG", "GET", pattern]) else {
            panic!("CONFIG GET answers no list")
        };
        let text = |word: &Vec<u8>| String::from_utf8(word.clone()).expect("values are text");
        words.chunks(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect()
    }

    fn line(&mut self) -> (char, String) {
        let mut line = String::new();
        self.stream.read_line(&mut line).expect("a line of the reply");
        let kind = line.chars().next().expect("a reply is not empty");
        (kind, line[1..].trim_end().to_owned())
    }

    fn word(&mut self) -> Vec<u8> {
        let (kind, length) = self.line();
        assert_eq!(kind, '$');
        let length: usize = length.parse().expect("no nulls here");
        let mut word = vec![0; length + 2];
        self.stream.read_exact(&mut word).expect("the word is complete");
        word.truncate(length);
        word
    }
}

fn connect(port: u16) -> TcpStream {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        match TcpStream::connect(("127.0.0.1", port)) {
            Ok(stream) => return stream,
            Err(error) => assert!(Instant::now() < deadline, "no server on {port}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Redis 7.0.
pub(crate) fn redis() -> Server {
    Server::start(&redis_program(), None)
}

/// The program of [`redis`].
pub(crate) fn redis_program() -> PathBuf {
    installed("redis-server")
}

/// Valkey 9.1.
pub(crate) fn valkey() -> Server {
    Server::start(&valkey_server(), None)
}

/// Redis 8.8.
pub(crate) fn redis8() -> Server {
    Server::start(&redis8_server(), None)
}
