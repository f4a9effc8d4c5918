//! Commands that set and delete values of any type.

use super::reply::count;
use super::{BY_SIZE, NO_KEY, commit, hold, limits, limits_for, may_be_empty_at_primary};
use super::{memory_limits, note_change, path_at, select};
use crate::{Change, Document, Last, Limits, Node, Number, Path, Pending, Precision, Shape};
use crate::{Digits, keep_outermost, prepare};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tessera_datatype::KeyUse::{Delete, Update};
use tessera_datatype::{Call, Command, Context, Dialect, Done, Error as Fail, Keys};

pub(super) const SET: Command = Command::new("json.set", -4, Update, set).doc(
    BY_SIZE,
    "Sets a JSON document, or the values at a path in it.",
    "key path value [NX|XX] [FPHA type]",
);
pub(super) const MSET: Command = Command::new("json.mset", -4, Update, mset)
    .keys(Keys::Triples)
    .since("2.6.0")
    .doc(BY_SIZE, "Sets values in several JSON documents atomically.", "<key path value>...");
pub(super) const MERGE: Command = Command::new("json.merge", -4, Update, merge).since("2.6.0").doc(
    BY_SIZE,
    "Applies a merge patch (RFC 7396) to the values at a path.",
    "key path value",
);
pub(super) const DEL: Command = Command::new("json.del", -2, Delete, del).doc(
    BY_SIZE,
    "Deletes JSON values, and the key if none remain.",
    "key [path]",
);
pub(super) const FORGET: Command = Command { name: "json.forget", ..DEL };
pub(super) const CLEAR: Command = Command::new("json.clear", -2, Delete, clear).since("2.0.0").doc(
    BY_SIZE,
    "Empties arrays and objects and sets numbers to 0.",
    "key [path]",
);

const NOT_AT_ROOT: Fail = Fail::new("ERR new objects must be created at the root");
const NOT_STATIC: Fail = Fail::new("ERR wrong static path");
const NO_INDEX: Fail = Fail::new("ERR array index out of range");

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
fn refilled(cx: &dyn Context, path: &Path<'_>, value: &Document) -> Result<Document, Fail> {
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
fn put(call: &mut Call<'_>, args: &[&[u8]], value: Document, mode: Mode) -> Done {
    let (key, path) = (args[1], path_at(args, 2)?);
    let limits = &limits_for(call.cx(), &path);
    // The value is left for a new key if there is no old one to take it.
    let mut unused = Some(value);
    let found = hold(call, key, |mut held, _| {
        let value = unused.take().expect("a key is held once");
        if !path.is_root() || mode == Mode::Merge {
            let pending = held.with(|document| plan(document, &path, &value, mode, limits))?;
            return Ok(commit(&mut held, pending));
        }
        if mode != Mode::IfMissing {
            held.edit(value.node().memory(), |document| *document = value);
        }
        Ok(mode != Mode::IfMissing)
    })?;
    let is_changed = match unused {
        Some(value) if mode != Mode::IfPresent => {
            let new = if path.is_root() { value } else { refilled(call.cx(), &path, &value)? };
            call.create(key, new)?;
            true
        }
        _ => found == Some(true),
    };
    let cx = call.cx();
    if is_changed {
        note_change(cx, if mode == Mode::Merge { "json.merge" } else { "json.set" }, key);
        cx.reply().ok();
    } else {
        cx.reply().null();
    }
    Ok(())
}

/// Checks the argument of FORMAT, which names the form of the value.
fn check_format(word: &[u8]) -> Done {
    match word {
        b"JSON" | b"STRING" => Ok(()),
        b"BSON" => Err(Fail::new("ERR FORMAT BSON is not supported")),
        _ => Err(Fail::new("ERR wrong format")),
    }
}

fn set(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (mut mode, mut precision) = (Mode::Always, None);
    let mut words = args[4..].iter().copied();
    while let Some(word) = words.next() {
        let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
        let mut value = || words.next().ok_or(Fail::Arity);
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
                _ => return Err(Fail::new("ERR invalid FPHA type")),
            });
        } else {
            return Err(Fail::SYNTAX);
        }
    }
    let cx = call.cx();
    let precision = precision.map(|precision| match cx.dialect() {
        Some(Dialect::Tessera) => (precision, Digits::Fewest),
        _ => (precision, Digits::AsRedis),
    });
    let value = Document::parse(args[3], limits(cx), precision)?;
    if precision.is_some() {
        // Replicas get the rounded numbers, since they may round differently.
        cx.propagate_instead(&|| {
            vec![vec![b"JSON.SET".into(), args[1].into(), args[2].into(), value.node().to_text()]]
        });
    }
    put(call, args, value, mode)
}

fn merge(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    match args.len() {
        4 => {}
        6 if args[4].eq_ignore_ascii_case(b"format") => check_format(args[5])?,
        _ => return Err(Fail::SYNTAX),
    }
    let patch = Document::parse(args[3], limits(call.cx()), None)?;
    put(call, args, patch, Mode::Merge)
}

/// Works on copies of the documents, and stores them once nothing can fail.
fn mset(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() % 3 != 1 {
        return Err(Fail::Arity);
    }
    let count = args.len() / 3;
    let limits = &mut memory_limits(call.cx()).shared_by(count);
    let mut room = limits.text_len;
    let mut copies = BTreeMap::<&[u8], Option<Document>>::new();
    let mut changed = Vec::with_capacity(count);
    for at in (1..args.len()).step_by(3) {
        let key = args[at];
        let copy = match copies.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(hold(call, key, |it, _| Ok(it.with(Document::clone)))?)
            }
        };
        let path = path_at(args, at + 1)?;
        let value = Document::parse(args[at + 2], limits, None)?;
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
                    room = room.checked_sub(growth).ok_or(crate::Error::Size)?;
                }
                Ok(None) => continue,
                // Redis checks paths before any change, and skips one that a change has taken away.
                Err(fail) if fail == NO_INDEX || fail == NOT_STATIC => {
                    let check =
                        |old: &Document| plan(old, &path, &value, Mode::Always, limits).map(drop);
                    hold(call, key, |held, _| held.with(check))?.ok_or(fail)?;
                    continue;
                }
                Err(fail) => return Err(fail),
            },
            None if path.is_root() => {
                call.check_type::<Document>()?;
                *copy = Some(value);
            }
            None => *copy = Some(refilled(call.cx(), &path, &value)?),
        }
        changed.push(key);
    }
    for &key in &changed {
        let mut copy = copies.remove(key).flatten();
        hold(call, key, |mut held, _| {
            if let Some(copy) = copy.take() {
                held.edit(copy.own_memory(), |document| *document = copy);
            }
            Ok(())
        })?;
        if let Some(new) = copy {
            call.create(key, new)?;
        }
        note_change(call.cx(), "json.mset", key);
    }
    call.cx().reply().ok();
    Ok(())
}

fn del(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (key, mut deletes_key) = (args[1], false);
    let deleted = hold(call, key, |mut held, cx| {
        let path = path_at(args, 2)?;
        if path.is_root() {
            deletes_key = true;
            return Ok(1);
        }
        let limits = &limits_for(cx, &path);
        let (pending, results) = held.with(|document| {
            let mut matches = select(&path, document, limits)?;
            keep_outermost(&mut matches);
            prepare(document, &matches, limits, |_| Ok::<_, Fail>((Some(Change::Delete), ())))
        })?;
        if !commit(&mut held, pending) {
            return Ok(0);
        }
        if held.with(|document| document.node().is_empty()) {
            deletes_key = !matches!(cx.dialect(), Some(Dialect::RedisStack | Dialect::Valkey));
            // These forms mean the same in every dialect.
            let name = if deletes_key { "JSON.DEL" } else { "JSON.CLEAR" };
            cx.propagate_instead(&|| vec![vec![name.into(), key.into(), b"$".into()]]);
        }
        Ok(results.len())
    })?;
    if deletes_key {
        call.delete_quietly(key);
    }
    let deleted = deleted.unwrap_or(0);
    if deleted > 0 {
        note_change(call.cx(), "json.del", key);
    }
    count(call.cx().reply(), deleted)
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

fn clear(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 3 {
        return Err(Fail::Arity);
    }
    let path = path_at(args, 2)?;
    let limits = &limits_for(call.cx(), &path);
    let found = hold(call, args[1], |mut held, cx| {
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
            note_change(cx, "json.clear", args[1]);
        }
        count(cx.reply(), results.len())
    });
    found?.ok_or(NO_KEY)
}
