//! Files and directories.

use nix::libc::{self, c_int};
use rustix::fs::OFlags;
use std::fs::File;
use std::io;
use std::num::NonZero;
use std::os::fd::AsRawFd;
use std::path::Path;

/// The flag for opening a directory only to change into it, which needs no permission to read it.
#[cfg(not(portable))]
pub const OPEN_TO_ENTER: OFlags = OFlags::PATH;
/// The flag for opening a directory to change into it.
#[cfg(portable)]
pub const OPEN_TO_ENTER: OFlags = OFlags::RDONLY;

/// Advises the system to drop the first bytes of a file from the page cache, where it can.
pub fn evict_from_cache(file: &File, bytes: NonZero<u64>) {
    #[cfg(not(portable))]
    let _ = rustix::fs::fadvise(file, 0, Some(bytes), rustix::fs::Advice::DontNeed);
    #[cfg(portable)]
    let _ = (file, bytes);
}

/// Makes the names in a directory durable, as far as its file system can. Some network and FUSE
/// file systems cannot sync a directory. Linux then reports EINVAL or EBADF, and macOS ENOTSUP.
///
/// # Errors
/// If the directory cannot be opened, or the sync fails for another reason.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    let is_unsupported = |error: &io::Error| {
        matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EBADF | libc::ENOTSUP))
    };
    File::open(path)?
        .sync_all()
        .or_else(|error| if is_unsupported(&error) { Ok(()) } else { Err(error) })
}

/// Takes a shared lock on one byte, which lasts until `file` is closed. On a file system without
/// such locks it does nothing.
pub fn share_byte(file: &File, offset: u32) {
    lock_byte(file, libc::F_OFD_SETLK, libc::F_RDLCK as _, offset);
}

/// Whether a lock on this byte is held through another open file, in any process.
pub fn is_byte_locked(file: &File, offset: u32) -> bool {
    let found = lock_byte(file, libc::F_OFD_GETLK, libc::F_WRLCK as _, offset);
    found.is_some_and(|lock| lock.l_type != libc::F_UNLCK as libc::c_short)
}

/// nix offers these commands on Linux only, although macOS has them too.
fn lock_byte(file: &File, command: c_int, kind: libc::c_short, offset: u32) -> Option<libc::flock> {
    let mut lock = libc::flock {
        l_type: kind,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: offset.into(),
        l_len: 1,
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and both commands take a pointer to one `flock`.
    let status = unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) };
    (status != -1).then_some(lock)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_seen_through_other_open_files_until_its_own_is_closed() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let [holder, other] = [(); 2].map(|()| File::open(&path).unwrap());
        share_byte(&holder, 7);
        assert!(is_byte_locked(&other, 7));
        assert!(!is_byte_locked(&other, 8));
        assert!(!is_byte_locked(&holder, 7));
        drop(holder);
        assert!(!is_byte_locked(&other, 7));
    }
}
