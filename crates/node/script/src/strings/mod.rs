//! Functions of the library `string` that are ours: those with patterns, and `rep`, since Lua's own
//! cannot be interrupted.

mod pattern;

use crate::lua::{Frame, Kind, Outcome, Raise};
use pattern::{Capture, Fault, Matcher};

/// The longest string that a function makes.
const LONGEST: usize = 512 << 20;

/// A match: where it is, and what it has captured.
struct Found {
    start: usize,
    end: usize,
    captures: Vec<Capture>,
}

/// The first match of the pattern (argument 2) in the text (argument 1) from `from` on.
fn search(
    frame: &mut Frame<'_>,
    from: usize,
    pattern_from: usize,
    is_anchored: bool,
) -> Result<Option<Found>, Raise> {
    let (found, steps) = {
        let (text, pattern) = (frame.bytes(1), frame.bytes(2));
        let (text, pattern) = (text.unwrap_or_default(), pattern.unwrap_or_default());
        let goes_on = || frame.goes_on();
        let mut matcher = Matcher::new(text, &pattern[pattern_from..], &goes_on);
        let mut start = from;
        let found = loop {
            match matcher.match_at(start) {
                Ok(Some(end)) => {
                    break Ok(Some(Found { start, end, captures: matcher.captures().to_vec() }));
                }
                Ok(None) if start < text.len() && !is_anchored => start += 1,
                Ok(None) => break Ok(None),
                Err(fault) => break Err(fault),
            }
        };
        (found, matcher.steps())
    };
    frame.spend(steps)?;
    match found {
        Ok(found) => Ok(found),
        Err(Fault::Pattern(what)) => Err(Raise::text(what)),
        Err(Fault::Killed) => {
            frame.let_others_run()?;
            Ok(None)
        }
    }
}

/// Pushes one capture; the whole match if there is none and `index` is 0.
fn push_capture(frame: &mut Frame<'_>, found: &Found, index: usize) -> Result<(), Raise> {
    match found.captures.get(index) {
        Some(&Capture::Part(start, end)) => frame.push_part(1, start, end),
        Some(&Capture::Position(at)) => frame.push_number((at + 1) as f64),
        Some(Capture::Open(_)) => Err(Raise::text("unfinished capture")),
        None if index == 0 => frame.push_part(1, found.start, found.end),
        None => Err(Raise::text("invalid capture index")),
    }
}

/// Pushes all captures, or the whole match if there are none. Gives their number.
fn push_captures(frame: &mut Frame<'_>, found: &Found) -> Outcome {
    let count = found.captures.len().max(1);
    (0..count).try_for_each(|index| push_capture(frame, found, index))?;
    Ok(count as i32)
}

/// The third argument of `find` and `match`, where to begin, from 0 on.
fn beginning(frame: &Frame<'_>) -> Result<usize, Raise> {
    let len = frame.len(1);
    let from = match frame.kind(3) {
        Kind::None | Kind::Nil => 1,
        _ => frame.expect_number(3)? as i64,
    };
    Ok(match from {
        1.. => (from as usize - 1).min(len),
        0 => 0,
        _ => len.saturating_sub(from.unsigned_abs() as usize),
    })
}

/// `string.find(text, pattern [, from [, plain]])`.
fn find(frame: &mut Frame<'_>) -> Outcome {
    frame.expect_bytes(1)?;
    frame.expect_bytes(2)?;
    let from = beginning(frame)?;
    let pattern = frame.bytes(2).unwrap_or_default();
    let is_plain = frame.truth(4) || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    if is_plain {
        let text = &frame.bytes(1).unwrap_or_default()[from..];
        let (at, len) = (memchr::memmem::find(text, pattern), pattern.len());
        let Some(at) = at else {
            frame.push_nil()?;
            return Ok(1);
        };
        frame.push_number((from + at + 1) as f64)?;
        frame.push_number((from + at + len) as f64)?;
        return Ok(2);
    }
    let Some(found) = search_anchored(frame, from)? else {
        frame.push_nil()?;
        return Ok(1);
    };
    frame.push_number((found.start + 1) as f64)?;
    frame.push_number(found.end as f64)?;
    match found.captures.len() {
        0 => Ok(2),
        _ => Ok(push_captures(frame, &found)? + 2),
    }
}

/// As [`search`]; `^` at the beginning of the pattern holds the match to `from`.
fn search_anchored(frame: &mut Frame<'_>, from: usize) -> Result<Option<Found>, Raise> {
    let is_anchored = frame.bytes(2).is_some_and(|pattern| pattern.first() == Some(&b'^'));
    search(frame, from, usize::from(is_anchored), is_anchored)
}

/// `string.match(text, pattern [, from])`.
fn match_first(frame: &mut Frame<'_>) -> Outcome {
    frame.expect_bytes(1)?;
    frame.expect_bytes(2)?;
    let from = beginning(frame)?;
    match search_anchored(frame, from)? {
        Some(found) => push_captures(frame, &found),
        None => {
            frame.push_nil()?;
            Ok(1)
        }
    }
}

/// A step of `string.gmatch` (`sandbox.lua`): text, pattern and where to begin. Gives where to go
/// on, and the captures.
fn match_next(frame: &mut Frame<'_>) -> Outcome {
    frame.expect_bytes(1)?;
    frame.expect_bytes(2)?;
    let from = frame.expect_number(3)? as usize;
    if from > frame.len(1) {
        return Ok(0);
    }
    let Some(found) = search(frame, from, 0, false)? else { return Ok(0) };
    let next = found.end + usize::from(found.end == found.start);
    frame.push_number(next as f64)?;
    Ok(push_captures(frame, &found)? + 1)
}

/// `string.gsub(text, pattern, replacement [, most])`.
fn gsub(frame: &mut Frame<'_>) -> Outcome {
    frame.expect_bytes(1)?;
    frame.expect_bytes(2)?;
    match frame.kind(3) {
        Kind::Number | Kind::String | Kind::Table | Kind::Function => {}
        _ => return Err(Raise::wrong_type(frame, 3, "string/function/table")),
    }
    let len = frame.len(1);
    let most = match frame.kind(4) {
        Kind::None | Kind::Nil => usize::MAX,
        _ => (frame.expect_number(4)? as i64).max(0) as usize,
    };
    let is_anchored = frame.bytes(2).is_some_and(|pattern| pattern.first() == Some(&b'^'));
    let (mut result, mut at, mut count) = (Vec::new(), 0, 0);
    while count < most {
        let Some(found) = search(frame, at, usize::from(is_anchored), is_anchored)? else { break };
        result.extend_from_slice(&frame.bytes(1).unwrap_or_default()[at..found.start]);
        frame.check_room(result.len())?;
        count += 1;
        replace(frame, &found, &mut result)?;
        if result.len() > LONGEST {
            return Err(Raise::NO_MEMORY);
        }
        at = found.end;
        if found.end == found.start {
            // An empty match: the next byte stays, and the search goes on behind it.
            result.extend(frame.bytes(1).unwrap_or_default().get(at));
            at += 1;
        }
        if at > len || is_anchored {
            break;
        }
    }
    result.extend_from_slice(frame.bytes(1).unwrap_or_default().get(at..).unwrap_or_default());
    frame.push_bytes(result)?;
    frame.push_number(count as f64)?;
    Ok(2)
}

/// Appends what stands in the place of a match.
fn replace(frame: &mut Frame<'_>, found: &Found, result: &mut Vec<u8>) -> Result<(), Raise> {
    let top = frame.top();
    match frame.kind(3) {
        Kind::Function => {
            frame.push_copy(3)?;
            let args = push_captures(frame, found)?;
            frame.holding(result.len(), |frame| frame.call(args, 1))?;
        }
        Kind::Table => {
            frame.push_copy(3)?;
            push_capture(frame, found, 0)?;
            frame.holding(result.len(), |frame| frame.index(top + 1))?;
        }
        _ => {
            expand(frame, found, result)?;
            frame.truncate(top);
            return Ok(());
        }
    }
    let value = frame.top();
    match frame.kind(value) {
        Kind::String | Kind::Number => result.extend_from_slice(frame.expect_bytes(value)?),
        Kind::Nil | Kind::Boolean if !frame.truth(value) => {
            let text = frame.bytes(1).unwrap_or_default();
            result.extend_from_slice(&text[found.start..found.end]);
        }
        kind => {
            let text = format!("invalid replacement value (a {})", kind.name());
            return Err(Raise::text(text));
        }
    }
    frame.truncate(top);
    Ok(())
}

/// A replacement text, in which `%1` stands for a capture and `%0` for the match.
fn expand(frame: &mut Frame<'_>, found: &Found, result: &mut Vec<u8>) -> Result<(), Raise> {
    let replacement = frame.expect_bytes(3)?.to_vec();
    frame.spend(replacement.len())?;
    let mut bytes = replacement.into_iter();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            result.push(byte);
            continue;
        }
        frame.check_room(result.len())?;
        match bytes.next() {
            Some(b'0') => {
                let text = frame.bytes(1).unwrap_or_default();
                result.extend_from_slice(&text[found.start..found.end]);
            }
            Some(digit @ b'1'..=b'9') => {
                push_capture(frame, found, usize::from(digit - b'1'))?;
                result.extend_from_slice(frame.expect_bytes(frame.top())?);
                frame.pop();
            }
            other => result.extend(other),
        }
    }
    Ok(())
}

/// `string.rep(text, count)`.
fn rep(frame: &mut Frame<'_>) -> Outcome {
    let len = frame.expect_bytes(1)?.len();
    let count = (frame.expect_number(2)? as i64).max(0) as usize;
    if len.saturating_mul(count) > LONGEST {
        return Err(Raise::NO_MEMORY);
    }
    frame.check_room(len * count)?;
    // The text is built outside Lua, and then copied.
    frame.reserve_memory(2 * len * count)?;
    frame.spend(len * count)?;
    let repeated =
        if len == 0 { Vec::new() } else { frame.bytes(1).unwrap_or_default().repeat(count) };
    frame.push_bytes(repeated)?;
    Ok(1)
}

/// Puts the functions into the table at this place, the library `string`.
pub(crate) fn replace_functions(frame: &mut Frame<'_>, table: i32) -> Result<(), Raise> {
    frame.push_native(find)?;
    frame.set_field(table, "find")?;
    frame.push_native(match_first)?;
    frame.set_field(table, "match")?;
    frame.push_native(match_next)?;
    frame.set_field(table, "gmatch")?;
    frame.push_native(gsub)?;
    frame.set_field(table, "gsub")?;
    frame.push_native(rep)?;
    frame.set_field(table, "rep")
}
