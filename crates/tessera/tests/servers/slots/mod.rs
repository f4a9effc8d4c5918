//! Slots that move, as a whole or key by key, and their statistics.

mod clients;
mod faults;
mod imports;
pub(crate) mod migrations;
mod open;
pub(crate) mod pieces;
mod stats;
mod values;
