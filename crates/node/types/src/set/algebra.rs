//! Intersection, union and difference.

use super::{READ, SET, WRITE, limits, reply_member, reply_set};
use std::ops::ControlFlow;
use tessera_collections::set::{Limits, algebra};
use tessera_collections::{Collection, Element, Set};
use tessera_engine::exec::scratch::Scratch;
use tessera_engine::{CommandEntry, Cx, Db, EventClass, Handler, Key};
use tessera_store::CollectionRef;
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyPlace, KeyUse, Keys};

const TIPS: &[&str] = &["nondeterministic_output_order"];
const MEET: &str = "O(N*M) for M sets, the smallest of size N";
const ALL: &str = "O(N) for N members in total";
const INTO: &[KeyUse] = &[KeyUse::OW_UPDATE, KeyUse::RO_ACCESS];

const fn count_command(name: &'static str, handler: Handler) -> CommandEntry {
    let specs = &[(KeyPlace::Counted(1), KeyUse::RO_ACCESS)];
    CommandEntry::new(name, -3, handler)
        .finds_keys(Keys::Search { find: counted_keys, specs })
        .flags(READ)
}

pub(super) const SINTER: CommandEntry = CommandEntry::new("sinter", -2, sinter)
    .flags(READ)
    .keys(1, -1, 1)
    .tips(TIPS)
    .doc(SET, "1.0.0", MEET, "Returns the members common to all sets.", "key [key ...]");
pub(super) const SINTERSTORE: CommandEntry = CommandEntry::new("sinterstore", -3, sinterstore)
    .flags(WRITE)
    .keys(1, -1, 1)
    .uses(INTO)
    .doc(SET, "1.0.0", MEET, "Stores the result of SINTER.", "destination key [key ...]");
pub(super) const SINTERCARD: CommandEntry = count_command("sintercard", sintercard).doc(
    SET,
    "7.0.0",
    MEET,
    "Counts the members common to all sets, up to a limit.",
    "numkeys key [key ...] [LIMIT limit]",
);
pub(super) const SUNIONCARD: CommandEntry = count_command("sunioncard", sunioncard).doc(
    SET,
    "8.10.0",
    ALL,
    "Counts the members found in any of the sets, up to a limit.",
    "numkeys key [key ...] [APPROX] [LIMIT limit]",
);
pub(super) const SDIFFCARD: CommandEntry = count_command("sdiffcard", sdiffcard).doc(
    SET,
    "8.10.0",
    ALL,
    "Counts the members found only in the first set, up to a limit.",
    "numkeys key [key ...] [LIMIT limit]",
);
pub(super) const SUNION: CommandEntry = CommandEntry::new("sunion", -2, sunion)
    .flags(READ)
    .keys(1, -1, 1)
    .tips(TIPS)
    .doc(SET, "1.0.0", ALL, "Returns the members found in any of the sets.", "key [key ...]");
pub(super) const SUNIONSTORE: CommandEntry = CommandEntry::new("sunionstore", -3, sunionstore)
    .flags(WRITE)
    .keys(1, -1, 1)
    .uses(INTO)
    .doc(SET, "1.0.0", ALL, "Stores the result of SUNION.", "destination key [key ...]");
pub(super) const SDIFF: CommandEntry = CommandEntry::new("sdiff", -2, sdiff)
    .flags(READ)
    .keys(1, -1, 1)
    .tips(TIPS)
    .doc(SET, "1.0.0", ALL, "Returns the members found only in the first set.", "key [key ...]");
pub(super) const SDIFFSTORE: CommandEntry = CommandEntry::new("sdiffstore", -3, sdiffstore)
    .flags(WRITE)
    .keys(1, -1, 1)
    .uses(INTO)
    .doc(SET, "1.0.0", ALL, "Stores the result of SDIFF.", "destination key [key ...]");

type Operand<'a> = Option<CollectionRef<'a, Set>>;

/// The command's keys from argument `start` on, of which that one is key number `ordinal`.
fn keys<'a>(db: &Db<'_, '_>, args: Args<'a>, start: usize, ordinal: usize) -> Vec<Key<'a>> {
    args.from(start).enumerate().map(|(index, key)| db.key(key, ordinal + index)).collect()
}

/// The sets, unless one of them is missing.
fn all_of<'a>(operands: &'a [Operand<'_>]) -> Option<Vec<&'a Set>> {
    operands.iter().map(Option::as_deref).collect()
}

/// The sets without those that are missing.
fn some_of<'a>(operands: &'a [Operand<'_>]) -> Vec<&'a Set> {
    operands.iter().filter_map(Option::as_deref).collect()
}

/// A way to combine sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Intersection,
    Union,
    Difference,
}

impl Operation {
    /// Calls `see` with up to `limit` members of the result, and returns their number.
    fn visit(self, sets: &[Operand<'_>], limit: usize, mut see: impl FnMut(Element<'_>)) -> usize {
        let mut count = 0;
        let see = |member: Element<'_>| {
            see(member);
            count += 1;
            if count < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        match (self, sets) {
            (Operation::Intersection, _) => {
                if let Some(mut sets) = all_of(sets) {
                    algebra::intersection(&mut sets, see);
                }
            }
            (Operation::Union, _) => algebra::union(&some_of(sets), see),
            (Operation::Difference, [Some(first), others @ ..]) => {
                algebra::difference(first, &mut some_of(others), see);
            }
            (Operation::Difference, _) => {}
        }
        count
    }

    /// Reserves the table of the members that [`Operation::visit`] has seen.
    fn reserve(self, cx: &mut Cx<'_>, sets: &[Operand<'_>]) -> Result<Scratch, Fail> {
        let has_table = self == Operation::Union && sets.len() > 1;
        let members: usize = sets.iter().flatten().filter(|_| has_table).map(|it| it.len()).sum();
        Scratch::of(cx, members * 2 * size_of::<Element<'_>>())
    }

    fn reply_members(self, db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
        let operands = db.read_many_as(&keys(db, args, 1, 0))?;
        let _scratch = self.reserve(cx, &operands)?;
        reply_set(cx.reply, |reply| {
            self.visit(&operands, usize::MAX, |member| reply_member(reply, member))
        });
        Ok(())
    }

    fn reply_count(self, db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
        let keys_end = 2 + key_count(args)?;
        let (mut limit, mut at) = (usize::MAX, keys_end);
        while at < args.len() {
            // APPROX allows an estimate, and the exact count is one.
            if self == Operation::Union && args.is(at, "approx") {
                at += 1;
                continue;
            }
            let value = args.get(at + 1).filter(|_| args.is(at, "limit")).ok_or(Fail::Syntax)?;
            let number = integer(value).ok().and_then(|limit| usize::try_from(limit).ok());
            limit = match number.ok_or(Fail::text("ERR LIMIT can't be negative"))? {
                0 => usize::MAX,
                limit => limit,
            };
            at += 2;
        }
        let operands = db.read_many_as(&keys(db, args.head(keys_end), 2, 0))?;
        let _scratch = self.reserve(cx, &operands)?;
        cx.reply.integer(self.visit(&operands, limit, |_| {}) as i64);
        Ok(())
    }
}

/// The number of keys that SINTERCARD or its like says it has.
fn key_count(args: Args<'_>) -> Result<usize, Fail> {
    let count = integer(args.at(1)).ok().filter(|&count| count > 0);
    let count = count.ok_or(Fail::text("ERR numkeys should be greater than 0"))?;
    usize::try_from(count)
        .ok()
        .filter(|&count| count <= args.len() - 2)
        .ok_or(Fail::text("ERR Number of keys can't be greater than number of args"))
}

/// A count of keys that cannot be is for the handler to complain about.
fn counted_keys(args: Args<'_>) -> Result<Vec<usize>, Fail> {
    Ok(key_count(args).map_or(Vec::new(), |count| (2..2 + count).collect()))
}

fn sinter(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Intersection.reply_members(db, cx, args)
}

fn sunion(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Union.reply_members(db, cx, args)
}

fn sdiff(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Difference.reply_members(db, cx, args)
}

fn sintercard(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Intersection.reply_count(db, cx, args)
}

fn sunioncard(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Union.reply_count(db, cx, args)
}

fn sdiffcard(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    Operation::Difference.reply_count(db, cx, args)
}

/// Stores what `make` makes of the sets; `None` is the empty set.
fn store(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    event: &'static str,
    make: impl FnOnce(&[Operand<'_>], &Limits) -> Option<Set>,
) -> Done {
    let operands = db.read_many_as(&keys(db, args, 2, 1))?;
    let result = make(&operands, &limits(cx)).filter(|set| !set.is_empty());
    drop(operands);
    let destination = db.key(args.at(1), 0);
    cx.reply.integer(result.as_ref().map_or(0, Set::len) as i64);
    let Some(result) = result else {
        if let Some(found) = db.find(destination) {
            found.delete();
            cx.changed(1);
            cx.notify(EventClass::Generic, "del", destination.bytes);
        }
        return Ok(());
    };
    let old = db.put(destination, result);
    cx.changed(1);
    cx.notify_stored(destination.bytes, old, Set::KIND);
    cx.notify(EventClass::Set, event, destination.bytes);
    Ok(())
}

fn sinterstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    store(db, cx, args, "sinterstore", |operands, limits| {
        Some(algebra::intersection_set(&mut all_of(operands)?, limits))
    })
}

fn sunionstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    store(db, cx, args, "sunionstore", |operands, limits| {
        Some(algebra::union_set(&some_of(operands), limits))
    })
}

fn sdiffstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    store(db, cx, args, "sdiffstore", |operands, limits| {
        let (first, others) = operands.split_first()?;
        Some(algebra::difference_set(first.as_deref()?, &mut some_of(others), limits))
    })
}
