//! Moving members with their scores from one sorted set to another.

use super::pop::{End, count_option};
use super::{
    ADD, Condition, SORTED_SET, Tally, add_one, bounds, limits, notify_changed, notify_deleted,
    reply_score,
};
use std::collections::BTreeSet;
use tessera_collections::sorted_set::ScoreRange;
use tessera_collections::{Collection, DoubleText, SortedSet};
use tessera_engine::{Blocked, CommandEntry, Cx, Db, Key, Served, deadline_in_seconds};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

const USES: &[KeyUse] = &[KeyUse::RW_ACCESS_DELETE, KeyUse::RW_UPDATE];
const COST: &str = "O(M log(N)) to move M of N members";

pub(super) const ZMOVE: CommandEntry =
    CommandEntry::new("zmove", -4, zmove).flags(ADD).keys(1, 2, 1).uses(USES).doc(
        SORTED_SET,
        "8.12.0",
        COST,
        "Moves members from an end or a score range to another sorted set.",
        "source destination <MIN|MAX|BYSCORE min max> [COUNT count]",
    );
pub(super) const BZMOVE: CommandEntry = CommandEntry::new("bzmove", -5, bzmove)
    .flags(ADD.union(Flags::BLOCKING))
    .keys(1, 2, 1)
    .uses(USES)
    .doc(
        SORTED_SET,
        "8.12.0",
        COST,
        "Like ZMOVE from an end, but waits for a member.",
        "source destination <MIN|MAX> timeout-float [COUNT count]",
    );
pub(super) const ZMOVEMEMBER: CommandEntry =
    CommandEntry::new("zmovemember", -6, zmovemember).flags(ADD).keys(1, 2, 1).uses(USES).doc(
        SORTED_SET,
        "8.12.0",
        COST,
        "Moves the given members to another sorted set.",
        "source destination [NX|XX] MEMBERS nummembers member...",
    );

/// The members that ZMOVE or one of its variants asks for.
#[derive(Clone, Debug)]
pub enum SortedSetMove<'a> {
    /// A number of members from an end.
    End(End, usize),
    /// A number of members from the low end of a range.
    Scores(ScoreRange, usize),
    /// These members, each once.
    Members {
        /// Their names.
        names: Vec<&'a [u8]>,
        /// XX or NX: a member moves only if the destination has it, or does not.
        in_destination: Option<bool>,
    },
}

/// A member with its score.
type Scored = (Vec<u8>, f64);

impl<'a> SortedSetMove<'a> {
    /// Reads the arguments of the command `name`, except for a timeout.
    ///
    /// # Errors
    /// If they are not valid.
    pub fn parse(name: &'static str, args: Args<'a>) -> Result<SortedSetMove<'a>, Fail> {
        if name == "zmovemember" {
            return SortedSetMove::parse_members(args);
        }
        let is_by_score = name == "zmove" && args.is(3, "byscore");
        let end = if is_by_score { None } else { Some(End::parse(args, 3)?) };
        let options = if is_by_score { 6 } else { 4 + usize::from(name == "bzmove") };
        if args.len() != options && args.len() != options + 2 {
            return Err(Fail::Arity(name.into()));
        }
        let count = count_option(args, options)?;
        Ok(match end {
            Some(end) => SortedSetMove::End(end, count.unwrap_or(1)),
            None => {
                let range = bounds::scores(args.at(4), args.at(5))?;
                SortedSetMove::Scores(range, count.unwrap_or(i64::MAX as usize))
            }
        })
    }

    fn parse_members(args: Args<'a>) -> Result<SortedSetMove<'a>, Fail> {
        let mut names = Vec::new();
        let mut is_nx = false;
        let mut is_xx = false;
        let mut at = 3;
        while at < args.len() {
            if args.is(at, "members") && names.is_empty() && at + 1 < args.len() {
                let count = integer(args.at(at + 1)).ok().and_then(|it| usize::try_from(it).ok());
                let count = count.filter(|&count| count > 0);
                let count =
                    count.ok_or(Fail::text("ERR Number of members must be a positive integer"))?;
                if count > args.len() - at - 2 {
                    let text = "ERR The `num-members` parameter must match the number of arguments";
                    return Err(Fail::text(text));
                }
                let mut seen = BTreeSet::new();
                names.extend(args.from(at + 2).take(count).filter(|&name| seen.insert(name)));
                at += 1 + count;
            } else if args.is(at, "nx") && !is_nx {
                is_nx = true;
            } else if args.is(at, "xx") && !is_xx {
                is_xx = true;
            } else {
                return Err(Fail::Syntax);
            }
            at += 1;
        }
        if names.is_empty() {
            return Err(Fail::Syntax);
        }
        if is_nx && is_xx {
            return Err(Fail::text("ERR XX and NX options at the same time are not compatible"));
        }
        Ok(SortedSetMove::Members { names, in_destination: (is_nx || is_xx).then_some(is_xx) })
    }

    /// The command that removes the members from the source. Its name is also the event.
    fn removal(&self) -> &'static str {
        if let SortedSetMove::End(end, _) = self { end.command() } else { "zrem" }
    }

    /// The removal and the addition that move these members, each with the text of its score.
    pub fn writes<'m>(
        &self,
        [source, destination]: [&[u8]; 2],
        members: impl ExactSizeIterator<Item = (&'m [u8], Vec<u8>)> + Clone,
    ) -> [Vec<Vec<u8>>; 2] {
        let mut remove = vec![self.removal().to_ascii_uppercase().into_bytes(), source.to_vec()];
        match self {
            SortedSetMove::End(..) => remove.push(members.len().to_string().into_bytes()),
            _ => remove.extend(members.clone().map(|(member, _)| member.to_vec())),
        }
        let mut add = vec![b"ZADD".to_vec(), destination.to_vec()];
        add.extend(members.flat_map(|(member, score)| [score, member.to_vec()]));
        [remove, add]
    }

    /// The members of the source that are asked for, in the order of the reply.
    fn select(&self, source: &SortedSet) -> Vec<Scored> {
        let (ranks, count, reverse) = match self {
            SortedSetMove::End(end, count) => (0..source.len(), count, *end == End::Max),
            SortedSetMove::Scores(range, count) => (source.ranks_by_score(range), count, false),
            SortedSetMove::Members { names, .. } => {
                let scored = |name: &&[u8]| source.score(name).map(|score| (name.to_vec(), score));
                return names.iter().filter_map(scored).collect();
            }
        };
        let members = source.range(ranks, reverse).take(*count);
        members.map(|(member, score)| (member.to_vec(), score)).collect()
    }

    /// Moves the members and replies with them. False: there are none.
    fn run(
        &self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        source: Key<'_>,
        destination: Key<'_>,
    ) -> Result<bool, Fail> {
        let found = db.find_as::<SortedSet>(source)?.filter(|_| source.bytes != destination.bytes);
        let Some(mut members) = found.map(|found| self.select(&found.get())) else {
            return Ok(false);
        };
        // The destination's error is a text, so that it reaches a waiting client.
        let found =
            db.find_as::<SortedSet>(destination).map_err(|it| Fail::text(it.to_string()))?;
        if let SortedSetMove::Members { in_destination: Some(wanted), .. } = *self {
            let has = |name: &[u8]| found.as_ref().is_some_and(|it| it.get().score(name).is_some());
            members.retain(|(name, _)| has(name) == wanted);
        }
        if members.is_empty() {
            return Ok(false);
        }
        remove_all(db, cx, source, &members, self.removal())?;
        add_all(db, cx, destination, &members)?;
        cx.propagate_many(|| {
            let text = |score| DoubleText::default().format(score).as_bytes().to_vec();
            let members = members.iter().map(|(member, score)| (&member[..], text(*score)));
            self.writes([source.bytes, destination.bytes], members).into()
        });
        cx.reply.array(members.len());
        for (member, score) in &members {
            cx.reply.array(2);
            cx.reply.bulk(member);
            reply_score(cx.reply, *score);
        }
        Ok(true)
    }
}

fn remove_all(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    key: Key<'_>,
    members: &[Scored],
    event: &'static str,
) -> Done {
    let mut found = db.find_as::<SortedSet>(key)?.ok_or(Fail::NoSuchKey)?;
    notify_changed(cx, key.bytes, event, members.len() as u64);
    if members.len() == found.get().len() {
        found.delete();
        notify_deleted(cx, key.bytes);
        return Ok(());
    }
    for (member, _) in members {
        let seat = found.get().find(member);
        found.edit().remove(member, seat);
    }
    Ok(())
}

fn add_all(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, key: Key<'_>, members: &[Scored]) -> Done {
    let (limits, mut tally) = (limits(cx.config), Tally::default());
    let mut found = db.find_or_make(key, SortedSet::new)?;
    if found.get().is_empty() {
        cx.notify_new(key.bytes);
    }
    for (member, score) in members {
        add_one(&mut found, member, *score, Condition::default(), limits, &mut tally)?;
    }
    if tally.added + tally.updated > 0 {
        notify_changed(cx, key.bytes, "zadd", tally.added + tally.updated);
    }
    Ok(())
}

fn move_or_null(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, name: &'static str) -> Done {
    let (source, destination) = (db.key(args.at(1), 0), db.key(args.at(2), 1));
    if !SortedSetMove::parse(name, args)?.run(db, cx, source, destination)? {
        cx.reply.null_array();
    }
    Ok(())
}

fn zmove(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_null(db, cx, args, "zmove")
}

fn zmovemember(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_or_null(db, cx, args, "zmovemember")
}

/// Moves members from an end as soon as there are some.
struct Move {
    end: End,
    count: usize,
    destination: Box<[u8]>,
}

impl Blocked for Move {
    fn serve(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
    ) -> Result<Served, Fail> {
        let destination = db.place(&self.destination);
        let has_moved = SortedSetMove::End(self.end, self.count).run(db, cx, key, destination)?;
        Ok(if has_moved { Served::Yes } else { Served::No })
    }

    fn also_locks(&self) -> Option<&[u8]> {
        Some(&self.destination)
    }
}

fn bzmove(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let what = SortedSetMove::parse("bzmove", args)?;
    let deadline = deadline_in_seconds(args.at(4), cx.now)?;
    match what {
        SortedSetMove::End(end, count) if args.at(1) != args.at(2) => {
            let operation = Move { end, count, destination: args.at(2).into() };
            cx.serve_or_block(db, &[db.key(args.at(1), 0)], deadline, operation)
        }
        // Nothing ever moves from a key to itself, so waiting would be in vain.
        _ => move_or_null(db, cx, args, "bzmove"),
    }
}
