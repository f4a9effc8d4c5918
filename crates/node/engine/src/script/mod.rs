//! Scripts: what all threads know of them, and how one runs.
//!
//! A script runs like a transaction whose commands are found out one by one. Its command, EVAL or
//! the like, locks the slots of the keys that it declares, for the whole run. What the script
//! writes is one atomic batch in the log. Each thread has interpreters of its own ([`worker`]); the
//! text of scripts is shared ([`cache`]). [`run`] carries out what a script calls; [`declared`]
//! knows before what it will do.
//!
//! **Keys that were not declared** are a matter of this server outside of a cluster: a script that
//! reaches for one must be correct all the same, at its own cost ([`reach`], [`undo`]).
//!
//! Deliberately not here: Lua (`tessera-script`), and the commands (`tessera-commands`).

mod cache;
mod declared;
pub mod functions;
mod memory;
pub(crate) mod reach;
mod run;
pub mod slow;
pub(crate) mod undo;
pub(crate) mod worker;

pub use cache::Scripts;
pub use cache::digest_of;
use cache::{Digest, Script};
pub use functions::RestorePolicy;
pub use functions::{Functions, StagedLibraries};
pub(crate) use reach::{Reach, ReachingGuard};
pub use run::suspended::{ScriptStep, SuspendedScript};
pub use run::{EvalOptions, call, declared_keys, eval, load};

/// The scripts and the function libraries.
#[derive(Default)]
pub struct Scripting {
    /// The scripts of EVAL, and those that run slowly.
    pub scripts: Scripts,
    /// The libraries of FUNCTION.
    pub functions: Functions,
}
