//! The commands of vector sets. As in Redis, they send no keyspace notifications of their own.

mod arguments;
mod inspect;
mod members;
mod similar;
mod write;

use tessera_datatype::{Command, KeyUse};

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("vadd", -5, KeyUse::Update, write::vadd).doc(
        "O(log(N)) for N elements",
        "Adds an element to a vector set, or replaces its vector.",
        "key [REDUCE dim] <FP32 blob|VALUES count value [value ...]> element [CAS] \
         [NOQUANT|BIN|Q8] [EF exploration] [SETATTR attributes] [M numlinks]",
    ),
    Command::new("vrem", 3, KeyUse::Delete, write::vrem).doc(
        "O(log(N)) for N elements",
        "Removes an element from a vector set. Deletes the key with its last element.",
        "key element",
    ),
    Command::new("vsetattr", 4, KeyUse::Update, write::vsetattr).fast().needs_no_memory().doc(
        "O(log(N)) for N elements",
        "Sets or removes the JSON attributes of an element of a vector set.",
        "key element attributes",
    ),
    Command::new("vsim", -4, KeyUse::Read, similar::vsim).doc(
        "O(log(N)) for N elements, or O(N) with TRUTH",
        "Returns the elements of a vector set that are most similar to a vector.",
        "key <ELE element|FP32 blob|VALUES count value [value ...]> [WITHSCORES] [WITHATTRIBS] \
         [COUNT count] [EPSILON delta] [EF exploration] [FILTER expression] [FILTER-EF effort] \
         [TRUTH] [NOTHREAD]",
    ),
    Command::new("vcard", 2, KeyUse::Read, members::vcard).fast().doc(
        "O(1)",
        "Returns the number of elements in a vector set.",
        "key",
    ),
    Command::new("vismember", 3, KeyUse::Read, members::vismember).doc(
        "O(log(N)) for N elements",
        "Tells whether a vector set has an element.",
        "key element",
    ),
    Command::new("vrandmember", -2, KeyUse::Read, members::vrandmember).doc(
        "O(M) for M returned elements",
        "Returns random elements of a vector set.",
        "key [count]",
    ),
    Command::new("vrange", -4, KeyUse::Read, members::vrange).doc(
        "O(log(N) + M) for N elements, of which M are returned",
        "Returns the elements of a vector set in a lexicographical range.",
        "key from to [count]",
    ),
    Command::new("vdim", 2, KeyUse::Read, inspect::vdim).fast().doc(
        "O(1)",
        "Returns the dimension of the vectors in a vector set.",
        "key",
    ),
    Command::new("vemb", -3, KeyUse::Read, inspect::vemb).fast().doc(
        "O(log(N)) for N elements",
        "Returns the vector of an element of a vector set.",
        "key element [RAW]",
    ),
    Command::new("vgetattr", 3, KeyUse::Read, inspect::vgetattr).fast().doc(
        "O(log(N)) for N elements",
        "Returns the JSON attributes of an element of a vector set.",
        "key element",
    ),
    Command::new("vinfo", 2, KeyUse::Read, inspect::vinfo).fast().doc(
        "O(1)",
        "Returns the parameters and the size of a vector set.",
        "key",
    ),
    Command::new("vlinks", -3, KeyUse::Read, inspect::vlinks).fast().doc(
        "O(log(N)) for N elements",
        "Returns the neighbors of an element in each layer of a vector set's graph.",
        "key element [WITHSCORES]",
    ),
];
