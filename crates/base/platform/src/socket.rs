//! Sockets.

use rustix::io::{Errno, Result};
use rustix::net::SendFlags;
use socket2::Socket;

/// The flags for a send that neither blocks nor raises SIGPIPE.
#[cfg(not(portable))]
pub const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
/// The flags for a send that does not block. Rust's runtime ignores SIGPIPE.
#[cfg(portable)]
pub const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT;

/// Accepts a connection. Its socket does not block, and is closed on exec.
pub fn accept(listener: &Socket) -> Result<Socket> {
    #[cfg(not(portable))]
    {
        use rustix::net::{SocketFlags, accept_with};
        match accept_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC) {
            Ok(fd) => Ok(fd.into()),
            // Only Linux has this error, and it concerns one connection.
            Err(Errno::NONET) => Err(Errno::NETUNREACH),
            Err(error) => Err(error),
        }
    }
    #[cfg(portable)]
    {
        // macOS refuses to set an option on a connection that was reset before it was accepted.
        let errno = |error| match Errno::from_io_error(&error) {
            Some(Errno::INVAL) | None => Errno::CONNABORTED,
            Some(errno) => errno,
        };
        let (socket, _) = listener.accept().map_err(errno)?;
        socket.set_nonblocking(true).map_err(errno)?;
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{OFlags, fcntl_getfl};
    use rustix::io::{FdFlags, fcntl_getfd};
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn an_accepted_socket_does_not_block_and_is_not_inherited() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let _peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let listener = Socket::from(listener);
        let socket = accept(&listener).unwrap();
        assert!(fcntl_getfl(&socket).unwrap().contains(OFlags::NONBLOCK));
        assert!(fcntl_getfd(&socket).unwrap().contains(FdFlags::CLOEXEC));
        listener.set_nonblocking(true).unwrap();
        assert_eq!(accept(&listener).unwrap_err(), Errno::AGAIN);
    }
}
