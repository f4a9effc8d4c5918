//! The commands that may run in a batch of a pipeline.
//!
//! A batch cannot stop halfway, and its memory is checked once. A command therefore qualifies only
//! if its reply has a bound that is cheap to find, and if it stores little more than its arguments.

use super::wire::Call;
use std::sync::LazyLock;
use tessera_table::index;

/// The stored data that a command's reply may contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Returns {
    /// No stored data.
    Nothing,
    /// Its keys' values, at most once each.
    Values,
    /// The same, but only with the option GET.
    OldValue,
    /// The fields of a hash that it names.
    Fields,
    /// One end of a list, unless it has a count.
    End,
}

const NAMED: &[(Returns, &str)] = &[
    (Returns::Nothing, "del unlink exists touch type persist ttl pttl expiretime pexpiretime"),
    (Returns::Nothing, "expire pexpire expireat pexpireat"),
    (Returns::Nothing, "setex psetex setnx mset msetnx append strlen getbit bitcount"),
    (Returns::Nothing, "incr decr incrby decrby incrbyfloat pfadd geoadd"),
    (Returns::Nothing, "hset hmset hsetnx hdel hexists hlen hstrlen hincrby hincrbyfloat"),
    (Returns::Nothing, "hexpire hpexpire hexpireat hpexpireat hpersist httl hpttl"),
    (Returns::Nothing, "lpush rpush lpushx rpushx llen lrem lset ltrim linsert"),
    (Returns::Nothing, "sadd srem scard sismember smismember xadd xlen xack xdel xtrim"),
    (Returns::Nothing, "zadd zrem zcard zcount zincrby zscore zmscore zrank zrevrank"),
    (Returns::Nothing, "zremrangebyscore zremrangebyrank zremrangebylex"),
    (Returns::Values, "get mget getex getdel getset getrange hgetall hkeys hvals smembers spop"),
    (Returns::Values, "lrange lindex zpopmin zpopmax"),
    (Returns::Values, "zrange zrevrange zrangebyscore zrevrangebyscore"),
    (Returns::OldValue, "set"),
    (Returns::Fields, "hget hmget"),
    (Returns::End, "lpop rpop"),
];

/// By the index in the command table.
static RETURNS: LazyLock<Box<[Option<Returns>]>> = LazyLock::new(|| {
    let mut table = vec![None; index::all().count()];
    for (returns, names) in NAMED {
        for name in names.split(' ') {
            let index = index::entry_named(name).expect("it is in the command table").0;
            table[index as usize] = Some(*returns);
        }
    }
    table.into()
});

impl Returns {
    /// `None`: the command with this index runs in no batch.
    pub fn of(index: u32) -> Option<Returns> {
        RETURNS[index as usize]
    }
}

impl Call {
    /// Whether it may run in a batch of a pipeline.
    pub fn suits_batch(&self) -> bool {
        self.entry().is_some_and(|(_, index)| Returns::of(index).is_some())
    }
}
