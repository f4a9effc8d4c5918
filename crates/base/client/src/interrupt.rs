//! Ctrl-C, for work that it ends without ending the program.

use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use signal_hook::consts::SIGINT;

/// Notices Ctrl-C. As long as the program runs, that does not end it any more.
#[derive(Debug)]
pub struct Interrupts(UnixStream);

impl Interrupts {
    /// Begins to notice it.
    pub fn listen() -> io::Result<Interrupts> {
        let (seen, noted) = UnixStream::pair()?;
        seen.set_nonblocking(true)?;
        signal_hook::low_level::pipe::register(SIGINT, noted)?;
        Ok(Interrupts(seen))
    }

    /// Whether Ctrl-C was pressed since this was asked last.
    pub fn take(&self) -> bool {
        let mut noted = [0; 64];
        matches!((&self.0).read(&mut noted), Ok(1..))
    }
}

impl AsFd for Interrupts {
    /// It can be read from once Ctrl-C was pressed.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
