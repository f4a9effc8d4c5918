//! Follows a cluster over time.
//!
//! A [`Poller`] asks all nodes at once. [`Past`] turns each [`Look`] into a [`Scene`], with the
//! [`Event`]s that a [`Watcher`] finds between two looks.

mod durable;
mod events;
mod poll;
mod scene;

pub use events::{Event, NodeState, Watcher};
pub use poll::{Look, Outcome, Poller, Report};
pub use scene::{Hot, Moving, Past, Scene};
