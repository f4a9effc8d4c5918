//! Conditions that choose clients, for CLIENT LIST and CLIENT KILL.

use super::{ClientInfo, ClientKind};
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::atomic::Ordering::Relaxed;

/// A statement about a client.
#[derive(Clone, Debug)]
pub enum Condition {
    /// It has one of these ids.
    Ids(BTreeSet<u64>),
    /// It is of this kind.
    Kind(ClientKind),
    /// The peer's address, with its port.
    Address(Vec<u8>),
    /// It has connected to this address.
    LocalAddress(Vec<u8>),
    /// The peer's address, without port and brackets.
    Ip(Vec<u8>),
    /// It acts for this user.
    User(Vec<u8>),
    /// It has this name.
    Name(Vec<u8>),
    /// It uses this library.
    Library(Vec<u8>),
    /// It uses this version of its library.
    LibraryVersion(Vec<u8>),
    /// It has selected this database.
    Database(usize),
    /// It has been connected for at least this many seconds.
    Age(u64),
    /// It has been silent for at least this many seconds.
    Idle(u64),
    /// CLIENT LIST shows all of these letters as its flags.
    Flags(Vec<u8>),
    /// It has all of these capabilities. The only one is `r`, for redirections.
    Capabilities(Vec<u8>),
}

impl Condition {
    fn holds(&self, client: &ClientInfo, now: u64) -> bool {
        let seconds_since = |time: u64| now.saturating_sub(time) / 1000;
        // A client without a name does not have the empty name.
        let is_named = |own: &[u8], name: &[u8]| !own.is_empty() && own == name;
        match self {
            Condition::Ids(ids) => ids.contains(&client.id),
            Condition::Kind(kind) => client.kind() == *kind,
            Condition::Address(address) => client.socket.addr.as_bytes() == address,
            Condition::LocalAddress(address) => client.socket.laddr.as_bytes() == address,
            Condition::Ip(ip) => {
                let own = client.socket.addr.rsplit_once(':');
                own.is_some_and(|(own, _)| own.trim_matches(['[', ']']).as_bytes() == ip)
            }
            Condition::User(user) => client.names.lock().user_name() == user,
            Condition::Name(name) => is_named(&client.names.lock().name, name),
            Condition::Library(name) => is_named(&client.names.lock().library, name),
            Condition::LibraryVersion(name) => is_named(&client.names.lock().library_version, name),
            Condition::Database(index) => client.options.db.load(Relaxed) == *index,
            Condition::Age(seconds) => seconds_since(client.activity.created) >= *seconds,
            Condition::Idle(seconds) => {
                seconds_since(client.activity.last_active.load(Relaxed)) >= *seconds
            }
            Condition::Flags(letters) => {
                let own = client.flags().into_bytes();
                letters.iter().all(|letter| own.contains(letter))
            }
            Condition::Capabilities(letters) => {
                letters.is_empty() || client.options.takes_redirects.load(Relaxed)
            }
        }
    }
}

/// A choice of clients. The default is all of them.
#[derive(Clone, Debug, Default)]
pub struct ClientFilter {
    /// Each condition, and whether it must hold or must not.
    conditions: Vec<(Condition, bool)>,
    /// The id of a client that is left out.
    pub except: Option<u64>,
}

impl ClientFilter {
    /// The clients of one kind.
    pub fn of_kind(kind: ClientKind) -> ClientFilter {
        ClientFilter::of(Condition::Kind(kind))
    }

    /// The clients that meet one condition.
    pub fn of(condition: Condition) -> ClientFilter {
        ClientFilter { conditions: vec![(condition, true)], except: None }
    }

    /// Adds a condition. It replaces an earlier one of its sort, but ids add up, as in Valkey.
    pub fn add(&mut self, condition: Condition, must_hold: bool) {
        let sort = (discriminant(&condition), must_hold);
        let earlier =
            self.conditions.iter_mut().find(|(one, must)| (discriminant(one), *must) == sort);
        match (earlier, condition) {
            (Some((Condition::Ids(ids), _)), Condition::Ids(more)) => ids.extend(more),
            (Some((earlier, _)), condition) => *earlier = condition,
            (None, condition) => self.conditions.push((condition, must_hold)),
        }
    }

    pub(super) fn matches(&self, client: &ClientInfo, now: u64) -> bool {
        self.except != Some(client.id)
            && self.conditions.iter().all(|(one, must_hold)| one.holds(client, now) == *must_hold)
    }
}
