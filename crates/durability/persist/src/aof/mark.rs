//! Annotations: lines of the append-only file that are no commands.
//!
//! A line that begins with `#` is passed over by the loaders of Redis and Valkey; it has at most
//! 1,024 bytes. These kinds are known here:
//!
//! ```text
//! #TS:<seconds>                                                    a time, Unix
//! #HISTORY:<id>:<offset>:<db or ->[:<second id>:<until>]           a history mark
//! #CRC:<checksum>, #AFTER:<checksum>                               see `checksum.rs`
//! #OWN-CHANGES                                                     the base holds changes that the
//!                                                                  history does not tell
//! #MODULE-DIALECT:<number>                                         whose JSON and Bloom commands
//!                                                                  follow
//! ```
//!
//! A log mark says that the next byte of the replication log has this offset. With a number of a
//! database, a command `SELECT <db>` follows that is *not* part of the log. It is there because a
//! file has to begin in a known database, whatever was selected before. With `-` the database is
//! the one that was selected last.

use super::checksum::Checksum;
use tessera_log::{Identity, ReplId, SecondId, encode_command};
use tessera_slot::Offset;

/// The longest annotation, in bytes, with its line feed: the buffers of Redis and Valkey have 1,024
/// bytes, one of which ends the text.
pub(crate) const ANNOTATION_MAX: usize = 1023;

/// The annotation of a base that holds changes which a replica has made by itself.
pub const OWN_CHANGES: &[u8] = b"#OWN-CHANGES\r\n";

const MODULE_DIALECT: &str = "#MODULE-DIALECT:";
const HISTORY: &[u8] = b"#HISTORY:";
const TIME: &[u8] = b"#TS:";

/// A moment of the replication log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogMark {
    /// The replication log's names.
    pub identity: Identity,
    /// The bytes of the replication log before this moment.
    pub offset: Offset,
    /// The database in which the stream stands.
    pub db: u32,
}

/// The content of an annotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Annotation {
    /// A log mark.
    Position {
        /// The replication log's names.
        identity: Identity,
        /// The offset of the next byte.
        offset: Offset,
        /// The database of the SELECT that follows, if one does.
        select: Option<u32>,
    },
    /// The following commands were written at this time, Unix seconds, or later.
    Time(u64),
    /// The file holds changes that the replication log does not tell.
    OwnChanges,
    /// The number of the dialect of JSON and Bloom commands.
    ModuleDialect(u64),
    /// The checksum of all that stands before.
    Checksum(Checksum),
    /// An annotation of an unknown kind.
    Unknown,
}

impl Annotation {
    /// Reads a line, with its line feed. `None`: it wants to be a log mark and is none.
    pub(crate) fn parse(line: &[u8]) -> Option<Annotation> {
        if let Some(checksum) = Checksum::parse(line) {
            return Some(Annotation::Checksum(checksum));
        }
        if line == OWN_CHANGES {
            return Some(Annotation::OwnChanges);
        }
        let text = line.strip_suffix(b"\n").unwrap_or(line);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        if let Some(fields) = text.strip_prefix(HISTORY) {
            return parse_position(fields);
        }
        if let Some(dialect) = text.strip_prefix(MODULE_DIALECT.as_bytes()).and_then(number) {
            return Some(Annotation::ModuleDialect(dialect));
        }
        let seconds = text.strip_prefix(TIME).and_then(number);
        Some(seconds.map_or(Annotation::Unknown, Annotation::Time))
    }

    /// Appends the line, and the SELECT that belongs to it.
    pub(crate) fn write(self, to: &mut Vec<u8>) {
        match self {
            Annotation::Position { identity, offset, select } => {
                let db = select.map_or_else(|| "-".to_owned(), |db| db.to_string());
                let second =
                    identity.second.map(|second| format!(":{}:{}", second.id, second.until.0));
                let second = second.unwrap_or_default();
                let line = format!("#HISTORY:{}:{}:{db}{second}\r\n", identity.id, offset.0);
                to.extend_from_slice(line.as_bytes());
                if let Some(db) = select {
                    encode_command(to, &select_command(db));
                }
            }
            Annotation::Time(seconds) => {
                to.extend_from_slice(format!("#TS:{seconds}\r\n").as_bytes());
            }
            Annotation::OwnChanges => to.extend_from_slice(OWN_CHANGES),
            Annotation::ModuleDialect(dialect) => {
                to.extend_from_slice(format!("{MODULE_DIALECT}{dialect}\r\n").as_bytes());
            }
            Annotation::Checksum(checksum) => to.extend_from_slice(&checksum.to_line()),
            Annotation::Unknown => {}
        }
    }
}

/// The command that selects a database.
pub(crate) fn select_command(db: u32) -> [Vec<u8>; 2] {
    [b"SELECT".to_vec(), db.to_string().into_bytes()]
}

fn parse_position(fields: &[u8]) -> Option<Annotation> {
    let mut fields = fields.split(|&byte| byte == b':');
    let mut next = || fields.next();
    let id = ReplId::parse(next()?).ok()?;
    let offset = Offset(number(next()?)?);
    let select = match next()? {
        b"-" => None,
        db => Some(u32::try_from(number(db)?).ok()?),
    };
    let second = match next() {
        None => None,
        Some(id) => {
            let id = ReplId::parse(id).ok()?;
            Some(SecondId { id, until: Offset(number(next()?)?) })
        }
    };
    Some(Annotation::Position { identity: Identity { id, second }, offset, select })
}

/// A decimal number of 64 bits, and nothing else.
fn number(text: &[u8]) -> Option<u64> {
    let is_number = text.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(text).ok().filter(|_| is_number)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_they_were_written() {
        let (a, b) = (ReplId::from_random([1; 20]), ReplId::from_random([0xab; 20]));
        let second = Some(SecondId { id: b, until: Offset(7) });
        for annotation in [
            Annotation::Position { identity: Identity::new(a), offset: Offset(0), select: None },
            Annotation::Position {
                identity: Identity { id: a, second },
                offset: Offset(u64::MAX),
                select: None,
            },
            Annotation::Time(1_700_000_000),
            Annotation::OwnChanges,
            Annotation::ModuleDialect(3),
        ] {
            let mut line = Vec::new();
            annotation.write(&mut line);
            assert!(line.len() <= ANNOTATION_MAX && line.ends_with(b"\r\n"));
            assert_eq!(Annotation::parse(&line), Some(annotation));
        }
    }

    #[test]
    fn a_mark_with_a_database_is_followed_by_select() {
        let identity = Identity::new(ReplId::from_random([0; 20]));
        let mut bytes = Vec::new();
        Annotation::Position { identity, offset: Offset(9), select: Some(12) }.write(&mut bytes);
        let zeros = "0".repeat(40);
        let expected = format!("#HISTORY:{zeros}:9:12\r\n*2\r\n$6\r\nSELECT\r\n$2\r\n12\r\n");
        assert_eq!(String::from_utf8(bytes).unwrap(), expected);
    }

    #[test]
    fn other_lines_are_unknown_or_refused() {
        let id = "a".repeat(40);
        for line in ["#\r\n", "#TS:\r\n", "#TS:x\n", "#TS:-1\n", "#HISTOR:\n"] {
            assert_eq!(Annotation::parse(line.as_bytes()), Some(Annotation::Unknown), "{line}");
        }
        for line in [
            "#HISTORY:\r\n".to_owned(),
            format!("#HISTORY:{id}:1\r\n"),
            format!("#HISTORY:{id}:x:0\r\n"),
            format!("#HISTORY:{id}:1:4294967296\r\n"),
            format!("#HISTORY:{id}:1:0:{id}\r\n"),
            format!("#HISTORY:{id}:18446744073709551616:0\r\n"),
        ] {
            assert_eq!(Annotation::parse(line.as_bytes()), None, "{line}");
        }
        let newer = format!("#HISTORY:{id}:1:0:{id}:5:more\r\n");
        assert!(Annotation::parse(newer.as_bytes()).is_some_and(|a| a != Annotation::Unknown));
    }
}
