//! Conditions on the string of a key: DIGEST, DELEX, DELIFEQ, and IFEQ with its relatives for SET.

use super::{READ_FAST, STRING, string_of, text};
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_store::{Found, StringRef};
use tessera_table::{Args, Done, Fail, Flags, KeyUse};
use xxhash_rust::xxh3::xxh3_64;

const DELETE: Flags = Flags::WRITE.union(Flags::FAST);

pub(super) const DIGEST: CommandEntry =
    CommandEntry::new("digest", 2, digest).flags(READ_FAST).keys(1, 1, 1).doc(
        STRING,
        "8.4.0",
        "O(N) for N bytes",
        "Returns a string's XXH3 hash, for IFDEQ and IFDNE.",
        "key",
    );
pub(super) const DELEX: CommandEntry = CommandEntry::new("delex", -2, delex)
    .flags(DELETE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_DELETE.union(KeyUse::VARIABLE_FLAGS)])
    .uses_by(|args| if args.len() == 2 { KeyUse::RM_DELETE } else { KeyUse::RW_DELETE })
    .doc(
        STRING,
        "8.4.0",
        "O(N) for N bytes compared",
        "Deletes a key if its value or digest meets a condition.",
        "key [IFEQ value|IFNE value|IFDEQ digest|IFDNE digest]",
    );
pub(super) const DELIFEQ: CommandEntry = CommandEntry::new("delifeq", 3, delifeq)
    .flags(DELETE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RM_DELETE])
    .doc(STRING, "9.0.0", "O(1)", "Deletes a key if it holds this string.", "key value");

/// The hexadecimal digits of a digest.
const DIGEST_LEN: usize = 16;

/// IFEQ, IFNE, IFDEQ or IFDNE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Comparison {
    of_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    const EQUAL: Comparison = Comparison { of_digest: false, wants_equal: true };

    /// The comparison that the argument at `at` names, if it does.
    pub(super) fn at(args: Args<'_>, at: usize) -> Option<Comparison> {
        [
            ("ifeq", false, true),
            ("ifne", false, false),
            ("ifdeq", true, true),
            ("ifdne", true, false),
        ]
        .into_iter()
        .find(|&(word, ..)| args.is(at, word))
        .map(|(_, of_digest, wants_equal)| Comparison { of_digest, wants_equal })
    }

    /// Whether it holds between a key's string and the argument. A missing key equals nothing.
    pub(super) fn holds(self, value: Option<StringRef<'_>>, with: &[u8]) -> Result<bool, Fail> {
        let is_equal = match value {
            None => false,
            Some(_) if self.of_digest && with.len() != DIGEST_LEN => {
                return Err(Fail::text("ERR must be exactly 16 hexadecimal characters"));
            }
            Some(value) if self.of_digest => digest_of(value).as_bytes().eq_ignore_ascii_case(with),
            Some(value) => text(value, &mut itoa::Buffer::new()) == with,
        };
        Ok(is_equal == self.wants_equal)
    }
}

fn digest_of(value: StringRef<'_>) -> String {
    format!("{:0DIGEST_LEN$x}", xxh3_64(text(value, &mut itoa::Buffer::new())))
}

fn digest(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    match db.read(db.key(args.at(1), 0)) {
        Some(found) => cx.reply.bulk(digest_of(string_of(&found.entry())?).as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

/// Deletes a key that has met its condition, and answers whether there was one.
fn delete(cx: &mut Cx<'_>, key: &[u8], found: Option<Found<'_, '_>>) {
    cx.reply.integer(i64::from(found.is_some()));
    if let Some(found) = found {
        found.delete();
        cx.changed(1);
        cx.notify(EventClass::Generic, "del", key);
        cx.propagate_instead(|| vec![b"DEL".to_vec(), key.to_vec()]);
    }
}

fn delex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(1), 0);
    let found = match args.len() {
        2 => db.find(key),
        4 => db.read(key),
        _ => return Err(Fail::Arity("delex".into())),
    };
    let holds = match (&found, args.get(3)) {
        (Some(found), Some(with)) => {
            let text = "ERR Key should be of string type if conditions are specified";
            let value = found.string().ok_or(Fail::text(text))?;
            let text = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
            Comparison::at(args, 2).ok_or(Fail::text(text))?.holds(Some(value), with)?
        }
        _ => true,
    };
    delete(cx, key.bytes, found.filter(|_| holds));
    Ok(())
}

fn delifeq(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.find(db.key(args.at(1), 0));
    let value = found.as_ref().map(|found| found.string().ok_or(Fail::WrongType)).transpose()?;
    let holds = Comparison::EQUAL.holds(value, args.at(2))?;
    delete(cx, args.at(1), found.filter(|_| holds));
    Ok(())
}
