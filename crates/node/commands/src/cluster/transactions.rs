//! CLUSTER TRANSACTIONS and CLUSTER SCRIPTS: this node's work across shards.

use super::check_enabled;
use std::collections::BTreeSet;
use tessera_engine::{Cx, Db};
use tessera_slot::{Millis, Slot};
use tessera_table::{Args, Done};

/// Lists the prepared parts, the oldest first. A part that holds all keys has no slots.
pub(super) fn transactions(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_enabled(cx)?;
    let mut parts = cx.engine.transactions.lock().prepared();
    parts.sort_by_key(|prepared| prepared.now);
    cx.reply.array(parts.len());
    for prepared in parts {
        cx.reply.map(4);
        cx.reply.bulk(b"id");
        cx.reply.bulk(prepared.part.id.to_string().as_bytes());
        cx.reply.bulk(b"age-ms");
        cx.reply.integer(cx.now.since(Millis(prepared.now)).cast_signed());
        cx.reply.bulk(b"decider-slot");
        cx.reply.integer(prepared.decider.slot.number().into());
        let slots: BTreeSet<Slot> =
            prepared.scope.keys.iter().map(|key| Slot::of_key(key)).collect();
        cx.reply.bulk(b"slots");
        cx.reply.array(slots.len());
        for slot in slots {
            cx.reply.integer(slot.number().into());
        }
    }
    Ok(())
}

/// Lists the scripts that this node has lately run across shards.
pub(super) fn scripts(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_enabled(cx)?;
    let scripts = cx.engine.observed.spanning_scripts.recent(cx.now);
    cx.reply.array(scripts.len());
    for (name, costs) in scripts {
        cx.reply.map(5);
        for (field, text) in [("name", &name), ("key-prefix", &costs.prefix)] {
            cx.reply.bulk(field.as_bytes());
            cx.reply.bulk(text);
        }
        let sums =
            [("runs", costs.runs), ("round-trips", costs.round_trips), ("time-ms", costs.millis)];
        for (field, sum) in sums {
            cx.reply.bulk(field.as_bytes());
            cx.reply.integer(sum.cast_signed());
        }
    }
    Ok(())
}
