//! A descriptor through which one thread ends another thread's wait.

use super::Pollable;
use std::io;
use std::os::fd::OwnedFd;

/// An eventfd, or a pipe. It is readable from a call of [`Waker::wake`] until [`Waker::reset`].
#[derive(Debug)]
pub struct Waker {
    reader: Pollable<OwnedFd>,
    #[cfg(portable)]
    writer: OwnedFd,
}

impl Waker {
    /// A waker that is not readable yet.
    pub fn new() -> io::Result<Waker> {
        #[cfg(not(portable))]
        {
            use rustix::event::{EventfdFlags, eventfd};
            let event = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
            Ok(Waker { reader: Pollable::new(event) })
        }
        #[cfg(portable)]
        {
            let (reader, writer) = io::pipe()?;
            rustix::io::ioctl_fionbio(&reader, true)?;
            rustix::io::ioctl_fionbio(&writer, true)?;
            Ok(Waker { reader: Pollable::new(reader.into()), writer: writer.into() })
        }
    }

    /// Makes it readable. This never blocks.
    #[inline]
    pub fn wake(&self) {
        #[cfg(not(portable))]
        let writer = &self.reader;
        #[cfg(portable)]
        let writer = &self.writer;
        // The write fails only if the descriptor is full, and then it is readable.
        let _ = rustix::io::write(writer, &1u64.to_ne_bytes());
    }

    /// Forgets the wake-ups so far.
    #[inline]
    pub fn reset(&self) {
        #[cfg(not(portable))]
        let _ = rustix::io::read(&self.reader, &mut [0; 8]);
        #[cfg(portable)]
        while rustix::io::read(&self.reader, &mut [0; 512]) == Ok(512) {}
    }

    /// The descriptor to wait for.
    pub fn descriptor(&self) -> &Pollable<OwnedFd> {
        &self.reader
    }
}
