//! Commands on keys of any type.

mod cluster_scan;
mod copy;
mod delete;
mod dump;
pub(crate) mod expire;
mod migrate;
mod object;
mod proxy_scan;
mod rename;
mod scan;
mod sort;
mod ttl;
pub(crate) mod wait;

pub(super) use dump::{serialized_length, verify as verify_payload};
pub(super) use object::encoding_name;

use tessera_engine::CommandEntry;
use tessera_table::{Flags, Group};

const GENERIC: Group = Group::Generic;
const READ: Flags = Flags::READONLY;
const READ_FAST: Flags = READ.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE;
const WRITE_FAST: Flags = WRITE.union(Flags::FAST);

pub(super) const COMMANDS: &[CommandEntry] = &[
    delete::DEL,
    delete::UNLINK,
    delete::EXISTS,
    delete::TOUCH,
    delete::TYPE,
    expire::EXPIRE,
    expire::PEXPIRE,
    expire::EXPIREAT,
    expire::PEXPIREAT,
    ttl::TTL,
    ttl::PTTL,
    ttl::EXPIRETIME,
    ttl::PEXPIRETIME,
    ttl::PERSIST,
    rename::RENAME,
    rename::RENAMENX,
    copy::COPY,
    copy::MOVE,
    dump::DUMP,
    dump::RESTORE,
    dump::RESTORE_ASKING,
    migrate::MIGRATE,
    scan::RANDOMKEY,
    scan::KEYS,
    scan::SCAN,
    cluster_scan::CLUSTERSCAN,
    sort::SORT,
    sort::SORT_RO,
    object::OBJECT,
    wait::WAIT,
    wait::WAITAOF,
];
