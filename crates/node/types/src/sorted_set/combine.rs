//! ZUNION, ZINTER, ZDIFF, their storing forms, and ZINTERCARD.

use super::combined::{Aggregate, Combined, Input, Source, count_common};
use super::{ADD, READ, SORTED_SET, STORE, counted_keys, natural, reply_members, store};
use std::ops::Range;
use tessera_collections::{DoubleText, SortedSet, parse_double};
use tessera_engine::exec::scratch::Scratch;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyPlace, KeyUse, Keys};

const SOURCES: &[(KeyPlace, KeyUse)] = &[(KeyPlace::Counted(1), KeyUse::RO_ACCESS)];
const STORED: &[(KeyPlace, KeyUse)] =
    &[(KeyPlace::At(1), KeyUse::OW_UPDATE), (KeyPlace::Counted(2), KeyUse::RO_ACCESS)];

/// About the bytes that a member of a result takes, in a table and then in a list.
const MEMBER_BYTES: usize = 80;

const UNION_COST: &str = "O(N + M log(M)) for M results from N members";
const INTER_COST: &str = "O(N*K + M log(M)) for M results from K sets, the smallest of size N";
const DIFF_COST: &str = "O(N*K + M log(M)) for M results from K sets, the first of size N";

pub(super) const ZUNION: CommandEntry = CommandEntry::new("zunion", -3, zunion).flags(READ).doc(
        SORTED_SET,
        "6.2.0",
        UNION_COST,
        "Returns the members found in any of the sorted sets.",
        "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM|MIN|MAX|COUNT>] [WITHSCORES]",
    ).finds_keys(Keys::Search { find: |args| Ok(sources(args, 1, "zunion")?.collect()), specs: SOURCES });
pub(super) const ZINTER: CommandEntry = CommandEntry::new("zinter", -3, zinter).flags(READ).doc(
        SORTED_SET,
        "6.2.0",
        INTER_COST,
        "Returns the members common to all sorted sets.",
        "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM|MIN|MAX|COUNT>] [WITHSCORES]",
    ).finds_keys(Keys::Search { find: |args| Ok(sources(args, 1, "zinter")?.collect()), specs: SOURCES });
pub(super) const ZDIFF: CommandEntry = CommandEntry::new("zdiff", -3, zdiff)
    .flags(READ)
    .doc(
        SORTED_SET,
        "6.2.0",
        DIFF_COST,
        "Returns the members found only in the first sorted set.",
        "numkeys key [key ...] [WITHSCORES]",
    )
    .finds_keys(Keys::Search {
        find: |args| Ok(sources(args, 1, "zdiff")?.collect()),
        specs: SOURCES,
    });
pub(super) const ZINTERCARD: CommandEntry = CommandEntry::new("zintercard", -3, zintercard)
    .flags(READ)
    .doc(
        SORTED_SET,
        "7.0.0",
        "O(N*K) for K sets, the smallest of size N",
        "Counts the members common to all sorted sets.",
        "numkeys key [key ...] [LIMIT limit]",
    )
    .finds_keys(Keys::Search {
        find: |args| Ok(sources(args, 1, "zintercard")?.collect()),
        specs: SOURCES,
    });
pub(super) const ZUNIONSTORE: CommandEntry = CommandEntry::new("zunionstore", -4, zunionstore).flags(ADD).uses(STORE).doc(
        SORTED_SET,
        "2.0.0",
        UNION_COST,
        "Stores the result of ZUNION.",
        "destination-key numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM|MIN|MAX|COUNT>]",
    ).finds_keys(Keys::Search { find: |args| with_destination(args, "zunionstore"), specs: STORED });
pub(super) const ZINTERSTORE: CommandEntry = CommandEntry::new("zinterstore", -4, zinterstore).flags(ADD).uses(STORE).doc(
        SORTED_SET,
        "2.0.0",
        INTER_COST,
        "Stores the result of ZINTER.",
        "destination-key numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM|MIN|MAX|COUNT>]",
    ).finds_keys(Keys::Search { find: |args| with_destination(args, "zinterstore"), specs: STORED });
pub(super) const ZDIFFSTORE: CommandEntry = CommandEntry::new("zdiffstore", -4, zdiffstore)
    .flags(ADD)
    .uses(STORE)
    .doc(
        SORTED_SET,
        "6.2.0",
        DIFF_COST,
        "Stores the result of ZDIFF.",
        "destination-key numkeys key [key ...]",
    )
    .finds_keys(Keys::Search { find: |args| with_destination(args, "zdiffstore"), specs: STORED });

/// The operation on the inputs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// The positions of the inputs, whose number stands at `at`.
fn sources(args: Args<'_>, at: usize, command: &'static str) -> Result<Range<usize>, Fail> {
    counted_keys(args, at, |arg| match usize::try_from(integer(arg)?) {
        Ok(count) if count > 0 => Ok(count),
        _ => {
            let text = format!("ERR at least 1 input key is needed for '{command}' command");
            Err(Fail::text(text))
        }
    })
}

/// The positions of the destination and of the inputs.
fn with_destination(args: Args<'_>, command: &'static str) -> Result<Vec<usize>, Fail> {
    Ok(std::iter::once(1).chain(sources(args, 2, command)?).collect())
}

/// The options behind the keys.
#[derive(Default)]
struct Options {
    /// The position of the first weight.
    weights: Option<usize>,
    aggregate: Aggregate,
    /// AGGREGATE COUNT of Redis 8.8 stands among them, which older replicas must not get.
    names_count: bool,
    with_scores: bool,
    limit: usize,
}

/// The options that a command has.
#[derive(Clone, Copy, Default)]
struct Allowed {
    weights: bool,
    scores: bool,
    limit: bool,
}

fn options(args: Args<'_>, keys: &Range<usize>, allowed: Allowed) -> Result<Options, Fail> {
    let (mut options, mut at) = (Options::default(), keys.end);
    while at < args.len() {
        let left = args.len() - at;
        if allowed.weights && left > keys.len() && args.is(at, "weights") {
            options.weights = Some(at + 1);
            at += keys.len();
            for weight in at + 1 - keys.len()..=at {
                parse_double(args.at(weight))
                    .ok_or(Fail::text("ERR weight value is not a float"))?;
            }
        } else if allowed.weights && left >= 2 && args.is(at, "aggregate") {
            at += 1;
            options.aggregate = match () {
                () if args.is(at, "sum") => Aggregate::Sum,
                () if args.is(at, "min") => Aggregate::Min,
                () if args.is(at, "max") => Aggregate::Max,
                () if args.is(at, "count") => Aggregate::Count,
                () => return Err(Fail::Syntax),
            };
            options.names_count |= options.aggregate == Aggregate::Count;
        } else if allowed.scores && args.is(at, "withscores") {
            options.with_scores = true;
        } else if allowed.limit && left >= 2 && args.is(at, "limit") {
            at += 1;
            options.limit = natural(args.at(at), "ERR LIMIT can't be negative")?;
        } else {
            return Err(Fail::Syntax);
        }
        at += 1;
    }
    Ok(options)
}

/// The inputs, side by side. `first` is the ordinal of the first among the command's keys.
fn inputs<'g>(
    db: &'g mut Db<'_, '_>,
    args: Args<'_>,
    keys: Range<usize>,
    first: usize,
    weights: Option<usize>,
) -> Result<Vec<Input<'g>>, Fail> {
    let places: Vec<_> =
        keys.enumerate().map(|(index, at)| db.key(args.at(at), first + index)).collect();
    let entries = db.read_many(&places);
    let weight = |index: usize| {
        weights.and_then(|weights| parse_double(args.at(weights + index))).unwrap_or(1.0)
    };
    entries
        .into_iter()
        .enumerate()
        .map(|(index, entry)| Ok(Input { source: Source::of(entry)?, weight: weight(index) }))
        .collect()
}

/// Reads inputs and options. A value of the wrong type comes before a mistake in the options, as in
/// Redis.
fn prepare<'g>(
    db: &'g mut Db<'_, '_>,
    args: Args<'_>,
    keys: Range<usize>,
    first: usize,
    allowed: Allowed,
) -> Result<(Vec<Input<'g>>, Options), Fail> {
    let options = options(args, &keys, allowed);
    let weights = options.as_ref().ok().and_then(|options| options.weights);
    let inputs = inputs(db, args, keys, first, weights)?;
    Ok((inputs, options?))
}

fn combine<'a>(
    operation: Operation,
    inputs: &'a mut [Input<'_>],
    aggregate: Aggregate,
) -> Combined<'a> {
    match operation {
        Operation::Union => Combined::union(inputs, aggregate),
        Operation::Intersection => Combined::intersection(inputs, aggregate),
        Operation::Difference => Combined::difference(inputs),
    }
}

fn send_reply(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    name: &'static str,
    operation: Operation,
) -> Done {
    let keys = sources(args, 1, name)?;
    let weights = operation != Operation::Difference;
    let allowed = Allowed { weights, scores: true, limit: false };
    let (mut inputs, options) = prepare(db, args, keys, 0, allowed)?;
    let mut lengths = inputs.iter().map(|input| input.source.len());
    let most = match operation {
        Operation::Union => lengths.sum(),
        Operation::Intersection => lengths.min().unwrap_or(0),
        Operation::Difference => lengths.next().unwrap_or(0),
    };
    let _scratch = Scratch::of(cx, most * MEMBER_BYTES)?;
    let combined = combine(operation, &mut inputs, options.aggregate);
    reply_members(cx.reply, combined.iter(), options.with_scores);
    Ok(())
}

fn keep(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    name: &'static str,
    operation: Operation,
) -> Done {
    let keys = sources(args, 2, name)?;
    let weights = operation != Operation::Difference;
    let allowed = Allowed { weights, scores: false, limit: false };
    let (mut inputs, options) = prepare(db, args, keys, 1, allowed)?;
    let set = combine(operation, &mut inputs, options.aggregate).to_set(cx.config);
    drop(inputs);
    if options.names_count {
        cx.propagate_many(|| as_commands(args.at(1), &set));
    }
    store(db, cx, db.key(args.at(1), 0), set, name, 1);
    Ok(())
}

/// The commands that put a sorted set into the place of whatever a key holds.
fn as_commands(key: &[u8], set: &SortedSet) -> Vec<Vec<Vec<u8>>> {
    /// Members of one ZADD.
    const MEMBERS: usize = 1024;
    let mut commands = vec![vec![b"DEL".to_vec(), key.to_vec()]];
    let mut members = set.iter().peekable();
    while members.peek().is_some() {
        let mut add = vec![b"ZADD".to_vec(), key.to_vec()];
        for (member, score) in members.by_ref().take(MEMBERS) {
            add.extend([DoubleText::default().format(score).as_bytes().to_vec(), member.to_vec()]);
        }
        commands.push(add);
    }
    commands
}

fn zunion(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, "zunion", Operation::Union)
}

fn zinter(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, "zinter", Operation::Intersection)
}

fn zdiff(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, "zdiff", Operation::Difference)
}

fn zunionstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    keep(db, cx, args, "zunionstore", Operation::Union)
}

fn zinterstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    keep(db, cx, args, "zinterstore", Operation::Intersection)
}

fn zdiffstore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    keep(db, cx, args, "zdiffstore", Operation::Difference)
}

fn zintercard(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let keys = sources(args, 1, "zintercard")?;
    let allowed = Allowed { limit: true, ..Allowed::default() };
    let (mut inputs, options) = prepare(db, args, keys, 0, allowed)?;
    // LIMIT 0 is none.
    let limit = if options.limit == 0 { usize::MAX } else { options.limit };
    cx.reply.integer(count_common(&mut inputs, limit) as i64);
    Ok(())
}
