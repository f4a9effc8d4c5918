//! HIMPORT: loading many hashes with the same fields, whose names are sent only once.

use super::{HASH, limits, words};
use std::sync::Arc;
use tessera_collections::{Collection, Expiry, Hash};
use tessera_engine::client::fieldsets::Fieldset;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_peer::wire;
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

const SINCE: &str = "8.10.0";
/// Each connection of a cluster client needs the fieldsets.
const ALL_SHARDS: &[&str] = &["request_policy:all_shards"];

pub(super) const HIMPORT: CommandEntry = CommandEntry::new("himport", -2, container)
    .doc(HASH, SINCE, "Depends on subcommand.", "Loads hashes that have the same fields.", "")
    .subcommands(&[
        CommandEntry::new("discard", 3, discard).tips(ALL_SHARDS).doc(
            HASH,
            SINCE,
            "O(1)",
            "Removes a fieldset of this connection.",
            "fieldset",
        ),
        CommandEntry::new("discardall", 2, discard).tips(ALL_SHARDS).doc(
            HASH,
            SINCE,
            "O(N) for N fieldsets",
            "Removes all fieldsets of this connection.",
            "",
        ),
        CommandEntry::new("help", 2, show_help).flags(Flags::LOADING.union(Flags::STALE)).doc(
            HASH,
            SINCE,
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("prepare", -4, prepare).flags(Flags::DENYOOM).tips(ALL_SHARDS).doc(
            HASH,
            SINCE,
            "O(N log(N)) for N fields",
            "Names a list of fields for this connection.",
            "fieldset field [field ...]",
        ),
        CommandEntry::new("set", -5, set)
            .flags(Flags::WRITE.union(Flags::DENYOOM))
            .keys(2, 2, 1)
            .uses(&[KeyUse::OW_UPDATE])
            .doc(
                HASH,
                SINCE,
                "O(N) for N fields",
                "Replaces a hash by the fields of a fieldset with these values.",
                "key fieldset value [value ...]",
            ),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "HIMPORT",
        &[
            "PREPARE <fieldset> <field> [<field> ...]",
            "    Name a list of fields for this connection.",
            "SET <key> <fieldset> <value> [<value> ...]",
            "    Replace a hash by these fields, with one value for each.",
            "DISCARD <fieldset>",
            "    Remove a fieldset.",
            "DISCARDALL",
            "    Remove all fieldsets.",
        ],
    );
    Ok(())
}

fn change(cx: &mut Cx<'_>, args: Args<'_>) -> Result<usize, Fail> {
    if cx.session.remote.is_some() {
        return Err(Fail::text("ERR Scripts cannot use fieldsets on the proxy port"));
    }
    let discarded = cx.session.fieldsets.change(args)?;
    cx.session.note_fieldsets();
    Ok(discarded)
}

fn prepare(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    change(cx, args)?;
    cx.reply.ok();
    Ok(())
}

fn discard(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let discarded = change(cx, args)?;
    cx.reply.integer(discarded as i64);
    Ok(())
}

fn set(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(2), 0);
    db.find_as::<Hash>(key)?;
    let fieldset = match cx.session.remote {
        Some(_) => wire::decode::<Fieldset>(args.at(3)).map(Arc::new),
        None => cx.session.fieldsets.get(args.at(3)),
    };
    let fieldset = fieldset.ok_or(Fail::text("ERR no such fieldset"))?;
    let values = args.tail(4);
    if fieldset.len() != values.len() || fieldset.iter().any(|(_, at)| *at >= values.len()) {
        return Err(Fail::text("ERR value count does not match fieldset field count"));
    }
    let pairs = fieldset.iter().map(|(field, at)| [&field[..], values.at(*at)]);
    let (as_of, limits, mut hash) = (db.field_time(), limits(cx), Hash::new());
    hash.expect(fieldset.len(), pairs.clone().flatten(), limits);
    for [field, value] in pairs.clone() {
        hash.set(field, value, Expiry::Never, as_of, limits);
    }
    let old = db.put(key, hash);
    cx.propagate_many(|| {
        let mut set = words(&[b"HSET", key.bytes]);
        set.extend(pairs.clone().flatten().map(<[u8]>::to_vec));
        let delete = old.map(|_| words(&[b"UNLINK", key.bytes]));
        delete.into_iter().chain([set]).collect()
    });
    cx.notify_stored(key.bytes, old, Hash::KIND);
    cx.notify_fields("hset", key.bytes, pairs.map(|[field, _]| field));
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}
