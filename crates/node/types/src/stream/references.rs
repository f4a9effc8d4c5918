//! XDELEX and XACKDEL: deleting entries with regard to the groups that still refer to them.

use super::propagated::Propagated;
use super::{STREAM, WRITE_FAST, ids, notify};
use std::ops::Range;
use tessera_collections::{Stream, StreamBody, StreamId};
use tessera_engine::{CommandEntry, Cx, Db, FoundAs, Key};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyUse};

const COST: &str = "O(G log N) per ID, with G groups and N pending entries";

pub(super) const XDELEX: CommandEntry = CommandEntry::new("xdelex", -5, xdelex)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_DELETE])
    .doc(
        STREAM,
        "8.2.0",
        COST,
        "Deletes stream entries, with control over consumer group references.",
        "key [KEEPREF|DELREF|ACKED] IDS <numids id...>",
    );
pub(super) const XACKDEL: CommandEntry = CommandEntry::new("xackdel", -6, xackdel)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE.union(KeyUse::DELETE)])
    .doc(
        STREAM,
        "8.2.0",
        COST,
        "Acknowledges entries for a group and deletes them as XDELEX does.",
        "key group [KEEPREF|DELREF|ACKED] IDS <numids id...>",
    );

/// How a deletion treats the groups that refer to an entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum References {
    /// KEEPREF: the entry stays pending.
    #[default]
    Keep,
    /// DELREF: the entry is not pending any more.
    Delete,
    /// ACKED: the entry is not deleted while a group has to read or acknowledge it.
    Respect,
}

impl References {
    /// The option at `at`, if it is one of the three.
    pub(super) fn at(args: Args<'_>, at: usize) -> Option<References> {
        [
            ("keepref", References::Keep),
            ("delref", References::Delete),
            ("acked", References::Respect),
        ]
        .into_iter()
        .find_map(|(word, references)| args.is(at, word).then_some(references))
    }
}

/// Acknowledges an entry for every group that has it pending.
pub(super) fn forget(
    stream: &mut StreamBody,
    key: Key<'_>,
    id: StreamId,
    propagated: &mut Propagated,
) {
    let holding = stream.groups.iter().filter(|(_, group)| group.pending_at(id).is_some());
    let names: Vec<Box<[u8]>> = holding.map(|(name, _)| name.clone()).collect();
    for name in &names {
        stream.groups.get_mut(name).expect("it was seen").acknowledge(id);
        propagated.acknowledged(key, name, id);
    }
}

/// The policy, and the positions of the ids.
fn options(args: Args<'_>, mut at: usize) -> Result<(References, Range<usize>), Fail> {
    let (mut references, mut ids) = (None, None);
    while at < args.len() {
        if references.is_none() && References::at(args, at).is_some() {
            references = References::at(args, at);
            at += 1;
        } else if args.is(at, "ids") && at + 1 < args.len() {
            let count = integer(args.at(at + 1)).ok().filter(|&count| count > 0);
            let count = count.ok_or(Fail::text("ERR Number of IDs must be a positive integer"))?;
            at += 2;
            if count as u64 > (args.len() - at) as u64 {
                let text = "ERR The `numids` parameter must match the number of arguments";
                return Err(Fail::text(text));
            }
            ids = Some(at..at + count as usize);
            at += count as usize;
        } else {
            return Err(Fail::Syntax);
        }
    }
    let ids = ids.ok_or(Fail::text("ERR IDS option is required"))?;
    Ok((references.unwrap_or_default(), ids))
}

/// The reply about one id.
#[derive(Clone, Copy)]
enum Fate {
    Missing = -1,
    Deleted = 1,
    Needed = 2,
}

/// The work of one command.
struct Deletion<'a> {
    key: Key<'a>,
    /// The group of XACKDEL.
    group: Option<&'a [u8]>,
    references: References,
    deleted: Vec<StreamId>,
    propagated: Propagated,
}

impl Deletion<'_> {
    /// Deals with one id. It edits the stream only to change it, since WATCH sees every edit.
    fn apply(
        &mut self,
        found: &mut FoundAs<'_, '_, Stream>,
        cx: &mut Cx<'_>,
        id: StreamId,
    ) -> Fate {
        if let Some(name) = self.group {
            if found.get().groups[name].pending_at(id).is_none() {
                return Fate::Missing;
            }
            found.edit().groups.get_mut(name).expect("it was seen").acknowledge(id);
            self.propagated.acknowledged(self.key, name, id);
            cx.changed(1);
        }
        if self.references == References::Respect && found.get().is_needed(id) {
            return Fate::Needed;
        }
        if self.references == References::Delete
            && found.get().groups.values().any(|group| group.pending_at(id).is_some())
        {
            forget(&mut found.edit(), self.key, id, &mut self.propagated);
            cx.changed(1);
        }
        if found.get().entries.contains(id) {
            cx.changed(found.edit().entries.delete(&[id]));
            self.deleted.push(id);
        } else if self.group.is_none() {
            return Fate::Missing;
        }
        Fate::Deleted
    }
}

/// Both commands. `group`: that of XACKDEL.
fn delete(
    found: Option<FoundAs<'_, '_, Stream>>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    key: Key<'_>,
    group: Option<&[u8]>,
) -> Done {
    let (references, places) = options(args, 2 + usize::from(group.is_some()))?;
    let found =
        found.filter(|found| group.is_none_or(|name| found.get().groups.contains_key(name)));
    let Some(mut found) = found else {
        cx.reply.array(places.len());
        places.for_each(|_| cx.reply.integer(Fate::Missing as i64));
        return Ok(());
    };
    let ids = ids::within(args, places)?;
    let propagated = Propagated::new(cx);
    let mut deletion = Deletion { key, group, references, deleted: Vec::new(), propagated };
    cx.reply.array(ids.len());
    for id in ids {
        let fate = deletion.apply(&mut found, cx, id);
        cx.reply.integer(fate as i64);
    }
    if !deletion.deleted.is_empty() {
        notify(cx, "xdel", key);
        deletion.propagated.deleted(key, &deletion.deleted);
    }
    deletion.propagated.propagate(cx);
    Ok(())
}

fn xdelex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(1), 0);
    delete(db.find_as::<Stream>(key)?, cx, args, key, None)
}

fn xackdel(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(1), 0);
    delete(db.read_as::<Stream>(key)?, cx, args, key, Some(args.at(2)))
}
