//! The errors for commands that are not in the table, and for clients that may run none.

use crate::client::acl::Denied;
use crate::commands::index;
use crate::table::command::Command;
use crate::{Args, Engine, Fail, Mode, Session};

/// At most so many bytes of a client's text.
fn shown(bytes: &[u8], limit: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(limit)]).into_owned()
}

impl Engine {
    /// The error for a command that is not in the table.
    #[cold]
    pub(crate) fn missing_error(&self, session: &Session, args: Args<'_>) -> Fail {
        if session.info.socket.admin
            && let Some(fail) = self.not_on_admin_port(args)
        {
            return if session.authenticated { fail } else { not_authenticated() };
        }
        match self.parent_of_missing(args) {
            None => unknown(args),
            Some(parent) if self.is_denied(session, parent, args) => {
                let user = &self.acl.of(session).name;
                Fail::text(format!("NOPERM {}", Denied::Command.in_words(user, parent)))
            }
            Some(parent) => Fail::text(format!(
                "ERR unknown subcommand '{}'. Try {} HELP.",
                shown(args.get(1).unwrap_or_default(), 128),
                parent.name.to_ascii_uppercase()
            )),
        }
    }

    /// Whether the client may not run a command whatever its subcommand is.
    fn is_denied(&self, session: &Session, parent: &'static Command, args: Args<'_>) -> bool {
        let entry = index::entry_named(parent.name);
        self.mode().intersects(Mode::RESTRICTED)
            && entry.is_some_and(|(index, parent)| {
                self.check_access(session, (parent, index), args).is_err()
            })
    }
}

pub(crate) fn not_authenticated() -> Fail {
    Fail::text("NOAUTH Authentication required.")
}

/// The error for a command that nobody knows.
fn unknown(args: Args<'_>) -> Fail {
    let mut rest = String::new();
    for arg in args.from(1) {
        if rest.len() >= 128 {
            break;
        }
        rest.push_str(&format!("'{}' ", shown(arg, 128 - rest.len())));
    }
    Fail::text(format!(
        "ERR unknown command '{}', with args beginning with: {rest}",
        shown(args.at(0), 128)
    ))
}
