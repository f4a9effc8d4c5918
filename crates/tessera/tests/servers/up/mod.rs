//! `tessera up`, which runs a cluster on one machine.

mod listen;
mod machine;
pub(crate) mod running;
mod taken;
