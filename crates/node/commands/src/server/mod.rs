//! Administration of the server.

pub(crate) mod acl;
mod command;
mod command_log;
pub(crate) mod config;
mod database;
mod debug;
mod docs;
mod hot_keys;
pub(crate) mod info;
pub(crate) mod latency;
mod lolwut;
mod memory;
mod module;
mod monitor;
mod replication;
mod save;
mod shared;
mod shutdown;

use tessera_config::Config;
use tessera_engine::{CommandEntry, Cx, Db, Mode};
use tessera_table::{Args, Done, Flags, Group};

const SERVER: Group = Group::Server;
const ALWAYS: Flags = Flags::LOADING.union(Flags::STALE);
const ALWAYS_FAST: Flags = ALWAYS.union(Flags::FAST);

pub(super) const COMMANDS: &[CommandEntry] =
    &[
        info::INFO,
        config::CONFIG,
        command::COMMAND,
        acl::ACL,
        CommandEntry::new("time", 1, time)
            .flags(ALWAYS_FAST)
            .tips(&["nondeterministic_output"])
            .doc(SERVER, "2.6.0", "O(1)", "Returns the server's time.", ""),
        database::DBSIZE,
        database::FLUSHDB,
        database::FLUSHALL,
        database::SWAPDB,
        memory::MEMORY,
        module::MODULE,
        replication::ROLE,
        replication::REPLICAOF,
        replication::SLAVEOF,
        replication::FAILOVER,
        replication::REPLCONF,
        replication::PSYNC,
        replication::SYNC,
        shutdown::SHUTDOWN,
        save::SAVE,
        save::BGSAVE,
        save::LASTSAVE,
        save::BGREWRITEAOF,
        debug::DEBUG,
        command_log::SLOWLOG,
        command_log::COMMANDLOG,
        latency::LATENCY,
        hot_keys::HOTKEYS,
        monitor::MONITOR,
        lolwut::LOLWUT,
    ];

/// How the server runs, as HELLO and INFO name it.
pub fn mode_name(config: &Config) -> &'static str {
    match (config.cluster.enabled, &config.sentinel) {
        (true, _) => "cluster",
        (false, Some(_)) => "sentinel",
        (false, None) => "standalone",
    }
}

fn time(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    // To a script the time stands still, until it has run for longer than others wait: one that
    // waits for a moment would never end.
    let now = match db.is_in_script() && cx.engine.mode().intersects(Mode::SCRIPT_BUSY) {
        true => cx.engine.host().unix_us() / 1000,
        false => cx.now.0,
    };
    cx.reply.array(2);
    for number in [now / 1000, now % 1000 * 1000] {
        cx.reply.bulk(itoa::Buffer::new().format(number).as_bytes());
    }
    Ok(())
}
