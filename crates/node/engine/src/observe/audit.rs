//! Logs the clients that run FLUSHALL and FLUSHDB.

use crate::{Engine, Mode, Session};
use tessera_table::Command;

/// The level of [`crate::Host::log`] that every `loglevel` but `nothing` shows.
const WARNING: u8 = 3;

impl Engine {
    /// Logs that a client has emptied one database, or all. Replayed commands have no such client.
    pub fn log_flush(&self, session: &Session, index: Option<usize>, keys: usize) {
        if session.is_primary || self.mode().intersects(Mode::LOADING) {
            return;
        }
        let command = describe_flush(index);
        let client = describe_client(session);
        self.host().log(WARNING, &format!("{command} has removed {keys} key(s), run by {client}"));
    }

    /// Logs a flush on the proxy port, since the shards see only a link from this node.
    #[inline]
    pub(super) fn log_forwarded_flush(&self, session: &Session, command: &Command) {
        let command = match command.name {
            "flushall" => describe_flush(None),
            "flushdb" => describe_flush(Some(session.db)),
            _ => return,
        };
        let client = describe_client(session);
        self.host().log(WARNING, &format!("{command} on all shards was requested by {client}"));
    }
}

fn describe_flush(index: Option<usize>) -> String {
    index.map_or("FLUSHALL".to_owned(), |index| format!("FLUSHDB of database {index}"))
}

/// The client in the fields of CLIENT LIST. Its name comes last, since a long line is cut off.
fn describe_client(session: &Session) -> String {
    let info = &session.info;
    let user = session.account.as_ref().map_or(tessera_acl::DEFAULT, |it| &it.name[..]);
    let user = user.escape_ascii();
    let addr = &info.socket.addr;
    match info.via {
        Some(_) if addr.ends_with(":0") => format!("user={user} on this node's proxy port"),
        Some(_) => format!("user={user} on the proxy port of the node that connects from {addr}"),
        None => {
            let name = &info.names.lock().name;
            format!("id={} addr={addr} user={user} name={}", info.id, name.escape_ascii())
        }
    }
}
