//! XADD.

use super::ids::NewId;
use super::producers::{self, Message, Sender};
use super::propagated::{Propagated, text};
use super::trim::{Kept, Trim, TrimOptions};
use super::{STREAM, VARIES, WRITE_FAST, notify, reply_id};
use tessera_collections::{Stream, StreamId, StreamLimits};
use tessera_engine::{CommandEntry, Cx, Db, FoundAs, Key};
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

pub(super) const XADD: CommandEntry = CommandEntry::new("xadd", -5, xadd)
    .flags(WRITE_FAST.union(Flags::DENYOOM))
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .tips(VARIES)
    .doc(
        STREAM,
        "5.0.0",
        "O(1), plus O(N) for N entries trimmed",
        "Appends an entry, creating the stream if needed.",
        "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer-id|IDMP <producer-id idempotent-id>] \
         [<MAXLEN|MINID> [=|~] threshold [LIMIT count]] <*|id> <field value>...",
    );

/// How large nodes may become.
fn limits(cx: &Cx<'_>) -> StreamLimits {
    let data = &cx.config.data;
    StreamLimits {
        node_bytes: usize::try_from(data.stream_node_max_bytes.0).unwrap_or(usize::MAX),
        node_entries: data.stream_node_max_entries,
    }
}

struct Options<'a> {
    no_make: bool,
    trim: Option<Trim>,
    sender: Option<Sender<'a>>,
    /// It has options of Redis 8, which older replicas must not get.
    is_new_form: bool,
    id: NewId,
    /// The position of the id; fields and values are behind it.
    id_at: usize,
}

fn options<'a>(args: Args<'a>, cx: &Cx<'_>) -> Result<Options<'a>, Fail> {
    let (mut no_make, mut trim, mut sender, mut at) = (false, TrimOptions::default(), None, 2);
    while at < args.len() && args.at(at) != b"*" {
        if let Some(next) = trim.take(args, at)? {
            at = next;
        } else if let Some(next) = Sender::take(&mut sender, args, at)? {
            at = next;
        } else if args.is(at, "nomkstream") {
            no_make = true;
            at += 1;
        } else {
            break;
        }
    }
    let id = args.get(at).map_or(Ok(NewId::Auto), NewId::parse)?;
    if sender.is_some() && id != NewId::Auto && !cx.session.is_primary {
        let text = "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs";
        return Err(Fail::text(text));
    }
    let is_new_form = sender.is_some() || trim.names_references();
    let trim = trim.finish(cx)?;
    let rest = args.len().saturating_sub(at + 1);
    if rest < 2 || rest % 2 == 1 {
        return Err(Fail::Arity("xadd".into()));
    }
    if id == NewId::Given(StreamId::MIN) {
        return Err(Fail::text("ERR The ID specified in XADD must be greater than 0-0"));
    }
    Ok(Options { no_make, trim, sender, is_new_form, id, id_at: at })
}

fn xadd(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let options = options(args, cx)?;
    let (key, mut is_new) = (db.key(args.at(1), 0), false);
    let found = if options.no_make {
        db.find_as::<Stream>(key)?
    } else {
        let make = || {
            is_new = true;
            Stream::new()
        };
        Some(db.find_or_make(key, make)?)
    };
    let Some(mut found) = found else {
        cx.reply.null();
        return Ok(());
    };
    let message = options.sender.map(|sender| sender.message(pairs(args, &options)));
    if let Some(id) = message.as_ref().and_then(|it| duplicate(it, &found.get(), cx, options.id)) {
        let change = producers::one_duplicate(&found.get(), cx);
        producers::merge_alone(&mut found.edit(), cx, key, &change);
        reply_id(cx.reply, id);
        return Ok(());
    }
    let id = match append(&mut found, cx, args, &options) {
        Ok(id) => id,
        Err(fail) => {
            if is_new {
                found.delete();
            }
            return Err(fail);
        }
    };
    cx.changed(1);
    reply_id(cx.reply, id);
    if is_new {
        cx.notify_new(key.bytes);
    } else {
        cx.ready(key);
    }
    notify(cx, "xadd", key);
    finish(&mut found, cx, (key, args), &options, (id, message));
    Ok(())
}

/// The entry that a producer's message has become before, if it is a duplicate.
fn duplicate(message: &Message<'_>, stream: &Stream, cx: &Cx<'_>, id: NewId) -> Option<StreamId> {
    let last = stream.entries.last_id();
    match id {
        // A Redis primary has judged by its own clock: it names a new id only for a new entry.
        NewId::Given(id) => (id <= last).then_some(id),
        _ if cx.session.is_primary && last != StreamId::MIN => Some(last),
        _ => message.entry(stream, cx),
    }
}

/// Remembers the message that has become the entry `id`, trims the stream, and tells replicas.
fn finish(
    found: &mut FoundAs<'_, '_, Stream>,
    cx: &mut Cx<'_>,
    (key, args): (Key<'_>, Args<'_>),
    options: &Options<'_>,
    (id, message): (StreamId, Option<Message<'_>>),
) {
    let mut propagated =
        if options.is_new_form { Propagated::new(cx) } else { Propagated::unwanted() };
    let texts = args.from(options.id_at + 1).map(<[u8]>::to_vec);
    propagated.command(b"XADD", key, || std::iter::once(text(id)).chain(texts));
    if let Some(message) = message {
        let change = message.added(&found.get(), cx, id);
        producers::merge(&mut found.edit(), cx, key, &change, &mut propagated);
    }
    let trim = options.trim.as_ref();
    if trim.is_some_and(|trim| trim.apply(found, cx, key, &mut propagated) > 0) {
        notify(cx, "xtrim", key);
    }
    if options.is_new_form {
        propagated.propagate(cx);
    } else if trim.is_some_and(Trim::is_inexact) || !matches!(options.id, NewId::Given(_)) {
        // Replicas get the id that was chosen, and keep exactly what was kept.
        cx.propagate_instead(|| {
            let kept = Kept::of(&found.get().entries);
            let propagated = |(at, arg): (usize, &[u8])| match trim {
                _ if at == options.id_at => Some(id.to_string().into_bytes()),
                Some(trim) if at < options.id_at => trim.exactly(at, arg, &kept),
                _ => Some(arg.to_vec()),
            };
            args.from(0).enumerate().filter_map(propagated).collect()
        });
    }
}

/// The fields and values.
fn pairs<'a>(
    args: Args<'a>,
    options: &Options<'_>,
) -> impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone + use<'a> {
    let first = options.id_at + 1;
    (0..(args.len() - first) / 2)
        .map(move |pair| (args.at(first + pair * 2), args.at(first + pair * 2 + 1)))
}

fn append(
    found: &mut FoundAs<'_, '_, Stream>,
    cx: &Cx<'_>,
    args: Args<'_>,
    options: &Options<'_>,
) -> Result<StreamId, Fail> {
    let last = found.get().entries.last_id();
    if last == StreamId::MAX {
        return Err(Fail::text(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let id = options.id.choose(last, cx.now.0)?;
    match found.edit().entries.append(id, pairs(args, options), limits(cx)) {
        Ok(()) => Ok(id),
        Err(_) => Err(Fail::text("ERR Elements are too large to be stored")),
    }
}
