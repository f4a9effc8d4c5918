//! Writes a file that cannot be replaced by a rename: its directory is not writable, or it is
//! mounted singly, as into a container.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Whether the replacement of a file has failed for one of these reasons.
pub(crate) fn is_needed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ResourceBusy | ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    )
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
