//! The purpose of a request, which decides whether it may run beyond `maxclients`.

use super::execute::Prepared;
use crate::client::acl::access;
use crate::{Engine, Session};
use tessera_table::{Args, Flags, index};

/// The commands, beside those with the flag `admin`, with which nodes and tools begin.
const INSPECTION: &[&str] = &["info", "role", "cluster|info", "cluster|nodes", "cluster|myid"];

/// The purpose of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    /// It logs in, or selects a database.
    Login,
    /// PING, which applications and replicas send alike.
    Ping,
    /// It inspects or manages the node, and the client's user may do that.
    Administration,
    /// It uses keys or channels.
    Data,
    /// Anything else.
    Other,
}

impl Engine {
    /// The purpose of a client's request.
    pub fn purpose_of(&self, session: &Session, prepared: Prepared, args: Args<'_>) -> RequestKind {
        let Some(command) = prepared.command.filter(|command| command.takes(args.len())) else {
            return RequestKind::Other;
        };
        let name = index::full_name(command);
        let is_administration = command.flags.contains(Flags::ADMIN)
            || INSPECTION.contains(&&*name)
            || matches!(&*name, "migrate" | "restore-asking" | "memory|usage");
        let is_allowed = (session.authenticated || self.acl.admits_everybody())
            && access::check_access(self, session, (command, prepared.index), args).is_ok();
        match &*name {
            "auth" | "hello" | "select" => RequestKind::Login,
            "ping" => RequestKind::Ping,
            "exec" => RequestKind::Other,
            _ if is_administration && is_allowed => RequestKind::Administration,
            _ if command.has_keys() || command.flags.contains(Flags::PUBSUB) => RequestKind::Data,
            _ => RequestKind::Other,
        }
    }
}
