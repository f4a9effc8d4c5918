//! Connections that this server opens to others. They start from `bind-source-addr`.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use tessera_config::Config;

/// How often a connection attempt looks whether it is still wanted.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// The two ends of a connection that is to be opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    /// `None`: the system chooses.
    source: Option<IpAddr>,
    pub(crate) peer: SocketAddr,
}

impl Route {
    /// The route to a peer. A source address of the other family does not apply to it.
    pub(crate) fn to(peer: SocketAddr, config: &Config) -> Route {
        let source = config.network.bind_source_addr.parse::<IpAddr>().ok();
        Route { source: source.filter(|source| source.is_ipv4() == peer.is_ipv4()), peer }
    }

    fn socket(self) -> io::Result<Socket> {
        let socket = Socket::new(Domain::for_address(self.peer), Type::STREAM, None)?;
        if let Some(source) = self.source {
            socket.bind(&SocketAddr::new(source, 0).into())?;
        }
        Ok(socket)
    }

    /// Connects, and blocks for `timeout` at most.
    pub(crate) fn connect_within(self, timeout: Duration) -> io::Result<TcpStream> {
        let socket = self.socket()?;
        socket.connect_timeout(&self.peer.into(), timeout)?;
        Ok(socket.into())
    }

    /// As [`Route::connect_within`], but gives up as soon as the connection is no longer wanted.
    pub(crate) fn connect_while(
        self,
        timeout: Duration,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<TcpStream> {
        let (socket, begun) = (self.begin()?, Instant::now());
        loop {
            match poll(&mut [PollFd::new(&socket, PollFlags::OUT)], Some(&LOOK_EVERY)) {
                Ok(1..) => break,
                Ok(0) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            if !is_wanted() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            if begun.elapsed() >= timeout {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        if let Some(error) = socket.take_error()? {
            return Err(error);
        }
        socket.set_nonblocking(false)?;
        Ok(socket.into())
    }

    /// Begins to connect. The socket does not block, and takes bytes once it is connected.
    pub(crate) fn begin(self) -> io::Result<Socket> {
        let socket = self.socket()?;
        socket.set_nonblocking(true)?;
        match socket.connect(&self.peer.into()) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
            _ => Ok(socket),
        }
    }

    /// Connects without blocking the thread.
    pub(crate) async fn connect(self) -> io::Result<tokio::net::TcpStream> {
        let socket = self.socket()?;
        socket.set_nonblocking(true)?;
        tokio::net::TcpSocket::from_std_stream(socket.into()).connect(self.peer).await
    }
}
