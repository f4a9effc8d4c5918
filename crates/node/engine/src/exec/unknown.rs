//! The errors for commands that are not in the table, and for clients that may run none.

use crate::client::acl::access;
use crate::{Engine, Mode, Session};
use tessera_acl::Denied;
use tessera_table::{Args, Command, Fail, index};

/// At most so many bytes of a client's text.
fn shown(bytes: &[u8], limit: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(limit)]).into_owned()
}

/// The error for a command that is not in the table.
#[cold]
pub(crate) fn missing_error(engine: &Engine, session: &Session, args: Args<'_>) -> Fail {
    if session.info.socket.admin
        && let Some(fail) = not_on_admin_port(engine, args)
    {
        return if session.authenticated { fail } else { not_authenticated() };
    }
    match engine.parent_of_missing(args) {
        None => unsupported_search(args).unwrap_or_else(|| unknown(args)),
        Some(parent) if is_denied(engine, session, parent, args) => {
            let user = &engine.acl.of(session).name;
            Fail::text(format!("NOPERM {}", Denied::Command.in_words(user, parent)))
        }
        Some(parent) => Fail::text(format!(
            "ERR unknown subcommand '{}'. Try {} HELP.",
            shown(args.get(1).unwrap_or_default(), 128),
            parent.name.to_ascii_uppercase()
        )),
    }
}

/// The error for a command that does not run on the admin port, but on others; `None`: it runs
/// nowhere.
fn not_on_admin_port(engine: &Engine, args: Args<'_>) -> Option<Fail> {
    let name = index::full_name(engine.find(args)?.0).to_ascii_uppercase().replace('|', " ");
    Some(Fail::text(format!(
        "ERR {name} does not run on the admin port, which takes commands of administration \
         only, such as INFO, CLIENT and CONFIG"
    )))
}

/// Whether the client may not run a command whatever its subcommand is.
fn is_denied(engine: &Engine, session: &Session, parent: &'static Command, args: Args<'_>) -> bool {
    let entry = index::entry_named(parent.name);
    engine.mode().intersects(Mode::RESTRICTED)
        && entry.is_some_and(|(index, parent)| {
            access::check_access(engine, session, (parent, index), args).is_err()
        })
}

pub(crate) fn not_authenticated() -> Fail {
    Fail::text("NOAUTH Authentication required.")
}

/// The error for a search command of Redis that is left out.
fn unsupported_search(args: Args<'_>) -> Option<Fail> {
    const LEFT_OUT: &str = "add del get mget";
    let name = shown(args.at(0), 128).to_ascii_lowercase();
    LEFT_OUT.split(' ').find(|it| name.strip_prefix("ft.") == Some(it))?;
    Some(Fail::text(format!("ERR unsupported command '{}'", name.to_ascii_uppercase())))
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
