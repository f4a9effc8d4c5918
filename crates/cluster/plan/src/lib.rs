//! Plans changes of a cluster, as pure functions of its current state.
//!
//! [`plan`] gives all steps toward a goal that names nodes, for the tools and the dashboard.
//! [`shape::next_steps`] chooses the nodes itself, for autopilot. Both place copies by `layout.rs`
//! and slots by `balance.rs`. `shares.rs` weighs the slots' bytes and load for that, and
//! `division/` divides them in a resize. [`survival`] tells which shards a lost host would stop.
//!
//! Deliberately not here: observing a cluster, and carrying steps out.

mod balance;
mod division;
mod heavy;
mod layout;
mod memory;
pub mod shape;
mod shares;
mod steps;
pub mod survival;

pub use balance::weigh;
pub use layout::{Layout, Overlap, even_share};
pub use memory::Memory;
pub use shares::SlotUsage;
pub use steps::{
    Goal, Member, PlanError, Step, after, imbalance, parts_by_memory, plan, uncovered,
};
