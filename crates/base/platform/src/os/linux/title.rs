//! The title of the process, as `ps` shows it.
//!
//! `ps` shows the memory in which the kernel has put the arguments. The title is written there
//! through `/proc/self/mem`, and the rest is filled with zeros. A title that is longer than the
//! command line continues into the environment behind it, which is copied first.

use super::stat::{ARG_END, ARG_START, ENV_END, ENV_START, Stat, THREADS};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

/// Whether the environment was copied, so that its first place is free.
static HAS_COPIED_ENVIRONMENT: OnceLock<bool> = OnceLock::new();

/// Replaces the arguments of the process with a title. They cannot be read afterward.
pub fn set_title(title: &str) -> io::Result<()> {
    let stat = Stat::read("self")?;
    let (start, end) = arguments(&stat).ok_or(io::ErrorKind::InvalidData)?;
    let is_free = *HAS_COPIED_ENVIRONMENT.get_or_init(|| copy_environment(&stat));
    let is_next = stat.number(ENV_START) == Some(end);
    let last = if is_free && is_next { stat.number(ENV_END).unwrap_or(end) } else { end };
    let end = (start + title.len() as u64 + 1).min(last).max(end);
    let room = usize::try_from(end - start).map_err(io::Error::other)?;
    // The last byte stays zero, or the title would continue with whatever follows it.
    let mut bytes = vec![0; room];
    let length = title.len().min(room.saturating_sub(1));
    bytes[..length].copy_from_slice(&title.as_bytes()[..length]);
    File::options().write(true).open("/proc/self/mem")?.write_all_at(&bytes, start)
}

/// Sets each variable again, which makes the C library keep a copy. False: other threads run, so
/// nothing is done.
fn copy_environment(stat: &Stat) -> bool {
    if stat.number(THREADS) != Some(1) {
        return false;
    }
    let is_name = |name: &OsStr| !name.is_empty() && !name.as_encoded_bytes().contains(&b'=');
    for (name, value) in std::env::vars_os().filter(|(name, _)| is_name(name)) {
        // SAFETY: this is the only thread of the process, so none reads the environment meanwhile.
        unsafe { std::env::set_var(name, value) };
    }
    true
}

/// Where the arguments begin and end.
fn arguments(stat: &Stat) -> Option<(u64, u64)> {
    let start = stat.number(ARG_START)?;
    let end = stat.number(ARG_END)?;
    (0 < start && start < end).then_some((start, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_of_this_process_are_found() {
        let (start, end) = arguments(&Stat::read("self").unwrap()).unwrap();
        let len: usize = std::env::args_os().map(|word| word.len() + 1).sum();
        assert_eq!(end - start, len as u64);
    }
}
