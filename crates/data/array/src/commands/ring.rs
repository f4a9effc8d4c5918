//! The commands that use the cursor.

use super::read::reply_range;
use super::write::{last_of, set_all};
use super::{SYNTAX, answer, is, reply_unsigned, store, unsigned};
use crate::value::Value;
use crate::{Array, INDEX_MAX};
use tessera_collections::canonical_integer;
use tessera_datatype::{Call, Done, Error};

impl Array {
    /// The index at which ARINSERT writes, unless the indexes are used up.
    pub(super) fn next_index(&self) -> Option<u64> {
        (self.cursor <= INDEX_MAX).then_some(self.cursor)
    }

    /// The index of the newest element of an array that is not empty. It may be a gap.
    fn newest_index(&self) -> u64 {
        self.cursor.checked_sub(1).unwrap_or_else(|| self.len() - 1)
    }

    /// Whether the elements are in the wrong places for a ring of this size: it has become smaller,
    /// or it has become larger after the cursor has wrapped around.
    fn needs_resize(&self, size: u64) -> bool {
        let len = self.len();
        size < len || size > len && (1..len).contains(&self.cursor)
    }

    /// The newest elements, at most `size` and up to the first gap, in their order from index 0.
    fn resized(&self, size: u64) -> Array {
        let len = self.len();
        let newest = self.newest_index() % len;
        let size = size.min(len);
        let newer = self.run_down_from(newest, size);
        let older = if newer > newest { self.run_down_from(len - 1, size - newer) } else { 0 };
        let mut ring = Array::default();
        for (last, count) in [(len - 1, older), (newest, newer)] {
            if count > 0 {
                self.elements.visit(last + 1 - count, last, &mut |_, value| {
                    ring.elements.set(ring.cursor, value);
                    ring.cursor += 1;
                    true
                });
            }
        }
        ring
    }

    /// The number of consecutive elements that end at an index, up to `most`.
    fn run_down_from(&self, last: u64, most: u64) -> u64 {
        let mut count = 0;
        self.elements.visit(last, 0, &mut |index, _| {
            let continues = count < most && index == last - count;
            count += u64::from(continues);
            continues
        });
        count
    }
}

pub(super) fn arinsert(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let values = &args[2..];
    store(call, args[1], "arinsert", values.len(), &|array, _| {
        let last = last_of(array.cursor, values.len());
        let last = last.ok_or(Error::new("ERR insert index overflow"))?;
        set_all(array, array.cursor, values);
        array.cursor = last + 1;
        Ok(last)
    })
}

pub(super) fn arring(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let size = match canonical_integer(args[2]) {
        Some(size @ 1..) => size as u64,
        Some(_) => return Err(Error::new("ERR size must be positive")),
        None => return Err(Error::new("ERR invalid size")),
    };
    let values = &args[3..];
    store(call, args[1], "arring", values.len(), &|array, _| {
        if array.needs_resize(size) {
            *array = array.resized(size);
        }
        for text in values {
            let index = array.cursor % size;
            array.elements.set(index, Value::of(text));
            array.cursor = index + 1;
        }
        Ok(array.cursor - 1)
    })
}

pub(super) fn arnext(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer(call, args[1], &mut |array, reply| {
        match array.map_or(Some(0), Array::next_index) {
            Some(index) => reply_unsigned(reply, index),
            None => reply.null(),
        }
        Ok(())
    })
}

pub(super) fn arseek(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let cursor = unsigned(args[2])?;
    let moved = call.edit(args[1], |array: &mut Array, cx| {
        array.cursor = cursor;
        cx.changed(1);
        cx.notify("arseek", args[1]);
        Ok(())
    })?;
    call.cx().reply().integer(moved.is_some().into());
    Ok(())
}

pub(super) fn arlastitems(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let count = canonical_integer(args[2]).ok_or(Error::new("ERR invalid COUNT"))?;
    if count <= 0 {
        call.cx().reply().array(0);
        return Ok(());
    }
    let is_newest_first = match args[3..] {
        [] => false,
        [word] if is(word, "REV") => true,
        [_] => return Err(SYNTAX),
        _ => return Err(Error::Arity),
    };
    answer(call, args[1], &mut |array, reply| {
        let count = array.map_or(0, Array::count).min(count as u64);
        reply.array(count as usize);
        let Some(array) = array else { return Ok(()) };
        // The indexes run down from the newest, and continue at the array's end after 0.
        let newest = array.newest_index();
        let newer = count.min(newest + 1);
        let mut runs = [(array.len() - 1, count - newer), (newest, newer)];
        if is_newest_first {
            runs.reverse();
        }
        for (last, count) in runs.into_iter().filter(|&(_, count)| count > 0) {
            let first = last + 1 - count;
            let (start, end) = if is_newest_first { (last, first) } else { (first, last) };
            reply_range(Some(array), start, end, reply);
        }
        Ok(())
    })
}
