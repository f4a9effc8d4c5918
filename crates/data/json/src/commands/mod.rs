//! The commands of RedisJSON.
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

use crate::{Change, Document, Error, Limits, Matches, Node, Path, Pending, Shape, prepare};
use smallvec::SmallVec;
use tessera_collections::canonical_integer;
use tessera_datatype::{Call, Command, Context, Dialect, Error as Fail, Held, undo};

/// The cost of a command that does little with each match.
const BY_PATH: &str = "O(N) for N values visited";
/// The cost of a command that reads or writes whole values.
const BY_SIZE: &str = "O(N+M) for N values visited and M bytes accessed";

const NO_KEY: Fail = Fail::new("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: Fail = Fail::new("ERR Path does not exist");
const NO_ARRAY: Fail = Fail::new("ERR Path does not exist or not an array");
const NO_OBJECT: Fail = Fail::new("ERR Path does not exist or not an object");
const NOT_A_STRING: Fail = Fail::new("WRONGTYPE wrong type of path value - expected string");

pub(crate) const COMMANDS: &[Command] = &[
    set::SET,
    set::MSET,
    set::MERGE,
    set::DEL,
    set::FORGET,
    set::CLEAR,
    get::GET,
    get::MGET,
    get::RESP,
    inspect::TYPE,
    inspect::STRLEN,
    inspect::ARRLEN,
    inspect::ARRINDEX,
    inspect::OBJLEN,
    inspect::OBJKEYS,
    inspect::DEBUG,
    scalars::NUMINCRBY,
    scalars::NUMMULTBY,
    scalars::NUMPOWBY,
    scalars::TOGGLE,
    scalars::STRAPPEND,
    arrays::ARRAPPEND,
    arrays::ARRINSERT,
    arrays::ARRPOP,
    arrays::ARRTRIM,
];

impl From<Error> for Fail {
    fn from(error: Error) -> Fail {
        match error {
            Error::Memory => Fail::NeedsScratch,
            Error::Growth => Fail::OUT_OF_MEMORY,
            _ => format!("ERR {error}").into(),
        }
    }
}

fn limits(cx: &dyn Context) -> &'static Limits {
    if cx.is_from_primary() { &Limits::STORED } else { &Limits::CLIENT }
}

/// The limits for a command that can need far more memory than its request and its document.
fn memory_limits(cx: &dyn Context) -> Limits {
    let (scratch, growth) = (cx.scratch_allowed(), cx.growth_allowed());
    Limits { scratch, growth, ..*limits(cx) }
}

/// The limits for a command whose memory depends on the number of a path's matches.
#[inline]
fn limits_for(cx: &dyn Context, path: &Path<'_>) -> Limits {
    if path.is_singular() { *limits(cx) } else { memory_limits(cx) }
}

/// Redis' words, behind the code that all other commands have.
fn wrong_type(fail: Fail) -> Fail {
    match fail {
        Fail::WrongType => Fail::new("WRONGTYPE Existing key has wrong Redis type"),
        other => other,
    }
}

#[inline]
fn read<R>(
    call: &mut Call<'_>,
    key: &[u8],
    read: impl FnOnce(&Document, &mut dyn Context) -> Result<R, Fail>,
) -> Result<Option<R>, Fail> {
    call.read(key, read).map_err(wrong_type)
}

#[inline]
fn hold<R>(
    call: &mut Call<'_>,
    key: &[u8],
    write: impl FnOnce(Held<'_, Document>, &mut dyn Context) -> Result<R, Fail>,
) -> Result<Option<R>, Fail> {
    call.hold(key, write).map_err(wrong_type)
}

/// The path at a position. Without one, it is the root in the legacy form.
#[inline]
fn path_at<'a>(args: &[&'a [u8]], at: usize) -> Result<Path<'a>, Error> {
    Path::parse(args.get(at).copied().unwrap_or(b"."))
}

#[inline]
fn select<'d>(path: &Path<'_>, whole: &'d Document, limits: &Limits) -> Result<Matches<'d>, Error> {
    path.select(whole, &mut limits.work(whole))
}

fn integer(arg: &[u8]) -> Result<i64, Fail> {
    canonical_integer(arg).ok_or(Fail::new("ERR Couldn't parse as integer"))
}

/// The position that an index names in an array that is not empty. A negative index counts from the
/// end, and one outside names the nearest value.
fn nearest(index: i64, len: usize) -> usize {
    if index < 0 { len as i64 + index } else { index }.clamp(0, len as i64 - 1) as usize
}

#[inline]
fn note_change(cx: &mut dyn Context, event: &'static str, key: &[u8]) {
    cx.changed(1);
    cx.notify(event, key);
}

/// Makes changes, if there are any, and says whether.
#[inline]
fn commit(held: &mut Held<'_, Document>, pending: Option<Pending<'_>>) -> bool {
    let Some(pending) = pending else { return false };
    held.edit_with_inverse(pending.linked_memory(), |document| {
        if undo::is_on() {
            match pending.inverse(document) {
                Some(inverse) => {
                    undo::record_inverse(inverse.bytes, |document| inverse.apply(document))
                }
                None => undo::record_copy(document),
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
fn may_be_empty_at_primary(cx: &dyn Context) -> bool {
    cx.dialect() == Some(Dialect::Tessera) && !cx.has_own_changes()
}

/// The change of one match, if any, and its result. A match of the wrong type has no result.
type Planned<'c, R> = Result<(Option<Change<'c>>, Option<R>), Fail>;

/// Changes each value that a path selects in the first key, and returns the results.
fn update<'c, R>(
    call: &mut Call<'_>,
    (key, path): (&[u8], &Path<'_>),
    event: &'static str,
    mut plan: impl FnMut(Node<'_>) -> Planned<'c, R>,
) -> Result<SmallVec<Option<R>, 1>, Fail> {
    let limits = &limits_for(call.cx(), path);
    let mut prepare_in =
        |whole: &Document| prepare(whole, &select(path, whole, limits)?, limits, &mut plan);
    let found = hold(call, key, |mut held, cx| {
        let (pending, results) = held.with(&mut prepare_in)?;
        if commit(&mut held, pending) {
            note_change(cx, event, key);
        }
        Ok(results)
    })?;
    if let Some(results) = found {
        return Ok(results);
    }
    if !may_be_empty_at_primary(call.cx()) {
        return Err(NO_KEY);
    }
    let mut array = Document::of(Shape::Array);
    let (pending, results) = prepare_in(&array)?;
    pending.ok_or(NO_KEY)?.apply(&mut array);
    call.create(key, array)?;
    note_change(call.cx(), event, key);
    Ok(results)
}
