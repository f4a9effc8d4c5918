//! The table of the CF commands, and those that neither add items nor move chunks.

mod add;
mod chunks;

use super::{Cuckoo, Entry, Shape};
use crate::arguments::{done, ignore_type, reply_info};
use tessera_datatype::KeyUse::{Delete, Insert, Read, Update};
use tessera_datatype::{Call, Command, Done, Error};

const NOT_FOUND: Error = Error::new("ERR not found");
const EXISTS: Error = Error::new("ERR item exists");

const LOOKUP: &str = "O(L) for L layers";
const LOOKUPS: &str = "O(L) for each item, with L layers";
const INSERTION: &str = "O(L + I) for each item, with L layers and I iterations";
const INSERT_SYNTAX: &str = "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]";

pub(super) const COMMANDS: &[Command] = &[
    Command::new("cf.add", 3, Insert, add::add).doc(
        INSERTION,
        "Adds an item to a cuckoo filter, which is created if necessary.",
        "key item",
    ),
    Command::new("cf.addnx", 3, Insert, add::addnx).doc(
        INSERTION,
        "Adds an item to a cuckoo filter, unless it seems to be there.",
        "key item",
    ),
    Command::new("cf.compact", 2, Update, compact).needs_no_memory().doc(
        "O(N * L) for N items and L layers",
        "Moves the items of a cuckoo filter to its older layers, and drops empty layers.",
        "key",
    ),
    Command::new("cf.count", 3, Read, count).fast().doc(
        LOOKUP,
        "Estimates how often an item is in a cuckoo filter.",
        "key item",
    ),
    Command::new("cf.debug", 2, Read, debug).fast().doc(
        "O(1)",
        "Describes a cuckoo filter in one line.",
        "key",
    ),
    Command::new("cf.del", 3, Delete, del).fast().doc(
        "O(L) for L layers, amortized",
        "Deletes one copy of an item from a cuckoo filter.",
        "key item",
    ),
    Command::new("cf.exists", 3, Read, exists).fast().doc(
        LOOKUP,
        "Tests whether an item may be in a cuckoo filter.",
        "key item",
    ),
    Command::new("cf.info", 2, Read, info).fast().doc("O(1)", "Describes a cuckoo filter.", "key"),
    Command::new("cf.insert", -4, Insert, add::insert).doc(
        INSERTION,
        "Adds items to a cuckoo filter, which is created if necessary.",
        INSERT_SYNTAX,
    ),
    Command::new("cf.insertnx", -4, Insert, add::insertnx).doc(
        INSERTION,
        "Adds the items that do not seem to be in a cuckoo filter.",
        INSERT_SYNTAX,
    ),
    Command::new("cf.loadchunk", 4, Update, chunks::loadchunk).doc(
        "O(N) for N bytes",
        "Restores a chunk returned by CF.SCANDUMP.",
        "key iterator data",
    ),
    Command::new("cf.mexists", -3, Read, mexists).fast().doc(
        LOOKUPS,
        "Tests whether items may be in a cuckoo filter.",
        "key item [item ...]",
    ),
    Command::new("cf.reserve", -3, Insert, add::reserve).fast().doc(
        "O(1)",
        "Creates an empty cuckoo filter.",
        "key capacity [BUCKETSIZE size] [MAXITERATIONS count] [EXPANSION expansion]",
    ),
    Command::new("cf.scandump", 3, Read, chunks::scandump).doc(
        "O(N) for N bytes",
        "Returns the next chunk of a cuckoo filter.",
        "key iterator",
    ),
];

/// As in Redis, a key of another type contains nothing.
fn contains(call: &mut Call<'_>, key: &[u8], entry: Entry) -> Result<bool, Error> {
    let found = call.read(key, |filter: &Cuckoo, _| Ok(filter.contains(entry)));
    Ok(ignore_type(found)? == Some(true))
}

fn exists(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let is_found = contains(call, args[1], Entry::of(args[2]))?;
    call.cx().reply().boolean(is_found);
    Ok(())
}

fn mexists(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let items = &args[2..];
    call.cx().reply().array(items.len());
    let found = call.read(args[1], |filter: &Cuckoo, cx| {
        let reply = cx.reply();
        items.iter().for_each(|item| reply.boolean(filter.contains(Entry::of(item))));
        Ok(())
    });
    if ignore_type(found)?.is_none() {
        items.iter().for_each(|_| call.cx().reply().boolean(false));
    }
    Ok(())
}

fn count(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |filter: &Cuckoo, _| Ok(filter.count(Entry::of(args[2]))));
    let count = ignore_type(found)?.unwrap_or(0);
    call.cx().reply().integer(count as i64);
    Ok(())
}

fn del(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let entry = Entry::of(args[2]);
    let found = call.peek(args[1], |filter: &Cuckoo, _| Ok(filter.contains(entry)));
    let is_found = ignore_type(found)?.ok_or(Error::new("Not found"))?;
    if is_found {
        call.edit(args[1], |filter: &mut Cuckoo, cx| {
            filter.delete(entry);
            cx.changed(1);
            Ok(())
        })?;
    }
    call.cx().reply().boolean(is_found);
    Ok(())
}

fn compact(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.edit(args[1], |filter: &mut Cuckoo, cx| {
        filter.compact(true);
        done(cx)
    });
    ignore_type(found)?.ok_or(Error::new("Cuckoo filter was not found"))
}

fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |filter: &Cuckoo, cx| {
        let layers = filter.layers.len() as u64;
        let fields = [
            // The size that the filter has in Redis.
            ("Size", 40 + 16 * layers + filter.bytes as u64),
            ("Number of buckets", filter.shape.buckets),
            ("Number of filters", layers),
            ("Number of items inserted", filter.items),
            ("Number of items deleted", filter.deletions),
            ("Bucket size", filter.shape.bucket_size),
            ("Expansion rate", filter.shape.expansion),
            ("Max iterations", filter.shape.iterations),
        ];
        reply_info(cx.reply(), &fields);
        Ok(())
    });
    found?.ok_or(NOT_FOUND)
}

fn debug(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |filter: &Cuckoo, cx| {
        let Cuckoo { shape, items, deletions, .. } = *filter;
        let Shape { buckets, bucket_size, iterations, expansion } = shape;
        let layers = filter.layers.len();
        let line = format!(
            "bktsize:{bucket_size} buckets:{buckets} items:{items} deletes:{deletions} \
             filters:{layers} max_iterations:{iterations} expansion:{expansion}"
        );
        cx.reply().bulk(line.as_bytes());
        Ok(())
    });
    found?.ok_or(NOT_FOUND)
}
