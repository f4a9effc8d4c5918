//! Durable writes. `verify/` tests them under random faults.

mod automatic;
mod busy;
mod rules;
