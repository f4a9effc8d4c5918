//! OBJECT: how a value is kept.

use super::{GENERIC, READ};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_store::{Entry, StringRef};
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

const TIPS: &[&str] = &["nondeterministic_output"];

const fn question(
    name: &'static str,
    handler: tessera_engine::Handler,
    since: &'static str,
    summary: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, 3, handler)
        .flags(READ)
        .keys(2, 2, 1)
        .uses(&[KeyUse::RO])
        .tips(TIPS)
        .doc(GENERIC, since, "O(1)", summary, "key")
}

pub(super) const OBJECT: CommandEntry = CommandEntry::new("object", -2, container)
    .doc(GENERIC, "2.2.3", "Depends on subcommand.", "Inspects stored values.", "")
    .subcommands(&[
        question("encoding", encoding, "2.2.3", "Returns a value's encoding."),
        question("freq", freq, "4.0.0", "Returns a key's LFU counter."),
        question("idletime", idletime, "2.2.3", "Returns the seconds since a key was last used."),
        question("refcount", refcount, "2.2.3", "Returns a value's reference count."),
        CommandEntry::new("help", 2, show_help).flags(Flags::LOADING.union(Flags::STALE)).doc(
            GENERIC,
            "6.2.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "OBJECT",
        &[
            "ENCODING <key>",
            "    The encoding of the key's value.",
            "FREQ <key>",
            "    How often the key is used, under an LFU policy.",
            "IDLETIME <key>",
            "    Seconds since the key was last used.",
            "REFCOUNT <key>",
            "    The number of references to the key's value.",
        ],
    );
    Ok(())
}

/// The name of the encoding, which tells programs how well a value is packed.
pub(crate) fn encoding_name(entry: &Entry) -> &'static str {
    /// The longest string that Redis keeps in one piece with its header.
    const EMBEDDED_MAX: usize = 44;
    match entry.string() {
        Some(StringRef::Integer(_)) => "int",
        Some(StringRef::Bytes(bytes)) if entry.is_raw() || bytes.len() > EMBEDDED_MAX => "raw",
        Some(StringRef::Bytes(_)) => "embstr",
        None => entry.any_collection().map_or("", |any| any.encoding()),
    }
}

fn encoding(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    match db.look_quietly(db.key(args.at(2), 0)) {
        Some(found) => cx.reply.bulk(encoding_name(&found.entry()).as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

fn freq(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let lfu = db.keyspace().lfu();
    match (db.look_quietly(db.key(args.at(2), 0)), lfu) {
        (None, _) => cx.reply.null(),
        (Some(found), Some(lfu)) => {
            cx.reply.integer(i64::from(lfu.frequency(found.entry().access(), cx.now)));
        }
        (Some(_), None) => {
            return Err(Fail::text(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked. \
                 Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
            ));
        }
    }
    Ok(())
}

fn idletime(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let is_lfu = db.keyspace().lfu().is_some();
    match db.look_quietly(db.key(args.at(2), 0)) {
        Some(_) if is_lfu => {
            return Err(Fail::text(
                "ERR An LFU maxmemory policy is selected, idle time not tracked. \
                 Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
            ));
        }
        Some(found) => {
            cx.reply.integer(tessera_store::idle_seconds(found.entry().access(), cx.now) as i64);
        }
        None => cx.reply.null(),
    }
    Ok(())
}

/// Nothing is shared.
fn refcount(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    match db.look_quietly(db.key(args.at(2), 0)) {
        Some(_) => cx.reply.integer(1),
        None => cx.reply.null(),
    }
    Ok(())
}
