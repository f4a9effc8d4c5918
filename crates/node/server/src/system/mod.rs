//! The operating system as the other folders use it: clocks, the log, text files and limits.
//!
//! Nothing here knows the server.

pub(crate) mod cgroup;
pub(crate) mod crash;
pub(crate) mod descriptors;
pub(crate) mod in_place;
pub(crate) mod logging;
pub(crate) mod machine;
pub(crate) mod oom_score;
pub(crate) mod sleep;
pub(crate) mod sources;
pub(crate) mod supervisor;
pub(crate) mod syslog;
pub(crate) mod ticks;
pub(crate) mod time;
pub(crate) mod title;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
