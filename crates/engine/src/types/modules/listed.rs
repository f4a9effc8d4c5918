//! The places in the command table of the types that bring their own commands.

use super::registered::{Listed, Peer};
use crate::EventClass;
use crate::table::command::{Family, Group};
use tessera_array::Array;
use tessera_vectorset::VectorSet;

impl Listed for Array {
    const GROUP: Group = Group::Array;
    const SINCE: &'static str = "8.8.0";
    const EVENTS: EventClass = EventClass::Array;
    const OLDEST_PEER: Peer = Peer::Redis8;
}

impl Listed for VectorSet {
    const GROUP: Group = Group::Module(&Family {
        name: "vectorset",
        version: 1,
        category: "@vectorset",
        files: &["vset", "vectorset"],
    });
    const OLDEST_PEER: Peer = Peer::Redis8;
}
