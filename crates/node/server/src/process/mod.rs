//! The life of the process: its start, changes of its configuration, and its end.

pub(crate) mod check;
pub(crate) mod settings;
pub(crate) mod shutdown;
pub(crate) mod start;
pub(crate) mod usage;
pub(crate) mod users;
