//! The model of a cluster as its operator sees it from outside, and the operations on it ([`ops`]).
//!
//! A [`survey::Survey`] is the description of a cluster: what each node reports about itself. The
//! connections, and the parsers of one node's view, are those of [`tessera_client::cluster`].
//!
//! [`view`], [`survey`], [`migration`] and [`size`] read what nodes report. [`doctor`] finds the
//! problems in a survey, [`watch`] follows a cluster over time, [`plan`] computes the steps of a
//! change, and [`create`] forms a new cluster. All use commands that Redis and Valkey know too.
//! [`verify`] checks the history of a cluster's clients. [`voting`] knows whose majority counts,
//! [`survival`] which losses it outlives, and [`recovery`] what is left without it.
//!
//! An operation reports `Event`s to an `Operator`, which the console and the dashboard implement,
//! and never prints.
//!
//! Deliberately not here: terminals, colors, argument parsing and printing.

pub mod accounts;
pub mod autopilot;
pub mod checkup;
mod concurrent;
pub mod create;
mod directives;
pub mod doctor;
pub mod durability;
pub mod handover;
pub mod migration;
mod names;
pub mod ops;
pub mod protection;
pub mod random;
pub mod recovery;
pub mod settings;
pub mod size;
pub mod storage;
pub mod survey;
pub mod survival;
pub mod transfer;
pub mod usage;
pub mod verify;
pub mod view;
pub mod voting;
pub mod watch;

pub use concurrent::raise_descriptor_limit;
use tessera_client::Reply;
pub use tessera_client::cluster::Refusal;
use tessera_client::cluster::{Link, LinkError};
pub use tessera_plan as plan;
pub use tessera_search as search;

/// A connection to one node, in RESP2.
pub trait Query {
    /// Why there is no usable reply.
    type Error: From<Refusal>;

    /// Sends a command and waits for its reply. An error reply is `Ok`.
    fn ask(&mut self, words: &[&str]) -> Result<Reply, Self::Error>;
}

impl Query for Link {
    type Error = LinkError;

    fn ask(&mut self, words: &[&str]) -> Result<Reply, LinkError> {
        Link::ask(self, words)
    }
}
