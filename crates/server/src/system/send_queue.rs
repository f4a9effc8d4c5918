//! The bytes that the kernel still has to deliver for a socket.

use nix::libc::{self, c_int};
use rustix::fd::{AsRawFd, BorrowedFd};
use rustix::net::AddressFamily;

/// The bytes that a TCP peer has not acknowledged. The end of the stream counts as one (tcp(7),
/// `SIOCOUTQ`). A unix socket has none, since it writes into its peer's queue.
pub(crate) fn unacknowledged(socket: BorrowedFd<'_>) -> usize {
    if rustix::net::sockopt::socket_domain(socket) == Ok(AddressFamily::UNIX) {
        return 0;
    }
    let mut bytes: c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one `int` through the pointer. After
    // a failure `bytes` is still 0.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).unwrap_or(0)
}
