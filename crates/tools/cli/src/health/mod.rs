//! `tessera health`: asks a server's port for monitoring how it is, for containers without a shell.
//!
//! The exit code is the result, as HEALTHCHECK of a Dockerfile wants it; the server's words are
//! printed.

mod local;

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::process::ExitCode;
use std::time::Duration;

/// How long the server may take for each step.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most bytes of a reply that are read.
const REPLY_MAX: u64 = 64 << 10;

/// The command's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct HealthArgs {
    /// The server's metrics-port
    #[arg(long, default_value_t = 9121)]
    pub port: u16,
    /// Its address
    #[arg(long, default_value = "127.0.0.1")]
    pub host: String,
    /// Ask whether it serves clients, not only whether it runs
    #[arg(long)]
    pub ready: bool,
    /// Check every socket on which this executable listens here; needs no metrics-port
    #[arg(long, conflicts_with_all = ["port", "host", "ready"])]
    pub local: bool,
}

/// Runs the command: success if all is well.
pub fn main(args: &HealthArgs) -> ExitCode {
    let outcome = if args.local { local::check().map(|()| "ok".to_owned()) } else { check(args) };
    match outcome {
        Ok(words) => {
            println!("{words}");
            ExitCode::SUCCESS
        }
        Err(words) => {
            eprintln!("{words}");
            ExitCode::FAILURE
        }
    }
}

fn check(args: &HealthArgs) -> Result<String, String> {
    let path = if args.ready { "/readyz" } else { "/healthz" };
    match ask(&args.host, args.port, path) {
        Ok((true, words)) => Ok(words),
        Ok((false, words)) => Err(words),
        Err(error) => Err(format!("no answer from {}:{}: {error}", args.host, args.port)),
    }
}

/// Whether the reply is that all is well, and its words.
fn ask(host: &str, port: u16, path: &str) -> io::Result<(bool, String)> {
    let address = (host, port).to_socket_addrs()?.next().ok_or(ErrorKind::NotFound)?;
    let mut socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    write!(socket, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")?;
    let mut reply = String::new();
    socket.take(REPLY_MAX).read_to_string(&mut reply)?;
    let (head, body) = reply.split_once("\r\n\r\n").ok_or(ErrorKind::InvalidData)?;
    let is_good = head.split(' ').nth(1) == Some("200");
    Ok((is_good, body.trim_end().to_owned()))
}
