//! The common part of SCAN, HSCAN, SSCAN and ZSCAN: cursor, options, and a reply whose length shows
//! only at the end.
//!
//! A handler reads the cursor, finds the value, reads the options, then either shows all elements
//! of a compact value with [`Page::show`] and answers cursor 0, or walks through its table with
//! [`Page::walk`]:
//!
//! ```text
//! let cursor = element_scan::cursor(args.at(2))?;
//! let Some(found) = db.read_as::<Set>(key)? else { return element_scan::empty(cx.reply) };
//! let options = Options::parse(args, 3, Scanned::Set)?;
//! let mut page = Page::begin(cx, &options);
//! let next = match table_of(&found) {
//!     None => { found.for_each(|member| { page.show(member); }); 0 }
//!     Some(table) => page.walk(cursor, |page, cursor| table.scan(cursor, |item| { page.show(item.key()); })),
//! };
//! page.end(next);
//! ```
//!
//! The order of a table depends on the process's hash seed. A client of the proxy port does not
//! notice that its key has changed nodes, so its cursors carry a mark of that order. A node with
//! another order starts over.
//!
//! ```text
//! cursor: mark (21) | position (32)       so that a double holds it
//! ```

use std::hash::{DefaultHasher, Hasher};
use tessera_config::Glob;
use tessera_engine::Cx;
use tessera_resp::Reply;
use tessera_slot::Slot;
use tessera_table::values::{integer, slot};
use tessera_table::{Args, Done, Fail};

const MARK_BITS: u32 = 21;
const POSITION_BITS: u32 = 32;

/// The mark of this process's order of elements. It is never 0, and does not reveal the seed.
fn order_mark() -> u64 {
    let mut digest = DefaultHasher::new();
    digest.write_u64(tessera_collections::hasher::hasher().hash(b"order mark").0);
    (digest.finish() >> (u64::BITS - MARK_BITS)).max(1)
}

/// The collection that is scanned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scanned {
    /// The keys of a database.
    Keys,
    /// The same, slot by slot, by CLUSTERSCAN.
    KeysOfCluster,
    /// The members of a set.
    Set,
    /// The fields of a hash.
    Hash,
    /// The members of a sorted set.
    SortedSet,
}

/// The options.
#[derive(Debug)]
pub struct Options<'a> {
    /// COUNT: about how many elements are looked at.
    pub count: usize,
    /// MATCH, unless it matches everything.
    pub pattern: Option<Glob>,
    /// TYPE: only keys of this type.
    pub kind: Option<&'a [u8]>,
    /// NOVALUES, NOSCORES: fields without values, members without scores.
    pub(crate) bare: bool,
    /// SLOT: only keys of this slot.
    pub slot: Option<Slot>,
}

/// The name of a type, if there is one of that name.
fn known_type(name: &[u8]) -> Result<&[u8], Fail> {
    const TYPES: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];
    let mut all = TYPES.into_iter().chain(super::modules::type_names());
    if all.any(|known| known.as_bytes().eq_ignore_ascii_case(name)) {
        return Ok(name);
    }
    let name = String::from_utf8_lossy(name);
    Err(Fail::text(format!("ERR unknown type name '{name}'")))
}

/// The pattern that elements must match; `None` for `*`, which any element matches.
pub fn pattern(arg: &[u8]) -> Option<Glob> {
    (arg != b"*").then(|| Glob::new(arg, false))
}

/// A cursor as strict as Redis reads it: an unsigned number without sign, spaces or leading zeros.
pub fn cursor(arg: &[u8]) -> Result<u64, Fail> {
    let invalid = || Fail::text("ERR invalid cursor");
    let text = std::str::from_utf8(arg).map_err(|_| invalid())?;
    let number: u64 = text.parse().map_err(|_| invalid())?;
    if itoa::Buffer::new().format(number) == text { Ok(number) } else { Err(invalid()) }
}

impl<'a> Options<'a> {
    /// Reads the options, which begin at argument `at`.
    pub fn parse(args: Args<'a>, mut at: usize, scanned: Scanned) -> Result<Options<'a>, Fail> {
        let mut options = Options { count: 10, pattern: None, kind: None, bare: false, slot: None };
        let is_of_keys = matches!(scanned, Scanned::Keys | Scanned::KeysOfCluster);
        while at < args.len() {
            let value = args.get(at + 1);
            match value {
                Some(value) if args.is(at, "count") => {
                    options.count = match integer(value)? {
                        number if number < 1 => return Err(Fail::Syntax),
                        number => usize::try_from(number).unwrap_or(usize::MAX),
                    };
                }
                Some(value) if args.is(at, "match") => options.pattern = pattern(value),
                Some(value) if args.is(at, "type") && is_of_keys => {
                    options.kind = Some(known_type(value)?);
                }
                Some(value) if args.is(at, "slot") && scanned == Scanned::KeysOfCluster => {
                    if options.slot.replace(slot(value)?).is_some() {
                        return Err(Fail::text("ERR SLOT option can only be specified once"));
                    }
                }
                _ => {
                    options.bare = Self::is_bare(args, at, scanned)?;
                    at += 1;
                    continue;
                }
            }
            at += 2;
        }
        Ok(options)
    }

    fn is_bare(args: Args<'_>, at: usize, scanned: Scanned) -> Result<bool, Fail> {
        if args.is(at, "novalues") {
            return match scanned {
                Scanned::Hash => Ok(true),
                _ => Err(Fail::text("ERR NOVALUES option can only be used in HSCAN")),
            };
        }
        if args.is(at, "noscores") {
            return match scanned {
                Scanned::SortedSet => Ok(true),
                _ => Err(Fail::text("ERR NOSCORES option can only be used in ZSCAN")),
            };
        }
        Err(Fail::Syntax)
    }

    /// Whether an element matches the pattern.
    #[inline]
    pub(crate) fn wants(&self, element: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(element))
    }
}

/// Replies to the scan of a key that is not there.
pub(crate) fn empty(reply: &mut Reply) -> Done {
    reply.array(2);
    reply.bulk(b"0");
    reply.array(0);
    Ok(())
}

/// A reply under way: the elements are written straight into the reply, what stands before them is
/// put there at the end.
pub(crate) struct Page<'r, 'a> {
    reply: &'r mut Reply,
    options: &'r Options<'a>,
    start: usize,
    shown: usize,
    seen: usize,
    /// The mark in the cursors of a proxy port's client.
    mark: Option<u64>,
}

impl<'r, 'a> Page<'r, 'a> {
    /// Begins a reply.
    pub(crate) fn begin(cx: &'r mut Cx<'_>, options: &'r Options<'a>) -> Page<'r, 'a> {
        let start = cx.reply.buf.len();
        let mark = cx.session.remote.is_some().then(order_mark);
        Page { reply: cx.reply, options, start, shown: 0, seen: 0, mark }
    }

    /// Looks at an element: whether it matches, and has been written. Its score or value goes to
    /// [`Page::add`].
    #[inline]
    pub(crate) fn show(&mut self, element: &[u8]) -> bool {
        self.seen += 1;
        let wanted = self.options.wants(element);
        if wanted {
            self.add(element);
        }
        wanted
    }

    /// Whether values or scores are to be added.
    #[inline]
    pub(crate) fn wants_more(&self) -> bool {
        !self.options.bare
    }

    /// Adds the value or score of the element just shown.
    #[inline]
    pub(crate) fn add(&mut self, text: &[u8]) {
        self.reply.bulk(text);
        self.shown += 1;
    }

    /// Steps through a table until about COUNT elements have been looked at, or ten times as many
    /// steps were taken. `step` shows the elements at a cursor and gives the next one. Gives the
    /// cursor to go on with.
    pub(crate) fn walk(
        &mut self,
        mut cursor: u64,
        mut step: impl FnMut(&mut Self, u64) -> u64,
    ) -> u64 {
        if let Some(mark) = self.mark {
            let is_same_order = cursor >> POSITION_BITS == mark;
            cursor = if is_same_order { cursor % (1 << POSITION_BITS) } else { 0 };
        }
        let limit = self.options.count.saturating_mul(10);
        let mut steps = 0usize;
        loop {
            cursor = step(self, cursor);
            steps += 1;
            if cursor == 0 {
                return 0;
            }
            if self.seen >= self.options.count || steps > limit {
                return self.mark.map_or(cursor, |mark| mark << POSITION_BITS | cursor);
            }
        }
    }

    /// Ends the reply with the next cursor.
    pub(crate) fn end(self, next: u64) {
        let mut head = Reply::new(self.reply.protocol);
        head.array(2);
        head.bulk(itoa::Buffer::new().format(next).as_bytes());
        head.array(self.shown);
        self.reply.buf.splice(self.start..self.start, head.buf);
    }
}
