//! XACK. From a primary, a file or a slot migration it may be a note about producers
//! (`producers.rs`).

use super::{STREAM, WRITE_FAST, ids, producers};
use tessera_collections::Stream;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_rdb::value::parse_idempotence_note;
use tessera_table::{Args, Done, KeyUse};

pub(super) const XACK: CommandEntry = CommandEntry::new("xack", -4, xack)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        STREAM,
        "5.0.0",
        "O(log N) per ID, with N pending entries",
        "Acknowledges pending entries and returns their count.",
        "key group id...",
    );

fn xack(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, name) = (db.key(args.at(1), 0), args.at(2));
    let mut found = db.read_as::<Stream>(key)?;
    if (cx.session.is_primary || cx.session.import.is_some())
        && let (Some(found), Some(change)) = (&mut found, parse_idempotence_note(name))
    {
        producers::merge_alone(&mut found.edit(), cx, key, &change);
    }
    let Some(mut found) = found.filter(|found| found.get().groups.contains_key(name)) else {
        cx.reply.integer(0);
        return Ok(());
    };
    let ids = ids::all(args, 3)?;
    let mut acknowledged = 0;
    if ids.iter().any(|&id| found.get().groups[name].pending_at(id).is_some()) {
        let mut stream = found.edit();
        let group = stream.groups.get_mut(name).expect("it was seen");
        acknowledged = ids.iter().filter(|&&id| group.acknowledge(id)).count();
    }
    cx.changed(acknowledged as u64);
    cx.reply.integer(acknowledged as i64);
    Ok(())
}
