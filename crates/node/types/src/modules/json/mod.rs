//! JSON documents, with the commands of RedisJSON.
//!
//! A JSONPath gets a reply with an element for each match. A legacy path gets one value, or an
//! error. A write is planned and checked before the key is touched, so one that fails leaves no
//! trace.

mod arrays;
mod get;
mod inspect;
mod reply;
mod scalars;
mod set;

use super::keys::{self, Held};
use super::keys::{record_copy, record_inverse};
use super::{ModuleDialect, Registered, dialect, memory};
use smallvec::SmallVec;
use std::borrow::Cow;
use tessera_collections::undo;
use tessera_engine::{CommandEntry, Cx, Db, EventClass, Key};
use tessera_json::{Change, Document, Error, Limits, Matches, Node, Path, Pending, Shape, prepare};
use tessera_table::{Args, Fail, Family, Flags, Group};

pub(super) const TYPE: Registered = Registered::with_commands::<Document>(&FAMILY, COMMANDS);

const FAMILY: Family = Family {
    name: "ReJSON",
    version: 80800,
    category: "@json",
    files: &["rejson", "json", "redisjson"],
};
const JSON: Group = Group::Module(&FAMILY);
const READ: Flags = Flags::READONLY;
const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);

/// The cost of a command that does little with each match.
const BY_PATH: &str = "O(N) for N values visited";
/// The cost of a command that reads or writes whole values.
const BY_SIZE: &str = "O(N+M) for N values visited and M bytes accessed";

const NO_KEY: Fail = error("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: Fail = error("ERR Path does not exist");
const NO_ARRAY: Fail = error("ERR Path does not exist or not an array");
const NO_OBJECT: Fail = error("ERR Path does not exist or not an object");
const NOT_A_STRING: Fail = error("WRONGTYPE wrong type of path value - expected string");

const fn error(text: &'static str) -> Fail {
    Fail::Text(Cow::Borrowed(text))
}

/// A command whose handler runs again if it lacks scratch memory.
macro_rules! with_scratch {
    ($command:expr) => {
        CommandEntry {
            handler: |db, cx, args| memory::with_scratch(const { $command.handler }, db, cx, args),
            ..$command
        }
    };
}

const COMMANDS: &[CommandEntry] = &[
    with_scratch!(set::SET),
    with_scratch!(set::MSET),
    with_scratch!(set::MERGE),
    with_scratch!(set::DEL),
    with_scratch!(set::FORGET),
    with_scratch!(set::CLEAR),
    with_scratch!(get::GET),
    with_scratch!(get::MGET),
    with_scratch!(get::RESP),
    with_scratch!(inspect::TYPE),
    with_scratch!(inspect::STRLEN),
    with_scratch!(inspect::ARRLEN),
    with_scratch!(inspect::ARRINDEX),
    with_scratch!(inspect::OBJLEN),
    with_scratch!(inspect::OBJKEYS),
    inspect::DEBUG,
    with_scratch!(scalars::NUMINCRBY),
    with_scratch!(scalars::NUMMULTBY),
    with_scratch!(scalars::NUMPOWBY),
    with_scratch!(scalars::TOGGLE),
    with_scratch!(scalars::STRAPPEND),
    with_scratch!(arrays::ARRAPPEND),
    with_scratch!(arrays::ARRINSERT),
    with_scratch!(arrays::ARRPOP),
    with_scratch!(arrays::ARRTRIM),
];

fn limits(cx: &Cx<'_>) -> &'static Limits {
    if cx.session.is_primary { &Limits::STORED } else { &Limits::CLIENT }
}

/// The limits for a command that can need far more memory than its request and its document.
fn memory_limits(cx: &Cx<'_>) -> Limits {
    let (scratch, growth) = (memory::scratch_allowed(cx), memory::growth_allowed(cx));
    Limits { scratch, growth, ..*limits(cx) }
}

/// The limits for a command whose memory depends on the number of a path's matches.
#[inline]
fn limits_for(cx: &Cx<'_>, path: &Path<'_>) -> Limits {
    if path.is_singular() { *limits(cx) } else { memory_limits(cx) }
}

/// Redis' words, behind the code that all other commands have.
fn wrong_type(fail: Fail) -> Fail {
    match fail {
        Fail::WrongType => error("WRONGTYPE Existing key has wrong Redis type"),
        other => other,
    }
}

#[inline]
fn read<'g, 'w, 'k: 'g>(
    db: &'g mut Db<'w, 'k>,
    key: Key<'_>,
) -> Result<Option<Held<'g, 'w, Document>>, Fail> {
    keys::read(db, key).map_err(wrong_type)
}

#[inline]
fn find<'g, 'w, 'k: 'g>(
    db: &'g mut Db<'w, 'k>,
    key: Key<'_>,
) -> Result<Option<Held<'g, 'w, Document>>, Fail> {
    keys::find(db, key).map_err(wrong_type)
}

/// The path at a position. Without one, it is the root in the legacy form.
#[inline]
fn path_at(args: Args<'_>, at: usize) -> Result<Path<'_>, Error> {
    Path::parse(args.get(at).unwrap_or(b"."))
}

#[inline]
fn select<'d>(path: &Path<'_>, whole: &'d Document, limits: &Limits) -> Result<Matches<'d>, Error> {
    path.select(whole, &mut limits.work(whole))
}

fn integer(arg: &[u8]) -> Result<i64, Fail> {
    tessera_table::values::integer(arg).map_err(|_| error("ERR Couldn't parse as integer"))
}

fn wrong_arity(name: &'static str) -> Fail {
    Fail::Arity(name.into())
}

/// The position that an index names in an array that is not empty. A negative index counts from the
/// end, and one outside names the nearest value.
fn nearest(index: i64, len: usize) -> usize {
    if index < 0 { len as i64 + index } else { index }.clamp(0, len as i64 - 1) as usize
}

#[inline]
fn note_change(cx: &mut Cx<'_>, event: &'static str, key: &[u8]) {
    cx.changed(1);
    cx.notify(EventClass::Module, event, key);
}

/// Makes changes, if there are any, and says whether.
#[inline]
fn commit(held: &mut Held<'_, '_, Document>, pending: Option<Pending<'_>>) -> bool {
    let Some(pending) = pending else { return false };
    held.edit_with_inverse(pending.linked_memory(), |document| {
        if undo::is_on() {
            match pending.inverse(document) {
                Some(inverse) => record_inverse(inverse.bytes, |document| inverse.apply(document)),
                None => record_copy(document),
            }
        }
        pending.apply(document);
    });
    true
}

/// Whether the primary may have an empty document under a key that is missing here.
///
/// A partial resync does not name the dialect. So a replica may take Redis Stack or Valkey for
/// Tessera, and delete a key that JSON.DEL has only emptied there.
fn may_be_empty_at_primary(cx: &Cx<'_>) -> bool {
    dialect(cx) == Some(ModuleDialect::Tessera) && !cx.engine.keys.replica.has_own_changes()
}

/// The change of one match, if any, and its result. A match of the wrong type has no result.
type Planned<'c, R> = Result<(Option<Change<'c>>, Option<R>), Fail>;

/// Changes each value that a path selects in the first key, and returns the results.
fn update<'c, R>(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    (key, path): (&[u8], &Path<'_>),
    event: &'static str,
    plan: impl FnMut(Node<'_>) -> Planned<'c, R>,
) -> Result<SmallVec<Option<R>, 1>, Fail> {
    let limits = &limits_for(cx, path);
    let Some(mut held) = find(db, db.key(key, 0))? else {
        if !may_be_empty_at_primary(cx) {
            return Err(NO_KEY);
        }
        let mut array = Document::of(Shape::Array);
        let (pending, results) = prepare(&array, &select(path, &array, limits)?, limits, plan)?;
        pending.ok_or(NO_KEY)?.apply(&mut array);
        keys::create(db, cx, db.key(key, 0), array)?;
        note_change(cx, event, key);
        return Ok(results);
    };
    let (pending, results) =
        held.with(|document| prepare(document, &select(path, document, limits)?, limits, plan))?;
    if commit(&mut held, pending) {
        note_change(cx, event, key);
    }
    Ok(results)
}
