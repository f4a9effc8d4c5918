//! Files that are mounted singly, as into a container. Nothing can be renamed over such a file.

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Whether the kernel says that a file is a mount point. Linux does since 5.8.
pub(crate) fn is_mounted(path: &Path) -> bool {
    let status = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Whether a file could not be replaced because it is mounted, perhaps in a read-only directory.
pub(crate) fn explains(path: &Path, error: &io::Error) -> bool {
    match error.kind() {
        ErrorKind::ResourceBusy => true,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => is_mounted(path),
        _ => false,
    }
}

/// Writes lines of text in place, and returns when they are on disk.
///
/// The shorter of the two texts is padded with empty lines. So the file is valid between the steps,
/// and a full disk shows before the old text is touched.
pub(crate) fn overwrite(path: &Path, text: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let old_len = file.metadata()?.len() as usize;
    let mut padded = vec![b'\n'; old_len.max(text.len())];
    file.write_all_at(&padded[old_len..], old_len as u64)?;
    padded[..text.len()].copy_from_slice(text);
    file.write_all_at(&padded, 0)?;
    file.sync_all()?;
    file.set_len(text.len() as u64)
}
