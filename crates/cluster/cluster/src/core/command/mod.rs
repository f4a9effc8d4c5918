//! The CLUSTER subcommands, by family. COUNTKEYSINSLOT, GETKEYSINSLOT and KEYSLOT are not here:
//! they ask the keyspace alone.

mod autopilot;
mod context;
mod error;
mod help;
mod membership;
mod replication;
mod report;
mod set_slot;
mod shards;
mod slots;

use crate::Now;
use crate::context::Step;
use crate::core::Cluster;
pub use context::{CommandContext, Keyspace};
use context::{CommandResult, printable};
pub use error::CommandError;
use tessera_resp::Value;

type Handler = fn(&mut Cluster, &CommandContext<'_>, &[&[u8]]) -> CommandResult;

/// A subcommand: its name, how many arguments it takes after that, and what runs it.
struct Subcommand {
    name: &'static str,
    least: usize,
    most: usize,
    run: Handler,
}

const fn subcommand(name: &'static str, least: usize, most: usize, run: Handler) -> Subcommand {
    Subcommand { name, least, most, run }
}

const ANY: usize = usize::MAX;
/// Autopilot pauses after these subcommands, since more of them are likely to follow.
const REARRANGING: [&str; 7] = [
    "addslots",
    "addslotsrange",
    "delslots",
    "delslotsrange",
    "flushslots",
    "replicate",
    "setslot",
];

static SUBCOMMANDS: &[Subcommand] = &[
    subcommand("addslots", 1, ANY, slots::add),
    subcommand("addslotsrange", 2, ANY, slots::add_ranges),
    subcommand("autopilot", 1, 2, autopilot::autopilot),
    subcommand("bumpepoch", 0, 0, membership::bump_epoch),
    subcommand("count-failure-reports", 1, 1, membership::count_failure_reports),
    subcommand("delslots", 1, ANY, slots::delete),
    subcommand("delslotsrange", 2, ANY, slots::delete_ranges),
    subcommand("failover", 0, 3, replication::failover),
    subcommand("flushslots", 0, 0, slots::flush),
    subcommand("forget", 1, 1, membership::forget),
    subcommand("help", 0, 0, help::help),
    subcommand("info", 0, 0, report::info),
    subcommand("links", 0, 0, report::links),
    subcommand("meet", 2, 3, membership::meet),
    subcommand("myid", 0, 0, report::my_id),
    subcommand("myshardid", 0, 0, report::my_shard_id),
    subcommand("nodes", 0, 0, report::nodes),
    subcommand("recover", 0, 0, membership::recover),
    subcommand("replicas", 1, 1, replication::replicas),
    subcommand("replicate", 1, 2, replication::replicate),
    subcommand("reset", 0, 1, membership::reset),
    subcommand("saveconfig", 0, 0, membership::save_config),
    subcommand("set-backup-time", 1, 1, membership::set_backup_time),
    subcommand("set-config-epoch", 1, 1, membership::set_config_epoch),
    subcommand("setslot", 2, ANY, set_slot::set),
    subcommand("shards", 0, 0, shards::shards),
    subcommand("slaves", 1, 1, replication::replicas),
    subcommand("slots", 0, 0, shards::slots),
];

impl Cluster {
    /// Runs a CLUSTER subcommand; `argv[0]` is its name. Drain [`Cluster::poll_batch`], and carry
    /// the batches out, before the reply is sent.
    pub fn command(&mut self, now: Now, context: &CommandContext<'_>, argv: &[&[u8]]) -> Value {
        self.context.set_now(now);
        let reply = self.dispatch(context, argv);
        self.settle();
        reply.unwrap_or_else(|error| Value::Error(error.to_string()))
    }

    /// As [`Cluster::command`], but its effects wait for [`Cluster::settle`]. So several
    /// subcommands are one change for the other nodes and for nodes.conf.
    ///
    /// The change leaves with the next pings, and is not announced. `redis-cli --cluster fix` takes
    /// a slot in this way, and then tells the old owner to keep its keys. An announcement would
    /// come first, and the old owner would delete them.
    pub fn command_unsettled(
        &mut self,
        now: Now,
        context: &CommandContext<'_>,
        argv: &[&[u8]],
    ) -> Value {
        self.context.set_now(now);
        let was_due = self.context.take_wanted(Step::Announce);
        let reply = self.dispatch(context, argv);
        self.context.take_wanted(Step::Announce);
        if was_due {
            self.context.want(Step::Announce);
        }
        reply.unwrap_or_else(|error| Value::Error(error.to_string()))
    }

    fn dispatch(&mut self, context: &CommandContext<'_>, argv: &[&[u8]]) -> CommandResult {
        let Some((name, arguments)) = argv.split_first() else {
            return Err(CommandError::NoSubcommand);
        };
        let named = |sub: &&Subcommand| name.eq_ignore_ascii_case(sub.name.as_bytes());
        let Some(sub) = SUBCOMMANDS.iter().find(named) else {
            let name = printable(name);
            return Err(CommandError::UnknownSubcommand(name));
        };
        if !(sub.least..=sub.most).contains(&arguments.len()) {
            return Err(CommandError::Arity(sub.name));
        }
        let reply = (sub.run)(self, context, arguments)?;
        if REARRANGING.contains(&sub.name) && !context.by_primary {
            self.autopilot.operated_at = Some(self.context.now());
        }
        Ok(reply)
    }
}
