//! Several merged into one.

use super::{HYPERLOGLOG, WRITE, edit, fail_of, sparse_limit, view};
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_hyperloglog::{Encoding, HllError, HllMut, Registers, empty};
use tessera_store::{Lookup, NewValue, Value};
use tessera_table::{Args, Done, KeyUse};

pub(super) const PFMERGE: CommandEntry = CommandEntry::new("pfmerge", -2, pfmerge)
    .flags(WRITE)
    .keys(1, -1, 1)
    .uses(&[KeyUse::RW_ACCESS_INSERT, KeyUse::RO_ACCESS])
    .doc(
        HYPERLOGLOG,
        "2.8.9",
        "O(N) for N HyperLogLogs",
        "Merges HyperLogLogs into the first key.",
        "destkey [sourcekey [sourcekey ...]]",
    );

fn pfmerge(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (limit, access) = (sparse_limit(cx), db.access());
    let (mut registers, mut is_dense) = (Registers::new(), false);
    for (ordinal, key) in args.from(1).enumerate() {
        if let Some(found) = db.read(db.key(key, ordinal)) {
            is_dense |= view(&found.entry(), |hll| {
                registers.merge(hll)?;
                Ok(hll.encoding() == Encoding::Dense)
            })?;
        }
    }
    let write = |hll: &mut HllMut<'_>| -> Result<(), HllError> {
        if is_dense {
            hll.make_dense()?;
        }
        hll.raise_all(&registers, limit)?;
        hll.expire_cache();
        Ok(())
    };
    match db.lookup(db.key(args.at(1), 0)) {
        Lookup::Found(mut found) => edit(&mut found, write)?,
        Lookup::Vacant(vacant) => {
            let mut bytes = empty();
            HllMut::open(&mut bytes).and_then(|mut hll| write(&mut hll)).map_err(fail_of)?;
            let value = Value::Boxed(bytes.into());
            vacant.insert(NewValue::Owned(value), None, access);
            cx.notify_new(args.at(1));
        }
    }
    cx.changed(1);
    // As Redis: the destination has had elements added.
    cx.notify(EventClass::String, "pfadd", args.at(1));
    cx.reply.ok();
    Ok(())
}
