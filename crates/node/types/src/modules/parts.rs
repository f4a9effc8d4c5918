//! RESTORE-PART, by which a large value reaches the target of a slot migration in short commands.

use super::{keys, memory, types};
use tessera_collections::module::Module;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_table::{Args, Categories, Done, Fail, Flags, Group, KeyUse};

/// RESTORE-PART, which carries a piece of a large module value.
pub const RESTORE_PART: CommandEntry = CommandEntry::new("restore-part", 5, restore_part)
    .flags(Flags::WRITE.union(Flags::DENYOOM))
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
    .doc(
        Group::Generic,
        "8.8.0",
        "O(N) for N bytes",
        "Internal: adds a part of a large value that another node or a backup sends.",
        "key type <FIRST|NEXT> serialized-part",
    );

fn restore_part(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let data_type = types().find(|it| it.name.as_bytes() == args.at(2));
    let data_type = data_type.ok_or(Fail::text("ERR unknown type name"))?;
    let (key, part) = (db.key(args.at(1), 0), args.at(4));
    let bad_format = |why| Fail::text(format!("ERR Bad data format: {why}"));
    if args.is(3, "first") {
        if db.find(key).is_some() {
            return Err(Fail::text("BUSYKEY Target key name already exists."));
        }
        keys::check_replicas(cx, data_type.name)?;
        let mut value = (data_type.load_first_part)(part).map_err(bad_format)?;
        memory::check_growth(cx, value.value().memory(1))?;
        value.store_as(key.bytes);
        keys::create_module(db, cx, key, value);
        cx.notify(EventClass::Generic, "restore", key.bytes);
    } else if args.is(3, "next") {
        let mut found = db.find_as::<Module>(key)?.ok_or(Fail::NoSuchKey)?;
        keys::edit_module(&mut found, 0, |module| (data_type.load_part)(module, part))
            .map_err(bad_format)?;
    } else {
        return Err(Fail::Syntax);
    }
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}
