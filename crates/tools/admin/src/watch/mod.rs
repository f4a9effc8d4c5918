//! Follows a cluster over time.
//!
//! A [`Poller`] asks all nodes at once. [`Past`] turns each [`Look`] into a [`WatchView`], with the
//! [`Event`]s that a [`Watcher`] finds between two looks.

mod durable;
mod events;
mod poll;
mod view;

pub use events::{Event, NodeState, Watcher};
pub use poll::{Look, Outcome, Poller, Report};
pub use view::{Hot, Moving, Past, WatchView};
