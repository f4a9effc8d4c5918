//! Moves by Redis' rule: the target claims the slots, and the higher config epoch wins.
//!
//! Redis, Valkey and Tessera nodes without slot versions know no other way. These modules make such
//! moves as safe as the rule allows. A long partition can still undo one.

mod defence;
pub(crate) mod grants;
pub(crate) mod provisional;
pub(crate) mod stale_claimants;
