//! Waiting for elements.

use super::end::{Many, counted_keys, many, many_keys, pop_one, take_many, verb};
use super::moving::{ListMove, USES};
use super::{LIST, TAKE, WRITE};
use tessera_collections::{End, List};
use tessera_engine::{Blocked, CommandEntry, Cx, Db, Handler, Key, Served, deadline_in_seconds};
use tessera_table::{Args, Done, Fail, Flags, KeyPlace, KeyUse, Keys};

const fn pop_command(name: &'static str, handler: Handler, summary: &'static str) -> CommandEntry {
    CommandEntry::new(name, -3, handler)
        .flags(TAKE.union(Flags::BLOCKING))
        .keys(1, -2, 1)
        .uses(&[KeyUse::RW_ACCESS_DELETE])
        .doc(LIST, "2.0.0", "O(N) for N keys", summary, "key [key ...] timeout")
}

pub(super) const BLPOP: CommandEntry =
    pop_command("blpop", blpop, "Pops the head of the first non-empty list, waiting if needed.");
pub(super) const BRPOP: CommandEntry =
    pop_command("brpop", brpop, "Pops the tail of the first non-empty list, waiting if needed.");
pub(super) const BLMPOP: CommandEntry = CommandEntry::new("blmpop", -5, blmpop)
    .finds_keys(Keys::Search {
        find: |args| Ok(counted_keys(args, 2)?.collect()),
        specs: &[(KeyPlace::Counted(2), KeyUse::RW_ACCESS_DELETE)],
    })
    .flags(TAKE.union(Flags::BLOCKING))
    .uses(&[KeyUse::RW_ACCESS_DELETE])
    .doc(
        LIST,
        "7.0.0",
        "O(N+M) for N keys and M elements popped",
        "Like LMPOP, but waits for an element.",
        "timeout numkeys key [key ...] <LEFT|RIGHT> [COUNT count]",
    );
pub(super) const BLMOVE: CommandEntry = CommandEntry::new("blmove", 6, blmove)
    .flags(WRITE.union(Flags::BLOCKING))
    .keys(1, 2, 1)
    .uses(USES)
    .doc(
        LIST,
        "6.2.0",
        "O(1)",
        "Like LMOVE, but waits for an element.",
        "source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout",
    );
pub(super) const BLMOVEM: CommandEntry = CommandEntry::new("blmovem", -6, blmovem)
    .flags(WRITE.union(Flags::BLOCKING))
    .keys(1, 2, 1)
    .uses(USES)
    .doc(
        LIST,
        "8.10.0",
        "O(N) for N elements moved",
        "Like LMOVEM, but waits for the elements.",
        "source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout \
         [<COUNT count|EXACTLY count> <OBO|BULK>]",
    );
pub(super) const BRPOPLPUSH: CommandEntry = CommandEntry::new("brpoplpush", 4, brpoplpush)
    .flags(WRITE.union(Flags::BLOCKING))
    .keys(1, 2, 1)
    .uses(USES)
    .doc(
        LIST,
        "2.2.0",
        "O(1)",
        "Like RPOPLPUSH, but waits for an element.",
        "source destination timeout",
    );

/// Takes one element, and answers it with its key.
struct TakeOne(End);

impl Blocked for TakeOne {
    fn serve(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
    ) -> Result<Served, Fail> {
        let Some(found) = db.find_as::<List>(key)? else { return Ok(Served::No) };
        cx.reply.array(2);
        cx.reply.bulk(key.bytes);
        pop_one(found, cx, key, self.0);
        cx.propagate_instead(|| vec![verb(self.0).to_vec(), key.bytes.to_vec()]);
        Ok(Served::Yes)
    }
}

/// Takes several elements of one key.
struct TakeMany(Many);

impl Blocked for TakeMany {
    fn serve(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
    ) -> Result<Served, Fail> {
        let Some(found) = db.find_as::<List>(key)? else { return Ok(Served::No) };
        take_many(found, cx, key, &self.0);
        Ok(Served::Yes)
    }
}

/// Moves elements.
struct Move {
    what: ListMove,
    destination: Box<[u8]>,
    /// BRPOPLPUSH, which is logged as RPOPLPUSH.
    is_legacy: bool,
}

impl Blocked for Move {
    fn serve(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
    ) -> Result<Served, Fail> {
        let destination = db.place(&self.destination);
        if !self.what.run(db, cx, key, destination)? {
            return Ok(Served::No);
        }
        if !self.what.is_batch {
            cx.propagate_instead(|| {
                let word = |end| if end == End::Left { &b"left"[..] } else { b"right" };
                let ends = [self.what.from, self.what.to].map(word);
                let (verb, ends): (&[u8], &[&[u8]]) =
                    if self.is_legacy { (b"RPOPLPUSH", &[]) } else { (b"LMOVE", &ends) };
                let keys = [verb, key.bytes, destination.bytes];
                keys.iter().chain(ends).map(|word| word.to_vec()).collect()
            });
        }
        Ok(Served::Yes)
    }

    fn also_locks(&self) -> Option<&[u8]> {
        Some(&self.destination)
    }
}

fn blpop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    take_or_wait(db, cx, End::Left, args)
}

fn brpop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    take_or_wait(db, cx, End::Right, args)
}

fn take_or_wait(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, end: End, args: Args<'_>) -> Done {
    let last = args.len() - 1;
    let deadline = deadline_in_seconds(args.at(last), cx.now)?;
    let keys: Vec<Key<'_>> =
        (1..last).enumerate().map(|(ordinal, at)| db.key(args.at(at), ordinal)).collect();
    cx.serve_or_block(db, &keys, deadline, TakeOne(end))
}

fn blmpop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let positions = many_keys(args, 2)?;
    let many = many(args, positions.end)?;
    let deadline = deadline_in_seconds(args.at(1), cx.now)?;
    let keys: Vec<Key<'_>> =
        positions.enumerate().map(|(ordinal, at)| db.key(args.at(at), ordinal)).collect();
    cx.serve_or_block(db, &keys, deadline, TakeMany(many))
}

fn blmove(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_wait(db, cx, args, "blmove")
}

fn blmovem(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_wait(db, cx, args, "blmovem")
}

fn brpoplpush(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_wait(db, cx, args, "brpoplpush")
}

fn move_or_wait(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, name: &str) -> Done {
    let (what, is_legacy) = (ListMove::parse(name, args)?, name == "brpoplpush");
    let deadline = deadline_in_seconds(args.at(if is_legacy { 3 } else { 5 }), cx.now)?;
    let key = db.key(args.at(1), 0);
    let mut operation = Move { what, destination: args.at(2).into(), is_legacy };
    if cx.may_block {
        return cx.serve_or_block(db, &[key], deadline, operation);
    }
    // Not the reply of a time-out: an element is missing, not a pair of key and element.
    if operation.serve(db, cx, key)? == Served::No {
        what.reply_nothing(cx.reply);
    }
    Ok(())
}
