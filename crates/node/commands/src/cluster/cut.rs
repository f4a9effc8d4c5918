//! CLUSTER CUT, by which `tessera cluster backup` gets snapshots of one moment.

use super::check_enabled;
use tessera_engine::wait::cut::LONGEST_HOLD;
use tessera_engine::{Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail};

/// `ANNOUNCE`, `HOLD milliseconds` or `RELEASE`.
pub(super) fn cut(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let (engine, client) = (cx.engine, cx.session.info.id);
    match args.len() {
        3 if args.is(2, "announce") => {
            engine.waits.cut.announce(cx.now);
            cx.reply.ok();
        }
        4 if args.is(2, "hold") => {
            let lasts = u64::try_from(integer(args.at(3))?).unwrap_or(0);
            if !(1..=LONGEST_HOLD).contains(&lasts) {
                let why = format!("ERR A hold lasts from 1 to {LONGEST_HOLD} milliseconds");
                return Err(Fail::text(why));
            }
            cx.reply.integer(engine.hold_for_cut(client, cx.now, lasts)?.into());
        }
        3 if args.is(2, "release") => {
            let slots = engine.release_cut(client, cx.now)?;
            // With durable writes the reply proves that the snapshot has only committed writes.
            engine.note_look(cx.session);
            cx.reply.array(3);
            for slots in [&slots.served, &slots.migrating, &slots.importing] {
                cx.reply.bulk(&slots.to_bitmap());
            }
        }
        _ => return Err(Fail::Syntax),
    }
    Ok(())
}
