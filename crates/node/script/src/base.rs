//! Functions of Lua's base library that are ours, since Lua's own trust the script, or that Redis
//! has in another form.

use crate::lua::{Frame, Kind, Outcome, Raise};
use std::ffi::CString;

/// The field that holds the seal, in the metatable of a table that scripts may only read.
const FROZEN: &str = "frozen";

/// The error of whoever writes to such a table.
pub(crate) fn refuse_write(_: &mut Frame<'_>) -> Outcome {
    Err(Raise::text("Attempt to modify a readonly table"))
}

/// The error of a script that reads a global which is not there.
pub(crate) fn refuse_missing(frame: &mut Frame<'_>) -> Outcome {
    let name = match frame.kind(2) {
        Kind::String | Kind::Number => String::from_utf8_lossy(frame.expect_bytes(2)?).into_owned(),
        _ => "?".to_owned(),
    };
    let text = format!("Script attempted to access nonexistent global variable '{name}'");
    Err(Raise::text(text))
}

/// Whether a value is a table that scripts may only read. If so its metatable is pushed.
fn push_frozen(frame: &mut Frame<'_>, at: i32) -> Result<bool, Raise> {
    if frame.kind(at) != Kind::Table || !frame.push_metatable(at)? {
        return Ok(false);
    }
    let metatable = frame.top();
    frame.push_field(metatable, FROZEN)?;
    let is_frozen = frame.is_seal(metatable + 1);
    frame.truncate(if is_frozen { metatable } else { metatable - 1 });
    Ok(is_frozen)
}

/// Before functions that write to their first argument without metamethods.
pub(crate) fn check_writable(frame: &mut Frame<'_>) -> Outcome {
    if push_frozen(frame, 1)? { refuse_write(frame) } else { Ok(0) }
}

/// Before `table.insert`.
pub(crate) fn check_insert(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() == 3 {
        count_moves(frame, i32::MIN)?;
    }
    check_writable(frame)
}

/// Before `table.remove`.
pub(crate) fn check_remove(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() >= 2 {
        count_moves(frame, 1)?;
    }
    check_writable(frame)
}

/// Before `table.sort`.
pub(crate) fn check_sort(frame: &mut Frame<'_>) -> Outcome {
    count_elements(frame)?;
    check_writable(frame)
}

/// Before functions that call another for each index up to a table's length. A C function that is
/// called so runs no instructions, so nothing could kill the script.
pub(crate) fn count_elements(frame: &mut Frame<'_>) -> Outcome {
    let len = if frame.kind(1) == Kind::Table { frame.len(1) } else { 0 };
    if len > most_elements(frame) {
        return Err(Raise::Argument(1, "table has too many missing elements".into()));
    }
    frame.spend(len)?;
    Ok(0)
}

/// The most indexes of a table that one call may visit. A table with 30 elements can have a length
/// of 2^29, so far more of them than can exist are refused.
fn most_elements(frame: &mut Frame<'_>) -> usize {
    /// The size of an array's element, in bytes.
    const ELEMENT: usize = 16;
    /// The number of missing elements that is always allowed.
    const MISSING: usize = 1 << 16;
    MISSING + frame.memory_used() / ELEMENT
}

/// Counts the elements that Lua moves for the position in argument 2, if that is at least `lowest`.
/// Lua moves missing elements too.
fn count_moves(frame: &mut Frame<'_>, lowest: i32) -> Result<(), Raise> {
    // Lua's own function reports wrong types.
    let (Kind::Table, Ok(position)) = (frame.kind(1), frame.expect_number(2)) else {
        return Ok(());
    };
    // Lua keeps the lowest 32 bits.
    let position = position as i64 as i32;
    if position < lowest {
        return Ok(());
    }
    let moves = frame.len(1).saturating_add_signed(-(position as isize));
    if moves > most_elements(frame) {
        return Err(Raise::Argument(2, "position out of bounds".into()));
    }
    frame.spend(moves)
}

/// Before a coroutine is resumed. Each has its own count of instructions, so many short ones would
/// never reach the hook.
pub(crate) fn count_resume(frame: &mut Frame<'_>) -> Outcome {
    const STEPS: usize = 2000;
    frame.spend(STEPS)?;
    Ok(0)
}

/// Before `xpcall`. The hook raises the error of a kill, and Lua runs the handler of such an error
/// with hooks turned off, so nothing could stop it.
pub(crate) fn guard_handler(frame: &mut Frame<'_>) -> Outcome {
    if frame.kind(2) == Kind::Function {
        frame.truncate(2);
        frame.guard_handler();
    }
    Ok(0)
}

/// Before `collectgarbage`, which may change settings or visit all memory.
pub(crate) fn note_collection(frame: &mut Frame<'_>) -> Outcome {
    if frame.bytes(1) != Some(b"count") {
        frame.note_collector_use();
        frame.spend(frame.memory_used())?;
    }
    Ok(0)
}

/// Before functions that read their first argument without metamethods: they read what is shown of
/// it.
pub(crate) fn show_frozen(frame: &mut Frame<'_>) -> Outcome {
    if push_frozen(frame, 1)? {
        let metatable = frame.top();
        frame.push_field(metatable, "__index")?;
        frame.replace(1);
        frame.pop();
    }
    Ok(0)
}

/// Before `pairs`, which gives the table away: what is shown of it is copied.
pub(crate) fn copy_frozen(frame: &mut Frame<'_>) -> Outcome {
    if !push_frozen(frame, 1)? {
        return Ok(0);
    }
    let metatable = frame.top();
    frame.push_field(metatable, "__index")?;
    frame.push_table(0, 0)?;
    let (shown, copy) = (metatable + 1, metatable + 2);
    frame.for_each_pair(shown, |frame, key| {
        frame.push_copy(key)?;
        frame.push_copy(key + 1)?;
        frame.set_pair(copy)
    })?;
    frame.truncate(copy);
    frame.replace(1);
    frame.truncate(metatable - 1);
    Ok(0)
}

/// Before `unpack`: Lua's own counts in 32 bits, which overflow (CVE-2025-46817).
pub(crate) fn check_range(frame: &mut Frame<'_>) -> Outcome {
    /// As many values as a C function can have.
    const MOST: f64 = 8000.0;
    frame.expect_table(1)?;
    let limit = |at: i32, default: f64| match frame.kind(at) {
        Kind::None | Kind::Nil => Ok(default),
        _ => frame.expect_number(at).map(f64::trunc),
    };
    let (first, last) = (limit(2, 1.0)?, limit(3, frame.len(1) as f64)?);
    let is_whole = |number: f64| number.abs() < f64::from(i32::MAX);
    let has_some = first <= last;
    if has_some && !(last - first < MOST && is_whole(first) && is_whole(last)) {
        return Err(Raise::text("too many results to unpack"));
    }
    if !has_some {
        // Nothing: numbers that Lua's own might take for others.
        frame.truncate(1);
        frame.push_number(1.0)?;
        frame.push_number(0.0)?;
    }
    Ok(0)
}

/// `pcall`: an error that a command has raised, a table, becomes its text, as scripts expect since
/// before errors were tables.
pub(crate) fn pcall(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() == 0 {
        return Err(Raise::Argument(1, "value expected".into()));
    }
    let called = frame.call(frame.top() - 1, -1);
    if called.is_err() {
        let error = frame.top();
        if frame.kind(error) == Kind::Table
            && matches!(frame.push_field(error, "err")?, Kind::String | Kind::Number)
        {
            frame.replace(error);
        }
        frame.truncate(error);
    }
    frame.push_boolean(called.is_ok())?;
    frame.insert(1);
    Ok(frame.top())
}

/// Compiles source text for `load` and `loadstring`: the function, or nil and what is wrong.
fn compile(frame: &mut Frame<'_>, source: &[u8], name: &[u8]) -> Outcome {
    let end = name.iter().position(|&byte| byte == 0).unwrap_or(name.len());
    let name = CString::new(&name[..end]).unwrap_or_default();
    match frame.compile(source, &name) {
        Ok(()) => Ok(1),
        Err(Raise::Value) => {
            frame.push_nil()?;
            frame.insert(frame.top() - 1);
            Ok(2)
        }
        Err(raise) => Err(raise),
    }
}

/// The second argument, or what the chunk is called without it.
fn chunk_name(frame: &mut Frame<'_>, default: &[u8]) -> Result<Vec<u8>, Raise> {
    match frame.kind(2) {
        Kind::None | Kind::Nil => Ok(default.to_vec()),
        _ => Ok(frame.expect_bytes(2)?.to_vec()),
    }
}

/// `loadstring(text [, name])`: source text only, no compiled code.
pub(crate) fn loadstring(frame: &mut Frame<'_>) -> Outcome {
    let source = frame.expect_bytes(1)?.to_vec();
    let name = chunk_name(frame, &source)?;
    compile(frame, &source, &name)
}

/// `load(function [, name])`: the function gives the text piece by piece.
pub(crate) fn load(frame: &mut Frame<'_>) -> Outcome {
    if frame.kind(1) != Kind::Function {
        return Err(Raise::wrong_type(frame, 1, "function"));
    }
    let name = chunk_name(frame, b"=(load)")?;
    let top = frame.top();
    let mut source = Vec::new();
    loop {
        let held = name.len() + source.len();
        frame.count_value(held)?;
        frame.push_copy(1)?;
        if frame.holding(held, |frame| frame.call(0, 1)).is_err() {
            frame.push_nil()?;
            frame.insert(frame.top() - 1);
            return Ok(2);
        }
        match frame.kind(top + 1) {
            Kind::Nil => break,
            Kind::String | Kind::Number => {
                let piece = frame.expect_bytes(top + 1)?;
                if piece.is_empty() {
                    break;
                }
                source.extend_from_slice(piece);
            }
            _ => {
                frame.push_nil()?;
                frame.push_bytes("reader function must return a string")?;
                return Ok(2);
            }
        }
        if source.len() > LONGEST_LOAD {
            return Err(Raise::NO_MEMORY);
        }
        frame.truncate(top);
    }
    compile(frame, &source, &name)
}

/// Bytes that `load` gathers at most.
const LONGEST_LOAD: usize = 256 << 20;
