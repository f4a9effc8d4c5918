//! XREADGROUP: entries for the consumers of a group.

use super::budget::ReadBudget;
use super::propagated::Propagated;
use super::read::{Question, key_positions, reply_stream, reply_streams};
use super::{STREAM, WRITE, ids, notify, now, owner, reply_entry, reply_entry_parts, reply_id};
use tessera_collections::{
    ConsumerId, Entries, Group, MAX_STREAM_COUNT, Pending, Stream, StreamBody, StreamEntry,
    StreamId,
};
use tessera_engine::{Blocked, CommandEntry, Cx, Db, Key, Served};
use tessera_resp::Reply;
use tessera_table::{Args, Done, Fail, Flags, KeyPlace, KeyUse, Keys};

pub(super) const XREADGROUP: CommandEntry = CommandEntry::new("xreadgroup", -7, xreadgroup)
    .finds_keys(Keys::Search {
        find: |args| Ok(key_positions(args).collect()),
        specs: &[(KeyPlace::HalfBehind("STREAMS", 4), KeyUse::RO_ACCESS)],
    })
    .flags(WRITE.union(Flags::BLOCKING))
    .uses(&[KeyUse::RO_ACCESS])
    .doc(
        STREAM,
        "5.0.0",
        "O(N) for N entries returned",
        "Delivers new or pending entries to a consumer, optionally waiting for them.",
        "GROUP <group consumer> [COUNT count] [MAXCOUNT count] [MAXSIZE size] [BLOCK milliseconds] \
     [CLAIM min-idle-time] [NOACK] STREAMS key... id...",
    );

/// The entries that a consumer wants of a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wish {
    /// `>`: what nobody has had yet.
    New,
    /// The entries that it has not acknowledged, behind this id.
    Again(StreamId),
}

impl Wish {
    fn parse(text: &[u8]) -> Result<Wish, Fail> {
        let meaningless = |word| {
            Err(Fail::text(format!(
                "ERR The {word} ID is meaningless in the context of XREADGROUP: you want to read the history of \
                 this consumer by specifying a proper ID, or use the > ID to get new messages. \
                 The {word} ID would just return an empty result set."
            )))
        };
        match text {
            b"$" => meaningless('$'),
            b"+" => meaningless('+'),
            b">" => Ok(Wish::New),
            text => match ids::id(text, 0)? {
                StreamId::MAX => Ok(Wish::New),
                id => Ok(Wish::Again(id)),
            },
        }
    }
}

/// The reading consumer, and its options.
struct Reader {
    group: Box<[u8]>,
    consumer: Box<[u8]>,
    count: usize,
    budget: ReadBudget,
    noack: bool,
    min_idle: Option<i64>,
}

/// The remaining budget of one reply, and the commands that the log gets for it.
struct Progress {
    budget: ReadBudget,
    propagated: Propagated,
}

fn xreadgroup(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let question = Question::parse(args, cx.now, true)?;
    let (group, consumer) =
        question.group.ok_or(Fail::text("ERR Missing GROUP option for XREADGROUP"))?;
    let reader = Reader {
        group: group.into(),
        consumer: consumer.into(),
        count: question.count,
        budget: question.budget,
        noack: question.noack,
        min_idle: question.min_idle,
    };
    // Everything is looked at before anything is changed.
    let mut wishes = Vec::new();
    for (key, id) in question.streams(db, args) {
        let found = db.read_as::<Stream>(key)?;
        found
            .filter(|found| found.get().groups.contains_key(group))
            .ok_or_else(|| reader.missing(key))?;
        wishes.push((key, Wish::parse(id)?));
    }
    if reader.read_all(db, cx, wishes.iter().copied())? == Served::Yes {
        return Ok(());
    }
    if let Some(deadline) = question.block {
        let keys: Vec<Key<'_>> = wishes.into_iter().map(|(key, _)| key).collect();
        cx.block(&keys, deadline, reader);
    } else {
        cx.reply.null_array();
    }
    Ok(())
}

impl Blocked for Reader {
    fn serve(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
    ) -> Result<Served, Fail> {
        self.serve_keys(db, cx, &[key])
    }

    /// Reads all streams, if one of them has something: one transaction may have fed several.
    fn serve_keys(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        keys: &[Key<'_>],
    ) -> Result<Served, Fail> {
        let mut any_news = false;
        for &key in keys {
            let found = db.find_as::<Stream>(key)?.ok_or_else(|| self.missing(key))?;
            let stream = found.get();
            let group = stream.groups.get(&self.group).ok_or_else(|| self.missing(key))?;
            any_news |= has_news(&stream.entries, group);
            // A group without the order has replaced the one that was read.
            let mut idle = self.idle(&stream.entries, group, now(cx));
            any_news |= self.min_idle.is_some()
                && (!group.is_ordered_by_time() || idle.next().is_some())
                && cx.engine.may_write_unasked(key.hash.slot(), cx.now);
        }
        match any_news {
            true => self.read_all(db, cx, keys.iter().map(|&key| (key, Wish::New))),
            false => Ok(Served::No),
        }
    }

    fn wants_deletion(&self) -> bool {
        true
    }

    fn waits_for_time(&self) -> bool {
        self.min_idle.is_some()
    }
}

/// Whether a stream has entries that the group has not read.
fn has_news(entries: &Entries, group: &Group) -> bool {
    entries.last_id() > group.last_id
        && entries.last_present().is_some_and(|last| last > group.last_id)
}

impl Reader {
    fn missing(&self, key: Key<'_>) -> Fail {
        let (key, group) =
            (String::from_utf8_lossy(key.bytes), String::from_utf8_lossy(&self.group));
        Fail::text(format!(
            "NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option"
        ))
    }

    /// Reads these streams, whose groups are there.
    fn read_all<'a>(
        &self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        wishes: impl Iterator<Item = (Key<'a>, Wish)>,
    ) -> Result<Served, Fail> {
        let (start, mut served) = (cx.reply.buf.len(), 0);
        let mut progress = Progress { budget: self.budget, propagated: Propagated::new(cx) };
        for (key, wish) in wishes {
            served += usize::from(self.read(db, cx, key, wish, &mut progress)?);
            if progress.budget.is_spent() {
                break;
            }
        }
        progress.propagated.propagate(cx);
        if served == 0 {
            return Ok(Served::No);
        }
        cx.reply.put_before(start, |reply| reply_streams(reply, served));
        Ok(Served::Yes)
    }

    /// Reads one stream, whose group is there. False: there was nothing to be answered, and nothing
    /// was.
    fn read(
        &self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        key: Key<'_>,
        wish: Wish,
        progress: &mut Progress,
    ) -> Result<bool, Fail> {
        let mut found = db.find_as::<Stream>(key)?.ok_or_else(|| self.missing(key))?;
        let mut stream = found.edit();
        let StreamBody { entries, groups, .. } = &mut **stream;
        let group = groups.get_mut(&self.group).ok_or_else(|| self.missing(key))?;
        let (consumer, is_new) = group.find_or_make(&self.consumer, now(cx));
        group.consumer_mut(consumer).seen = now(cx);
        if is_new {
            cx.changed(1);
            notify(cx, "xgroup-createconsumer", key);
        }
        let before = progress.propagated.len();
        if self.min_idle.is_some() {
            group.order_by_time();
        }
        let has_idle = self.idle(entries, group, now(cx)).next().is_some();
        let served = match wish {
            Wish::New if has_idle || has_news(entries, group) => {
                reply_stream(cx.reply, key.bytes);
                if is_new && self.noack {
                    progress.propagated.made(key, &self.group, &self.consumer);
                }
                self.deliver(cx, key, entries, group, consumer, progress);
                true
            }
            Wish::New => false,
            Wish::Again(id) => {
                reply_stream(cx.reply, key.bytes);
                self.repeat(cx, entries, group, consumer, id, &mut progress.budget);
                true
            }
        };
        if is_new && progress.propagated.len() == before {
            progress.propagated.made(key, &self.group, &self.consumer);
        }
        cx.changed(u64::from(served));
        Ok(served)
    }

    /// The pending entries that CLAIM takes, the oldest first.
    fn idle(
        &self,
        entries: &Entries,
        group: &Group,
        now: i64,
    ) -> impl Iterator<Item = (StreamId, Pending)> {
        let idle = self.min_idle.into_iter().flat_map(move |idle| group.idle_since(now - idle));
        idle.filter(|&(id, _)| entries.contains(id))
    }

    /// Replies with an entry; with CLAIM also how long it was idle and how often it was delivered.
    fn reply(&self, reply: &mut Reply, entry: &StreamEntry<'_>, idle: i64, deliveries: u64) {
        if self.min_idle.is_none() {
            return reply_entry(reply, entry);
        }
        reply.array(4);
        reply_entry_parts(reply, entry);
        reply.integer(idle);
        reply.integer(deliveries as i64);
    }

    /// Gives a consumer the entries that CLAIM takes, then those that nobody has had yet.
    fn deliver(
        &self,
        cx: &mut Cx<'_>,
        key: Key<'_>,
        entries: &Entries,
        group: &mut Group,
        consumer: ConsumerId,
        Progress { budget, propagated }: &mut Progress,
    ) {
        let (start, now) = (cx.reply.buf.len(), now(cx));
        let most = self.count.min(budget.entries);
        let claimed: Vec<_> = self.idle(entries, group, now).take(most).collect();
        let (mut len, mut moved) = (0, false);
        for (id, before) in claimed {
            if budget.is_spent() {
                break;
            }
            let entry = entries.range(id, id).next().expect("it was seen");
            let idle = now - owner(group, before).map_or(0, |_| before.time);
            budget.spend_on(cx.reply, |reply| self.reply(reply, &entry, idle, before.count));
            len += 1;
            let count = (before.count + 1).min(MAX_STREAM_COUNT);
            let pending = Pending { consumer, time: now, count };
            group.assign(id, pending);
            group.consumer_mut(consumer).active = Some(now);
            propagated.claimed(key, (&self.group, group), id, pending);
        }
        let new = group.last_id.next().into_iter();
        let new = new.flat_map(|first| entries.range(first, StreamId::MAX));
        for entry in new.take(self.count - len) {
            if budget.is_spent() {
                break;
            }
            moved |= group.advance(entries, entry.id);
            budget.spend_on(cx.reply, |reply| self.reply(reply, &entry, 0, 0));
            len += 1;
            if !self.noack {
                let pending = Pending { consumer, time: now, count: 1 };
                group.assign(entry.id, pending);
                group.consumer_mut(consumer).active = Some(now);
                propagated.claimed(key, (&self.group, group), entry.id, pending);
            }
        }
        if moved {
            propagated.moved(key, &self.group, group);
        }
        cx.reply.put_before(start, |reply| reply.array(len));
    }

    /// Gives a consumer once more what it has not acknowledged.
    fn repeat(
        &self,
        cx: &mut Cx<'_>,
        entries: &Entries,
        group: &mut Group,
        consumer: ConsumerId,
        behind: StreamId,
        budget: &mut ReadBudget,
    ) {
        let first = behind.next().unwrap_or(StreamId::MAX);
        let most = self.count.min(budget.entries);
        let ids: Vec<StreamId> = group.consumer(consumer).pending_from(first).take(most).collect();
        let (start, mut len) = (cx.reply.buf.len(), 0);
        for id in ids {
            if budget.is_spent() {
                break;
            }
            len += 1;
            match entries.range(id, id).next() {
                Some(entry) => {
                    budget.spend_on(cx.reply, |reply| reply_entry(reply, &entry));
                    group.deliver_again(id, now(cx));
                }
                // It is gone from the stream.
                None => budget.spend_on(cx.reply, |reply| {
                    reply.array(2);
                    reply_id(reply, id);
                    reply.null_array();
                }),
            }
        }
        cx.reply.put_before(start, |reply| reply.array(len));
    }
}
