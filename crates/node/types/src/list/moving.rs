//! Moving elements from one list to another.

use super::end::{positive, verb};
use super::read::reply_elements;
use super::{LIST, WRITE, drained, end_of, limits, notify_pushed, popped, reply_element};
use tessera_collections::{Collection, Direction, End, List, ListLimits, canonical_integer};
use tessera_engine::{CommandEntry, Cx, Db, Key};
use tessera_resp::Reply;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const USES: &[KeyUse] = &[KeyUse::RW_ACCESS_DELETE, KeyUse::RW_INSERT];

pub(super) const LMOVE: CommandEntry =
    CommandEntry::new("lmove", 5, lmove).flags(WRITE).keys(1, 2, 1).uses(USES).doc(
        LIST,
        "6.2.0",
        "O(1)",
        "Pops an element from one list and pushes it onto another.",
        "source destination <LEFT|RIGHT> <LEFT|RIGHT>",
    );
pub(super) const LMOVEM: CommandEntry =
    CommandEntry::new("lmovem", -5, lmovem).flags(WRITE).keys(1, 2, 1).uses(USES).doc(
        LIST,
        "8.10.0",
        "O(N) for N elements moved",
        "Moves several elements from one list to another.",
        "source destination <LEFT|RIGHT> <LEFT|RIGHT> [<COUNT count|EXACTLY count> <OBO|BULK>]",
    );
pub(super) const RPOPLPUSH: CommandEntry =
    CommandEntry::new("rpoplpush", 3, rpoplpush).flags(WRITE).keys(1, 2, 1).uses(USES).doc(
        LIST,
        "1.2.0",
        "O(1)",
        "Moves a list's last element to the head of another.",
        "source destination",
    );

/// The arguments of LMOVE or one of its variants.
#[derive(Clone, Copy, Debug)]
pub struct ListMove {
    pub(super) from: End,
    pub(super) to: End,
    /// The most elements that move.
    most: usize,
    /// No element moves unless the source has so many.
    pub least: usize,
    /// The elements arrive in the opposite of the order that they had in the source.
    pub reverses: bool,
    /// LMOVEM replies with an array, in the order of the destination.
    pub is_batch: bool,
}

impl ListMove {
    /// Reads the arguments of the command `name`, except for a timeout.
    ///
    /// # Errors
    /// If they are not valid.
    #[inline]
    pub fn parse(name: &str, args: Args<'_>) -> Result<ListMove, Fail> {
        let (from, to) = match name {
            "rpoplpush" | "brpoplpush" => (End::Right, End::Left),
            _ => (end_of(args, 3)?, end_of(args, 4)?),
        };
        let one = ListMove { from, to, most: 1, least: 1, reverses: false, is_batch: false };
        match name {
            "lmovem" => one.with_options(args.tail(5)),
            "blmovem" => one.with_options(args.tail(6)),
            _ => Ok(one),
        }
    }

    fn with_options(self, options: Args<'_>) -> Result<ListMove, Fail> {
        if options.is_empty() {
            return Ok(ListMove { is_batch: true, ..self });
        }
        let is_exact = options.is(0, "exactly");
        if options.len() != 3 || !is_exact && !options.is(0, "count") {
            return Err(Fail::Syntax);
        }
        let most = positive(options.at(1), "ERR count should be greater than 0")?;
        let is_one_by_one = options.is(2, "obo");
        if !is_one_by_one && !options.is(2, "bulk") {
            return Err(Fail::Syntax);
        }
        let least = if is_exact { most } else { 1 };
        let reverses = is_one_by_one && self.from == self.to;
        Ok(ListMove { most, least, reverses, is_batch: true, ..self })
    }

    /// The indexes with which LRANGE returns the elements that would move.
    pub fn range(&self) -> [i64; 2] {
        let most = self.most as i64;
        if self.from == End::Left { [0, most - 1] } else { [-most, -1] }
    }

    /// The push and the pop that move these elements, which are in the order of the destination.
    pub fn writes(&self, keys: [&[u8]; 2], elements: &[&[u8]]) -> [Vec<Vec<u8>>; 2] {
        let [source, destination] = keys;
        let name: &[u8] = if self.to == End::Left { b"LPUSH" } else { b"RPUSH" };
        let mut push = vec![name.to_vec(), destination.to_vec()];
        push.extend(elements.iter().map(|element| element.to_vec()));
        if self.to == End::Left {
            push[2..].reverse();
        }
        let mut pop = vec![verb(self.from).to_vec(), source.to_vec()];
        pop.extend(self.is_batch.then(|| elements.len().to_string().into_bytes()));
        [push, pop]
    }

    /// The reply if nothing moves.
    pub fn reply_nothing(&self, reply: &mut Reply) {
        if self.is_batch { reply.null_array() } else { reply.null() }
    }

    /// Moves the elements and replies with them. False: the source has too few.
    pub(super) fn run(
        &self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        source: Key<'_>,
        destination: Key<'_>,
    ) -> Result<bool, Fail> {
        let len = db.find_as::<List>(source)?.map_or(0, |found| found.get().len());
        if len < self.least {
            return Ok(false);
        }
        let is_rotation = source.bytes == destination.bytes;
        // The destination's error is a text, so that it reaches a waiting client. A plain type
        // error would be about the source, and the client would go on waiting.
        if !is_rotation && let Err(fail) = db.find_as::<List>(destination) {
            return Err(Fail::text(fail.to_string()));
        }
        let (count, limits, start) = (len.min(self.most), limits(cx), cx.reply.buf.len());
        let is_drained = count == len && !is_rotation;
        let mut found = db.find_as::<List>(source)?.ok_or(Fail::NoSuchKey)?;
        let mut list = found.edit();
        self.take(&mut list, count, limits, cx.reply);
        if is_rotation {
            self.put(&mut list, &cx.reply.buf[start..], limits);
        }
        list.shrink(limits);
        drop(list);
        if is_drained {
            found.delete();
        }
        let mut is_new = false;
        if !is_rotation {
            let mut found = db.find_or_make(destination, List::new)?;
            let mut list = found.edit();
            is_new = list.is_empty();
            self.put(&mut list, &cx.reply.buf[start..], limits);
        }
        if self.is_batch && cx.is_recorded() {
            let elements = replied_elements(&cx.reply.buf[start..]);
            let writes = self.logged([source.bytes, destination.bytes], &elements, len);
            cx.propagate_many(|| writes.into());
        }
        cx.changed(count as u64);
        notify_pushed(cx, self.to, destination, is_new);
        drained(cx, popped(self.from), source, is_drained);
        Ok(true)
    }

    /// Moves elements from the source into the reply.
    fn take(&self, list: &mut List, count: usize, limits: ListLimits, reply: &mut Reply) {
        if !self.is_batch {
            list.pop(self.from, limits, |element| reply_element(reply, element));
            return;
        }
        let first = if self.from == End::Left { 0 } else { list.len() - count };
        match self.reverses {
            true => reply_elements(reply, list, first + count - 1, count, Direction::Backward),
            false => reply_elements(reply, list, first, count, Direction::Forward),
        }
        list.remove_range(first, count, limits);
    }

    /// Adds the elements of the reply to the destination, so they need no other copy.
    fn put(&self, list: &mut List, replied: &[u8], limits: ListLimits) {
        if !self.is_batch {
            let bulk = split_line(replied).1;
            return list.push(self.to, std::iter::once(&bulk[..bulk.len() - 2]), limits);
        }
        let mut elements = replied_elements(replied);
        if self.to == End::Left {
            elements.reverse();
        }
        list.push(self.to, elements.iter().copied(), limits);
    }

    /// The commands that the log gets for a move out of a list of `len` elements.
    fn logged(&self, keys: [&[u8]; 2], elements: &[&[u8]], len: usize) -> [Vec<Vec<u8>>; 2] {
        if keys[0] != keys[1] || self.from != self.to {
            return self.writes(keys, elements);
        }
        if elements.len() < len {
            let [push, pop] = self.writes(keys, elements);
            return [pop, push];
        }
        // Popping all elements first would delete the key, and its expiry with it.
        let from = if self.to == End::Left { End::Right } else { End::Left };
        ListMove { from, ..*self }.writes(keys, elements)
    }
}

fn lmove(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_null(db, cx, ListMove::parse("lmove", args)?, args)
}

fn lmovem(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_null(db, cx, ListMove::parse("lmovem", args)?, args)
}

fn rpoplpush(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_null(db, cx, ListMove::parse("rpoplpush", args)?, args)
}

fn move_or_null(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, what: ListMove, args: Args<'_>) -> Done {
    let (source, destination) = (db.key(args.at(1), 0), db.key(args.at(2), 1));
    if !what.run(db, cx, source, destination)? {
        what.reply_nothing(cx.reply);
    }
    Ok(())
}

/// The digits in the first line of a reply, and the bytes behind that line.
fn split_line(reply: &[u8]) -> (&[u8], &[u8]) {
    let end = reply.iter().position(|&byte| byte == b'\r').expect("it was just written");
    (&reply[1..end], &reply[end + 2..])
}

/// The strings of an array that [`reply_elements`] has written.
fn replied_elements(array: &[u8]) -> Vec<&[u8]> {
    let mut elements = Vec::new();
    let mut rest = split_line(array).1;
    while !rest.is_empty() {
        let (digits, bytes) = split_line(rest);
        let len = canonical_integer(digits).expect("it was just written") as usize;
        elements.push(&bytes[..len]);
        rest = &bytes[len + 2..];
    }
    elements
}
