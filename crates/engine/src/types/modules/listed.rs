//! The places in the command table of the types that bring their own commands.

use super::registered::{Listed, Peer};
use crate::EventClass;
use crate::table::command::Group;
use tessera_array::Array;

impl Listed for Array {
    const GROUP: Group = Group::Array;
    const SINCE: &'static str = "8.8.0";
    const EVENTS: EventClass = EventClass::Array;
    const OLDEST_PEER: Peer = Peer::Redis8;
}
