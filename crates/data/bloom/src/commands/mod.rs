//! The commands `BF.*`.

mod add;
mod chunks;
mod read;

pub(crate) use chunks::rebuild;
use tessera_datatype::KeyUse::{Insert, Inspect, Read, Update};
use tessera_datatype::{Command, Error};

const NOT_FOUND: Error = Error::new("ERR not found");

const ONE_ITEM: &str = "O(K) for K hashes";
const EACH_ITEM: &str = "O(K*N) for K hashes and N items";
const EACH_BYTE: &str = "O(N) for N bytes";

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("bf.reserve", -4, Insert, add::reserve).fast().doc(
        "O(1)",
        "Creates an empty Bloom filter.",
        "key error_rate capacity [EXPANSION expansion] [NONSCALING]",
    ),
    Command::new("bf.add", 3, Insert, add::add).fast().doc(
        ONE_ITEM,
        "Adds an item, creating the Bloom filter if needed.",
        "key item",
    ),
    Command::new("bf.madd", -3, Insert, add::madd).doc(
        EACH_ITEM,
        "Adds items, creating the Bloom filter if needed.",
        "key item [item ...]",
    ),
    Command::new("bf.insert", -4, Insert, add::insert).doc(
        EACH_ITEM,
        "Adds items, creating the Bloom filter with these options if needed.",
        "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] \
         ITEMS item [item ...]",
    ),
    Command::new("bf.exists", 3, Read, read::exists).fast().doc(
        ONE_ITEM,
        "Checks whether an item may be in a Bloom filter.",
        "key item",
    ),
    Command::new("bf.mexists", -3, Read, read::mexists).fast().doc(
        EACH_ITEM,
        "Checks whether each item may be in a Bloom filter.",
        "key item [item ...]",
    ),
    Command::new("bf.card", 2, Inspect, read::card).fast().doc(
        "O(1)",
        "Returns the number of items added to a Bloom filter.",
        "key",
    ),
    Command::new("bf.info", -2, Inspect, read::info).fast().doc(
        "O(1)",
        "Describes a Bloom filter.",
        "key [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]",
    ),
    Command::new("bf.debug", 2, Inspect, read::debug).fast().doc(
        "O(1)",
        "Describes each layer of a Bloom filter.",
        "key",
    ),
    Command::new("bf.scandump", 3, Read, chunks::scandump).doc(
        EACH_BYTE,
        "Returns the next chunk of a Bloom filter.",
        "key iterator",
    ),
    Command::new("bf.loadchunk", 4, Update, chunks::loadchunk).doc(
        EACH_BYTE,
        "Restores a chunk returned by BF.SCANDUMP.",
        "key iterator data",
    ),
];
