//! Only `platform` uses what differs between Linux and macOS.
//!
//! Tests and benchmarks may observe a process through `/proc`. That they still compile for macOS is
//! checked by `scripts/check-targets`.

use tessera_tidy::Source;

use crate::{crate_of, none, sources};

/// Names of calls and flags that only one of the systems has, or that mean something else there.
const NAMES: &[&str] = &[
    "target_os",
    "target_vendor",
    "os::linux",
    "os::macos",
    "libc",
    "mio",
    "epoll",
    "kqueue",
    "eventfd",
    "timerfd_create",
    "inotify",
    "pidfd_open",
    "prctl",
    "daemon",
    "sysinfo",
    "mremap",
    "madvise",
    "fadvise",
    "fallocate",
    "statx",
    "setrlimit",
    "sched_setaffinity",
    "gettid",
    "rustix::rand",
    "Boottime",
    "RUSAGE_THREAD",
    "SocketFlags",
    "NOSIGNAL",
    "OFlags::PATH",
];

/// The beginnings of paths that only Linux has, as they stand in a string.
const PATHS: &[&str] = &["\"/proc", "\"/sys/", "\"/dev/log", "\"/dev/shm"];

/// The exceptions: path, name or path, and the reason.
const ALLOWED: &[(&str, &str, &str)] = &[
    ("crates/node/server/src/system/crash.rs", "libc", "a signal handler makes bare POSIX calls"),
    (
        "crates/base/config/src/cgroup.rs",
        "\"/proc",
        "its caller reads, and a missing file is no limit",
    ),
];

/// The lines and words of a file that belong in `platform`.
fn findings(source: &Source) -> Vec<(usize, &'static str)> {
    let code = source.code_without_tests();
    let mut found = Vec::new();
    for &name in NAMES {
        found.extend(source.lines_with(&code, name).into_iter().map(|line| (line, name)));
    }
    for (at, (text, code)) in source.text.lines().zip(code.lines()).enumerate() {
        if !code.trim().is_empty() {
            let paths = PATHS.iter().filter(|path| text.contains(**path));
            found.extend(paths.map(|&path| (at + 1, path)));
        }
    }
    found
}

#[test]
fn system_calls_that_differ_are_in_one_crate() {
    let mut complaints = Vec::new();
    let mut unused = ALLOWED.to_vec();
    for source in sources() {
        if ["platform", "bench"].contains(&crate_of(&source.path)) {
            continue;
        }
        for (line, word) in findings(source) {
            let allows = |entry: &(&str, &str, &str)| entry.0 == source.path && entry.1 == word;
            unused.retain(|entry| !allows(entry));
            if !ALLOWED.iter().any(allows) {
                complaints.push(format!("{}:{line}: {word} belongs in platform", source.path));
            }
        }
    }
    for (path, word, _) in unused {
        complaints.push(format!("{path} has no {word}; take it off the list"));
    }
    none(complaints);
}

#[test]
fn code_is_found_but_comments_and_tests_are_not() {
    let text = r#"
use rustix::event::epoll;
// epoll and "/proc/self" in a comment
fn read() { open("/proc/self/stat"); }
#[cfg(target_os = "linux")]
fn other() {}
#[cfg(test)]
mod tests { fn read() { eventfd("/proc/self"); } }
"#;
    let found = findings(&Source::new("crates/node/server/src/a.rs", text));
    assert_eq!(found, [(5, "target_os"), (2, "epoll"), (4, "\"/proc")]);
}
