//! Lua 5.1 behind a safe interface: the only place of this crate that calls into C.
//!
//! A [`State`] is one interpreter. Functions in Rust that scripts can call are [`Native`]s: they
//! get a [`Frame`], which shows their arguments and takes their results, and fail with a [`Raise`].
//!
//! Lua raises errors by `longjmp`, which passes over destructors. So no function of Lua's that may
//! raise is called while Rust values are alive:
//! - Memory is never refused to Rust code, only to Lua's own ([`memory`]), so that pushing a value
//!   cannot raise. The limit is checked when a native returns. A native whose output can be much
//!   larger than its input also checks on the way ([`limits`]).
//! - Only raw accesses are used, which call no metamethods, on values whose type was looked at.
//! - Lua functions are called protected.
//! - An error leaves a native function as a value. `native.rs` raises it when nothing else is left.
//!
//! Why not the safe interface of `mlua`: a script's way to a command and back took 2.5 times as
//! long with it (docs/internals/decisions.md).
//!
//! Not here: what scripts may do, and what their errors say.

mod frame;
mod limits;
mod memory;
mod native;
mod state;

pub(crate) use frame::{Frame, Kind};
pub(crate) use native::{Native, Outcome, Raise};
pub(crate) use state::{Failed, Function, Library, State};
