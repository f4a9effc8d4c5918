//! Plans the steps that create, grow, shrink or rebalance a cluster. It does no I/O.

mod balance;
mod layout;
mod steps;

pub use balance::weigh;
pub use layout::{Layout, Overlap};
pub use steps::{Goal, Member, PlanError, Step, after, imbalance, plan, uncovered};
