//! The listening sockets of other processes.

use crate::os::Listener;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The listening sockets of the processes that run this executable in this container. Each comes
/// with the working directory of its process.
pub fn listeners_of_this_program() -> io::Result<Vec<(Listener, PathBuf)>> {
    let identity = |process: &Path| ["exe", "ns/mnt"].map(|it| process.join(it).read_link().ok());
    let own = identity(Path::new("/proc/self"));
    let mut found = Vec::new();
    for process in entries(Path::new("/proc")).filter(|process| identity(process) == own) {
        found.extend(listeners(&process).into_iter().map(|it| (it, process.join("cwd"))));
    }
    Ok(found)
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn listeners(process: &Path) -> Vec<Listener> {
    let open: Vec<_> = entries(&process.join("fd")).filter_map(|it| it.read_link().ok()).collect();
    let mut listeners = Vec::new();
    for table in ["net/tcp", "net/tcp6", "net/unix"] {
        let table = fs::read(process.join(table)).unwrap_or_default();
        let table = String::from_utf8_lossy(&table);
        for (inode, listener) in table.lines().filter_map(Listener::parse) {
            if open.contains(&format!("socket:[{inode}]").into()) {
                listeners.push(listener);
            }
        }
    }
    listeners
}
