//! XINFO: what a stream, its groups and their consumers are like.

use super::{
    READ, STREAM, VARIES, full, limit, no_group_of, now, reply_entry, reply_id,
    shown_consumer_count, shown_consumers, unfit,
};
use tessera_collections::{Entries, Group, Stream, StreamBody, StreamId};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db, FoundAs};
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags};

pub(super) const XINFO: CommandEntry = CommandEntry::new("xinfo", -2, container)
    .doc(STREAM, "5.0.0", "Depends on subcommand.", "Inspects streams.", "")
    .subcommands(&[
        CommandEntry::new("consumers", 4, consumers).flags(READ).keys(2, 2, 1).tips(VARIES).doc(
            STREAM,
            "5.0.0",
            "O(N) for N consumers",
            "Returns the consumers of a group.",
            "key group",
        ),
        CommandEntry::new("groups", 3, groups).flags(READ).keys(2, 2, 1).doc(
            STREAM,
            "5.0.0",
            "O(N) for N groups",
            "Returns the consumer groups of a stream.",
            "key",
        ),
        CommandEntry::new("help", 2, show_help).flags(Flags::LOADING.union(Flags::STALE)).doc(
            STREAM,
            "5.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("stream", -3, stream).flags(READ).keys(2, 2, 1).doc(
            STREAM,
            "5.0.0",
            "O(1); with FULL, O(N) for N items returned",
            "Describes a stream; FULL includes entries and groups.",
            "key [FULL [COUNT count]]",
        ),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "XINFO",
        &[
            "CONSUMERS <key> <group>",
            "    The consumers of a group.",
            "GROUPS <key>",
            "    The groups of a stream.",
            "STREAM <key> [FULL [COUNT <count>]]",
            "    The stream itself; FULL with entries, groups and what is pending, of each",
            "    at most <count> (10 by default, 0 for all).",
        ],
    );
    Ok(())
}

fn find<'g, 'w: 'g, 'k: 'g>(
    db: &'g mut Db<'w, 'k>,
    args: Args<'_>,
) -> Result<FoundAs<'g, 'w, Stream>, Fail> {
    db.read_as::<Stream>(db.key(args.at(2), 0))?.ok_or(Fail::NoSuchKey)
}

/// A number, or nothing if it is not known.
pub(super) fn reply_known(reply: &mut Reply, number: Option<i64>) {
    match number {
        Some(number) => reply.integer(number),
        None => reply.null(),
    }
}

/// The name of a part of a reply, and a number.
pub(super) fn reply_number(reply: &mut Reply, name: &str, number: u64) {
    reply.bulk(name.as_bytes());
    reply.integer(number as i64);
}

/// The name of a part of a reply, and an id.
pub(super) fn reply_named_id(reply: &mut Reply, name: &str, id: StreamId) {
    reply.bulk(name.as_bytes());
    reply_id(reply, id);
}

/// A group's progress: three parts of a reply.
pub(super) fn reply_progress(reply: &mut Reply, entries: &Entries, group: &Group) {
    reply_named_id(reply, "last-delivered-id", group.last_id);
    reply.bulk(b"entries-read");
    reply_known(reply, group.entries_read.map(|read| read as i64));
    reply.bulk(b"lag");
    reply_known(reply, group.lag(entries).map(|lag| lag as i64));
}

fn consumers(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let now = now(cx);
    let found = find(db, args)?;
    let stream = found.get();
    let group = stream.groups.get(args.at(3)).ok_or_else(|| no_group_of(args.at(2), args.at(3)))?;
    let reply = &mut *cx.reply;
    reply.array(shown_consumer_count(group));
    for consumer in shown_consumers(group) {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(consumer.name());
        reply_number(reply, "pending", consumer.pending() as u64);
        reply.bulk(b"idle");
        reply.integer(now.saturating_sub(consumer.seen).max(0));
        reply.bulk(b"inactive");
        reply.integer(consumer.active.map_or(-1, |active| now.saturating_sub(active)));
    }
    Ok(())
}

fn groups(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = find(db, args)?;
    let (stream, reply) = (found.get(), &mut *cx.reply);
    reply.array(stream.groups.len());
    for (name, group) in &stream.groups {
        reply.map(6);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_number(reply, "consumers", shown_consumer_count(group) as u64);
        reply_number(reply, "pending", group.pending() as u64);
        reply_progress(reply, &stream.entries, group);
    }
    Ok(())
}

fn stream(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    const DEFAULT_COUNT: usize = 10;
    let found = find(db, args)?;
    let unfit = || unfit("XINFO", args.at(1));
    let count = match args.len() {
        3 => None,
        4 if args.is(3, "full") => Some(DEFAULT_COUNT),
        6 if args.is(3, "full") && args.is(4, "count") => match integer(args.at(5))? {
            0 => Some(usize::MAX),
            count if count < 0 => Some(DEFAULT_COUNT),
            count => Some(limit(count)),
        },
        _ => return Err(unfit()),
    };
    let stream = found.get();
    match count {
        None => reply_short(cx.reply, &stream, cx.now),
        Some(count) => full::reply_full(cx.reply, &stream, count, cx.now),
    }
    Ok(())
}

/// The beginning of both forms, behind which `more` parts follow. Only a stream with idempotent
/// producers tells of these: older clients refuse parts that they do not know.
pub(super) fn reply_common(reply: &mut Reply, stream: &StreamBody, more: usize, now: Millis) {
    let entries = &stream.entries;
    reply.map(7 + more + stream.idempotence.as_ref().map_or(0, |_| 6));
    let nodes = entries.nodes() as u64;
    reply_number(reply, "length", entries.len());
    // There is no radix tree here; these are the nodes with entries, and one above them.
    reply_number(reply, "radix-tree-keys", nodes);
    reply_number(reply, "radix-tree-nodes", nodes + 1);
    reply_named_id(reply, "last-generated-id", entries.last_id());
    reply_named_id(reply, "max-deleted-entry-id", entries.max_deleted_id());
    reply_number(reply, "entries-added", entries.added());
    reply_named_id(reply, "recorded-first-entry-id", entries.first_id());
    if let Some(known) = &stream.idempotence {
        let (producers, records) = known.tracked(now.0);
        reply_number(reply, "idmp-duration", known.retention().seconds);
        reply_number(reply, "idmp-maxsize", known.retention().records);
        reply_number(reply, "pids-tracked", producers);
        reply_number(reply, "iids-tracked", records);
        reply_number(reply, "iids-added", known.added);
        reply_number(reply, "iids-duplicates", known.duplicates);
    }
}

fn reply_short(reply: &mut Reply, stream: &StreamBody, now: Millis) {
    let entries = &stream.entries;
    reply_common(reply, stream, 3, now);
    reply_number(reply, "groups", stream.groups.len() as u64);
    let edges = [
        (&b"first-entry"[..], entries.range(StreamId::MIN, StreamId::MAX).next()),
        (b"last-entry", entries.range_back(StreamId::MIN, StreamId::MAX).next()),
    ];
    for (name, entry) in edges {
        reply.bulk(name);
        match entry {
            Some(entry) => reply_entry(reply, &entry),
            None => reply.null(),
        }
    }
}
