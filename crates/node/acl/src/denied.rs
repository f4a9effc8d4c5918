//! Why a call is not allowed, and how its client is told.

use tessera_table::index::full_name;
use tessera_table::{Args, Command, Fail};

/// Why a call is not allowed. The later ones came closer to being allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Denied {
    /// The database that the argument at this place names; 0: the call names none.
    Database(usize),
    /// The command itself.
    Command,
    /// The key at this place.
    Key(usize),
    /// The channel at this place.
    Channel(usize),
}

impl Denied {
    /// The name of the object to which access was denied.
    pub fn object(self, command: &'static Command, args: Args<'_>) -> Vec<u8> {
        match self {
            Denied::Command | Denied::Database(0) => full_name(command).into_bytes(),
            Denied::Database(at) | Denied::Key(at) | Denied::Channel(at) => args.at(at).to_vec(),
        }
    }

    /// For the client. It learns nothing about keys that it may not use.
    pub fn in_words(self, user: &[u8], command: &'static Command) -> String {
        match self {
            Denied::Command => format!(
                "User {} has no permissions to run the '{}' command",
                String::from_utf8_lossy(user),
                full_name(command)
            ),
            Denied::Database(_) => "No permissions to access database".to_owned(),
            Denied::Key(_) => "No permissions to access a key".to_owned(),
            Denied::Channel(_) => "No permissions to access a channel".to_owned(),
        }
    }

    /// For ACL DRYRUN, which names the key or channel.
    pub fn in_full(self, user: &[u8], command: &'static Command, args: Args<'_>) -> Vec<u8> {
        let kind: &[u8] = match self {
            Denied::Command => return self.in_words(user, command).into_bytes(),
            Denied::Database(at) => {
                let words = b" has no permissions to access database ";
                return [b"User ", user, words, args.at(at)].concat();
            }
            Denied::Key(_) => b"key",
            Denied::Channel(_) => b"channel",
        };
        let object = self.object(command, args);
        [b"User ", user, b" has no permissions to access the '", &object, b"' ", kind].concat()
    }

    /// For a command of a transaction that was allowed when it was queued.
    pub fn since_queued(self) -> Fail {
        let reason = match self {
            Denied::Database(_) => "no permission",
            Denied::Command => "no permission to execute the command or subcommand",
            Denied::Key(_) => "no permission to touch the specified keys",
            Denied::Channel(_) => "no permission to access one of the channels used as arguments",
        };
        Fail::text(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command \
             is no longer allowed for the following reason: {reason}"
        ))
    }
}
