//! Commands that set and delete values of any type.

use super::reply::count;
use super::{BY_SIZE, GROW, JSON, NO_KEY, commit, error, find, limits, note_change, path_at};
use super::{limits_for, may_be_empty_at_primary, memory_limits, select, wrong_arity};
use crate::modules::{ModuleDialect, check_replicas, dialect, keys};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tessera_datatype::DataType;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_json::{Change, Document, Last, Limits, Node, Number, Path, Pending, Precision, Shape};
use tessera_json::{Digits, keep_outermost, prepare};
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

const UPDATE: &[KeyUse] = &[KeyUse::RW_UPDATE];

pub(super) const SET: CommandEntry =
    CommandEntry::new("json.set", -4, set).flags(GROW).keys(1, 1, 1).uses(UPDATE).doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Sets a JSON document, or the values at a path in it.",
        "key path value [NX|XX] [FPHA type]",
    );
pub(super) const MSET: CommandEntry =
    CommandEntry::new("json.mset", -4, mset).flags(GROW).keys(1, -1, 3).uses(UPDATE).doc(
        JSON,
        "2.6.0",
        BY_SIZE,
        "Sets values in several JSON documents atomically.",
        "<key path value>...",
    );
pub(super) const MERGE: CommandEntry =
    CommandEntry::new("json.merge", -4, merge).flags(GROW).keys(1, 1, 1).uses(UPDATE).doc(
        JSON,
        "2.6.0",
        BY_SIZE,
        "Applies a merge patch (RFC 7396) to the values at a path.",
        "key path value",
    );
pub(super) const DEL: CommandEntry = CommandEntry::new("json.del", -2, del)
    .flags(Flags::WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_DELETE])
    .doc(JSON, "1.0.0", BY_SIZE, "Deletes JSON values, and the key if none remain.", "key [path]");
pub(super) const FORGET: CommandEntry = DEL.named("json.forget");
pub(super) const CLEAR: CommandEntry = CommandEntry::new("json.clear", -2, clear)
    .flags(Flags::WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_DELETE])
    .doc(JSON, "2.0.0", BY_SIZE, "Empties arrays and objects and sets numbers to 0.", "key [path]");

const NOT_AT_ROOT: Fail = error("ERR new objects must be created at the root");
const NOT_STATIC: Fail = error("ERR wrong static path");
const NO_INDEX: Fail = error("ERR array index out of range");

/// The way in which a value is put at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Always,
    IfMissing,
    IfPresent,
    Merge,
}

/// Plans to put a value at a path of a document. Only the last member of a path can be new.
#[inline]
fn plan<'c>(
    whole: &Document,
    path: &'c Path<'_>,
    value: &'c Document,
    mode: Mode,
    limits: &Limits,
) -> Result<Option<Pending<'c>>, Fail> {
    let mut work = limits.work(whole);
    let mut matches = path.select(whole, &mut work)?;
    if !matches.is_empty() && mode != Mode::IfMissing {
        let change = if mode == Mode::Merge {
            Change::Merge(value)
        } else {
            keep_outermost(&mut matches);
            Change::Replace(Cow::Borrowed(value))
        };
        let each = |_: Node<'_>| Ok::<_, Fail>((Some(change.clone()), ()));
        return Ok(prepare(whole, &matches, limits, each)?.0);
    }
    match path.last() {
        _ if mode == Mode::IfPresent => Ok(None),
        None => Err(NOT_STATIC),
        Some(_) if !matches.is_empty() => Ok(None),
        Some(Last::Index) => Err(NO_INDEX),
        Some(Last::Name(name)) => {
            let add = |parent: Node<'_>| {
                Ok::<_, Fail>((parent.is_object().then_some(Change::Add(name, value)), ()))
            };
            Ok(prepare(whole, &path.parents(whole, &mut work)?, limits, add)?.0)
        }
    }
}

/// The document after a write below the root of a missing key. Only a primary's write can succeed.
#[cold]
fn refilled(cx: &Cx<'_>, path: &Path<'_>, value: &Document) -> Result<Document, Fail> {
    if !may_be_empty_at_primary(cx) {
        return Err(NOT_AT_ROOT);
    }
    let mut object = Document::of(Shape::Object);
    let pending = plan(&object, path, value, Mode::Always, limits(cx))?;
    pending.ok_or(NOT_AT_ROOT)?.apply(&mut object);
    Ok(object)
}

/// Puts a value at the path of the first key, and replies.
#[inline]
fn put(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, value: Document, mode: Mode) -> Done {
    let key = db.key(args.at(1), 0);
    let path = path_at(args, 2)?;
    let limits = &limits_for(cx, &path);
    let mut new = None;
    let is_changed = match find(db, key)? {
        Some(_) if path.is_root() && mode == Mode::IfMissing => false,
        Some(mut held) if path.is_root() && mode != Mode::Merge => {
            held.edit(value.node().memory(), |document| *document = value);
            true
        }
        Some(mut held) => {
            let pending = held.with(|document| plan(document, &path, &value, mode, limits))?;
            commit(&mut held, pending)
        }
        None if mode == Mode::IfPresent => false,
        None if path.is_root() => {
            new = Some(value);
            true
        }
        None => {
            new = Some(refilled(cx, &path, &value)?);
            true
        }
    };
    if let Some(document) = new {
        keys::create(db, cx, key, document)?;
    }
    if is_changed {
        note_change(cx, if mode == Mode::Merge { "json.merge" } else { "json.set" }, key.bytes);
        cx.reply.ok();
    } else {
        cx.reply.null();
    }
    Ok(())
}

/// Checks the argument of FORMAT, which names the form of the value.
fn check_format(word: &[u8]) -> Done {
    match word {
        b"JSON" | b"STRING" => Ok(()),
        b"BSON" => Err(error("ERR FORMAT BSON is not supported")),
        _ => Err(error("ERR wrong format")),
    }
}

fn set(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (mut mode, mut precision) = (Mode::Always, None);
    let mut words = args.from(4);
    while let Some(word) = words.next() {
        let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
        let mut value = || words.next().ok_or_else(|| wrong_arity("json.set"));
        if mode == Mode::Always && (is("nx") || is("xx")) {
            mode = if is("nx") { Mode::IfMissing } else { Mode::IfPresent };
        } else if is("format") {
            check_format(value()?)?;
        } else if is("fpha") {
            precision = Some(match &value()?.to_ascii_uppercase()[..] {
                b"FP16" => Precision::F16,
                b"BF16" => Precision::BF16,
                b"FP32" => Precision::F32,
                b"FP64" => Precision::F64,
                _ => return Err(error("ERR invalid FPHA type")),
            });
        } else {
            return Err(Fail::Syntax);
        }
    }
    let precision = precision.map(|precision| match dialect(cx) {
        Some(ModuleDialect::Tessera) => (precision, Digits::Fewest),
        _ => (precision, Digits::AsRedis),
    });
    let value = Document::parse(args.at(3), limits(cx), precision)?;
    if precision.is_some() {
        // Replicas get the rounded numbers, since they may round differently.
        cx.propagate_instead(|| {
            vec![b"JSON.SET".into(), args.at(1).into(), args.at(2).into(), value.node().to_text()]
        });
    }
    put(db, cx, args, value, mode)
}

fn merge(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    match args.len() {
        4 => {}
        6 if args.is(4, "format") => check_format(args.at(5))?,
        _ => return Err(Fail::Syntax),
    }
    let patch = Document::parse(args.at(3), limits(cx), None)?;
    put(db, cx, args, patch, Mode::Merge)
}

/// Works on copies of the documents, and stores them once nothing can fail.
fn mset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() % 3 != 1 {
        return Err(wrong_arity("json.mset"));
    }
    let count = args.len() / 3;
    let limits = &mut memory_limits(cx).shared_by(count);
    let mut room = limits.text_len;
    let mut copies = BTreeMap::<&[u8], Option<Document>>::new();
    let mut changed = Vec::with_capacity(count);
    for ordinal in 0..count {
        let at = 1 + 3 * ordinal;
        let key = db.key(args.at(at), ordinal);
        let copy = match copies.entry(args.at(at)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(find(db, key)?.map(|it| it.with(Document::clone))),
        };
        let path = path_at(args, at + 1)?;
        let value = Document::parse(args.at(at + 2), limits, None)?;
        match copy {
            Some(document) if path.is_root() => *document = value,
            Some(document) => match plan(document, &path, &value, Mode::Always, limits) {
                Ok(Some(pending)) => {
                    // All documents together may grow by as much as one may have.
                    let before = document.node().text_len();
                    let memory = document.node().memory() + value.node().memory();
                    pending.apply(document);
                    limits.note_growth(document.node().memory().saturating_sub(memory));
                    let growth = document.node().text_len().saturating_sub(before);
                    room = room.checked_sub(growth).ok_or(tessera_json::Error::Size)?;
                }
                Ok(None) => continue,
                // Redis checks paths before any change, and skips one that a change has taken away.
                Err(fail) if fail == NO_INDEX || fail == NOT_STATIC => {
                    let held = find(db, key)?.ok_or(fail)?;
                    held.with(|old| plan(old, &path, &value, Mode::Always, limits).map(drop))?;
                    continue;
                }
                Err(fail) => return Err(fail),
            },
            None if path.is_root() => {
                check_replicas(cx, Document::NAME)?;
                *copy = Some(value);
            }
            None => *copy = Some(refilled(cx, &path, &value)?),
        }
        changed.push(key);
    }
    for &key in &changed {
        let mut copy = copies.remove(key.bytes).flatten();
        if let Some(mut held) = find(db, key)?
            && let Some(copy) = copy.take()
        {
            held.edit(copy.own_memory(), |document| *document = copy);
        }
        if let Some(new) = copy {
            keys::create(db, cx, key, new)?;
        }
        note_change(cx, "json.mset", key.bytes);
    }
    cx.reply.ok();
    Ok(())
}

fn del(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let Some(mut held) = find(db, db.key(args.at(1), 0))? else { return count(cx.reply, 0) };
    let path = path_at(args, 2)?;
    let limits = &limits_for(cx, &path);
    let mut deleted = 1;
    if !path.is_root() {
        let (pending, results) = held.with(|document| {
            let mut matches = select(&path, document, limits)?;
            keep_outermost(&mut matches);
            prepare(document, &matches, limits, |_| Ok::<_, Fail>((Some(Change::Delete), ())))
        })?;
        if !commit(&mut held, pending) {
            return count(cx.reply, 0);
        }
        deleted = results.len();
    }
    if path.is_root() {
        held.delete();
    } else if held.with(|document| document.node().is_empty()) {
        let name = match dialect(cx) {
            Some(ModuleDialect::RedisStack | ModuleDialect::Valkey) => "JSON.CLEAR",
            _ => {
                held.delete();
                "JSON.DEL"
            }
        };
        // These forms mean the same in every dialect.
        cx.propagate_instead(|| vec![name.into(), args.at(1).into(), b"$".into()]);
    }
    note_change(cx, "json.del", args.at(1));
    count(cx.reply, deleted)
}

/// The cleared form of a value, if that is another one.
fn cleared(node: Node<'_>) -> Option<Shape<'static>> {
    match node.shape() {
        Shape::Number(number) if number.float() != 0.0 => Some(Shape::Number(Number::Integer(0))),
        Shape::Array if !node.is_empty() => Some(Shape::Array),
        Shape::Object if !node.is_empty() => Some(Shape::Object),
        _ => None,
    }
}

fn clear(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 3 {
        return Err(wrong_arity("json.clear"));
    }
    let path = path_at(args, 2)?;
    let limits = &limits_for(cx, &path);
    let mut held = find(db, db.key(args.at(1), 0))?.ok_or(NO_KEY)?;
    let (pending, results) = held.with(|document| {
        let mut matches = select(&path, document, limits)?;
        matches.retain(|it| cleared(it.node).is_some());
        keep_outermost(&mut matches);
        prepare(document, &matches, limits, |node| {
            let change = cleared(node).map(|it| Change::Replace(Cow::Owned(Document::of(it))));
            Ok::<_, Fail>((change, ()))
        })
    })?;
    if commit(&mut held, pending) {
        note_change(cx, "json.clear", args.at(1));
    }
    count(cx.reply, results.len())
}
