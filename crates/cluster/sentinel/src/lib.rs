//! The Sentinel role: it watches primaries, and replaces one that has failed by a replica.
//!
//! [`Sentinel`] is a state machine. Its driver repeats these steps:
//!
//! 1. It passes an [`Event`] to [`Sentinel::handle`], or a command to [`Sentinel::command`].
//!    [`Event::Tick`] is due every [`TICK`] milliseconds.
//! 2. If [`Sentinel::is_unsaved`], it writes [`Sentinel::lines`] to disk, and passes
//!    [`Event::Saved`]. An [`Answer`] that needs the disk is sent only after that.
//! 3. It carries out [`Sentinel::take_effects`], in order.
//!
//! Each primary has a `Watch`, with its replicas and the other Sentinels. What goes over the wire
//! is what Redis' and Valkey's Sentinels send, so all form one quorum.
//!
//! Deliberately not here: sockets, files, processes, the clock, and the commands that a Sentinel
//! shares with a server.

mod address;
mod command;
mod context;
mod effect;
mod file;
mod hello;
mod info;
mod instance;
mod link;
mod scripts;
mod sentinel;
mod settings;
mod status;
mod voucher;
mod watch;

pub use command::{Answer, host_to_resolve};
pub use effect::{Effect, Event, JobId, Level, LinkEnd, LinkId};
pub use file::BadLine;
pub use hello::{HELLO_CHANNEL, Hello};
pub use info::Info;
pub use sentinel::{Sentinel, TICK};
pub use settings::Options;
pub use status::{PrimaryStatus, Status};
pub use voucher::Voucher;
