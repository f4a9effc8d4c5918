//! The options of `--cluster`.

use std::ops::RangeInclusive;
use std::time::Duration;

use tessera_admin::ops::maintain::Unit;
use tessera_admin::ops::verify::CLIENTS_MAX;
use tessera_admin::ops::{self, Share};
use tessera_slot::SLOT_COUNT;

use super::super::options::{Choice, UsageError, decimal, number, text};
use super::super::table::{flag, set, value};

/// A command about a whole cluster.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) words: Vec<Vec<u8>>,
}

impl Call {
    /// Whether a word with a dash is an argument of `call` or `config`, such as `-1` or
    /// `-@dangerous`. A word with two dashes is not, since it may be a mistyped option.
    pub(crate) fn takes_as_argument(&self, word: &[u8], is_option: bool) -> bool {
        let has_command = matches!(self.name.as_str(), "call" | "config") && self.words.len() >= 2;
        match word {
            [b'-', b'-', ..] => false,
            [b'-', b'0'..=b'9', ..] => has_command,
            _ => has_command && !is_option,
        }
    }
}

/// How that command is to be done.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterOptions {
    /// The options that the operations read themselves.
    pub(crate) ops: ops::Options,
    /// Nodes to take slots from, separated by commas; or the server to import from.
    pub(crate) from: Option<String>,
    pub(crate) from_user: Option<Vec<u8>>,
    pub(crate) from_password: Option<Vec<u8>>,
    pub(crate) asks_from_password: bool,
    /// The node that gets slots.
    pub(crate) to: Option<String>,
    pub(crate) slots: Option<usize>,
    /// The next word may be a weight.
    pub(crate) lists_weights: bool,
    /// Keys stay in the server that they are imported from.
    pub(crate) copies: bool,
    pub(crate) only_primaries: bool,
    pub(crate) only_replicas: bool,
    /// The program that restarts one node.
    pub(crate) program: Option<String>,
    /// The nodes that are restarted together.
    pub(crate) unit: Unit,
    /// `drain` withdraws its request.
    pub(crate) cancels: bool,
    /// Ask nothing.
    pub(crate) yes: bool,
}

/// Their part of the table of all options.
pub(crate) static CLUSTER: &[Choice] = &[
    value(
        &["--cluster"],
        "command",
        "Administer a cluster; --cluster help lists the commands",
        |options, value| {
            options.cluster = Some(Call { name: text(value), words: Vec::new() });
            Ok(())
        },
    ),
    flag(&["--cluster-yes"], "Ask nothing", set!(options => options.cluster_options.yes = true)),
    value(
        &["--cluster-replicas"],
        "number",
        "create, grow: replicas of each primary (0)",
        set!(options, value =>
        options.cluster_options.ops.replicas = usize::try_from(number(value)).unwrap_or(0)),
    ),
    value(
        &["--cluster-from"],
        "ids|all",
        "reshard: nodes that give slots; import: the server, host:port",
        set!(options, value =>
        options.cluster_options.from = Some(text(value))),
    ),
    value(
        &["--cluster-to"],
        "id",
        "reshard: the node that gets them",
        set!(options, value =>
        options.cluster_options.to = Some(text(value))),
    ),
    value(
        &["--cluster-slots"],
        "number",
        "reshard: how many",
        set!(options, value =>
        options.cluster_options.slots = usize::try_from(number(value)).ok()),
    ),
    value(
        &["--cluster-timeout"],
        "ms",
        "How long the move of some keys may take, or restore, drain, resize and restart wait (60000)",
        set!(options, value =>
        options.cluster_options.ops.timeout = number(value)),
    ),
    value(
        &["--cluster-pipeline"],
        "keys",
        "How many keys move at once (10)",
        set!(options, value =>
        options.cluster_options.ops.pipeline = number(value).max(1)),
    ),
    value(
        &["--cluster-threshold"],
        "percent",
        "rebalance: differences that stay as they are (2)",
        set!(options, value =>
        options.cluster_options.ops.threshold = decimal(value)),
    ),
    value(
        &["--cluster-by"],
        "slots|keys|bytes|load",
        "plan, apply: what each node gets its share of (slots)",
        |options, value| {
            options.cluster_options.ops.share = match value {
                b"slots" => Share::Slots,
                b"keys" => Share::Keys,
                b"bytes" => Share::Bytes,
                b"load" => Share::Load,
                _ => return Err(UsageError::UnknownShare),
            };
            Ok(())
        },
    ),
    value(
        &["--cluster-weight"],
        "id=weight ...",
        "rebalance: shares of nodes other than 1",
        |options, value| {
            options.cluster_options.ops.weights.push(text(value));
            options.cluster_options.lists_weights = true;
            Ok(())
        },
    ),
    flag(
        &["--cluster-use-empty-masters", "--cluster-use-empty-primaries"],
        "rebalance: give slots to nodes that have none, too",
        set!(options =>
        options.cluster_options.ops.uses_empty_primaries = true),
    ),
    flag(
        &["--cluster-simulate"],
        "rebalance, apply, restore, recover: only say what would be done",
        set!(options =>
        options.cluster_options.ops.simulates = true),
    ),
    flag(
        &["--cluster-replace"],
        "Replace keys that are there already",
        set!(options =>
        options.cluster_options.ops.replaces = true),
    ),
    flag(
        &["--cluster-use-atomic-slot-migration"],
        "reshard, rebalance: move slots as a whole, as Tessera and Valkey 9 can",
        set!(options => options.cluster_options.ops.moves_whole = true),
    ),
    flag(
        &["--cluster-allow-durability-loss"],
        "Move durable keys even to a node that is not durable or not persistent",
        set!(options => options.cluster_options.ops.allows_durability_loss = true),
    ),
    flag(
        &["--cluster-copy"],
        "import: leave the keys where they are, too",
        set!(options =>
        options.cluster_options.copies = true),
    ),
    value(
        &["--cluster-from-user"],
        "name",
        "import: log in there as this user",
        set!(options, value =>
        options.cluster_options.from_user = Some(value.to_vec())),
    ),
    value(
        &["--cluster-from-pass"],
        "password",
        "import: log in there with this password",
        set!(options, value =>
        options.cluster_options.from_password = Some(value.to_vec())),
    ),
    flag(
        &["--cluster-from-askpass"],
        "import: ask for that password",
        set!(options =>
        options.cluster_options.asks_from_password = true),
    ),
    flag(
        &["--cluster-slave", "--cluster-replica"],
        "add-node: as a replica",
        set!(options =>
        options.cluster_options.ops.as_replica = true),
    ),
    value(
        &["--cluster-master-id", "--cluster-primary-id"],
        "id",
        "add-node: the primary that it follows",
        set!(options, value =>
        options.cluster_options.ops.primary_id = Some(text(value))),
    ),
    flag(
        &["--cluster-only-masters", "--cluster-only-primaries"],
        "call, set-timeout: primaries only",
        set!(options =>
        options.cluster_options.only_primaries = true),
    ),
    flag(
        &["--cluster-only-replicas"],
        "call, set-timeout: replicas only",
        set!(options =>
        options.cluster_options.only_replicas = true),
    ),
    flag(
        &["--cluster-search-multiple-owners"],
        "check, fix: look for slots whose keys are on several nodes",
        set!(options =>
        options.cluster_options.ops.searches_owners = true),
    ),
    flag(
        &["--cluster-fix-with-unreachable-masters", "--cluster-fix-with-unreachable-primaries"],
        "fix: go on although primaries are missing; their slots and data may be lost",
        set!(options => options.cluster_options.ops.ignores_unreachable = true),
    ),
    value(
        &["--keep"],
        "number",
        "backup: write a dated backup below the place, and keep this many",
        |options, value| {
            options.cluster_options.ops.keep = Some(count("--keep", value, 1..=100_000)?);
            Ok(())
        },
    ),
    flag(
        &["--accept-fewer-keys"],
        "backup: a collapse of the key count is intended; stop keeping backups from before it",
        set!(options => options.cluster_options.ops.accepts_fewer_keys = true),
    ),
    flag(
        &["--instance-credentials"],
        "backup, list-backups, restore: ask the cloud's metadata address for S3 credentials if \
         none are set",
        set!(options => options.cluster_options.ops.uses_instance_credentials = true),
    ),
    flag(
        &["--settings"],
        "restore: also apply the shared users and settings",
        set!(options => options.cluster_options.ops.restores_settings = true),
    ),
    value(
        &["--exec"],
        "program",
        "restart: restarts the node whose host and port it gets as arguments",
        set!(options, value => options.cluster_options.program = Some(text(value))),
    ),
    value(
        &["--at-once"],
        "node|host|zone",
        "restart: the nodes that are restarted together (node)",
        |options, value| {
            options.cluster_options.unit = match &value.to_ascii_lowercase()[..] {
                b"node" => Unit::Node,
                b"host" => Unit::Host,
                b"zone" => Unit::Zone,
                _ => return Err(UsageError::UnknownUnit),
            };
            Ok(())
        },
    ),
    flag(
        &["--cancel"],
        "drain: let autopilot use the node again",
        set!(options => options.cluster_options.cancels = true),
    ),
    value(
        &["--duration"],
        "seconds",
        "verify: how long the clients run (30); Ctrl-C ends them sooner",
        |options, value| {
            let seconds = text(value).parse().ok().filter(|seconds| *seconds > 0.0);
            let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            let wrong = UsageError::Invalid("--duration: it takes a number of seconds above 0");
            options.cluster_options.ops.duration = duration.ok_or(wrong)?;
            Ok(())
        },
    ),
    value(
        &["--clients"],
        "number",
        "verify: how many clients (4 for each node)",
        |options, value| {
            options.cluster_options.ops.clients = Some(count("--clients", value, 1..=CLIENTS_MAX)?);
            Ok(())
        },
    ),
    value(&["--keys"], "number", "verify: how many keys they use (64)", |options, value| {
        options.cluster_options.ops.keys = count("--keys", value, 1..=SLOT_COUNT)?;
        Ok(())
    }),
    flag(
        &["--transactions"],
        "verify: transactions across shards, through the proxy ports",
        set!(options => options.cluster_options.ops.verifies_transactions = true),
    ),
];

/// The value of an option that takes a whole number in a range.
fn count(
    option: &'static str,
    value: &[u8],
    range: RangeInclusive<usize>,
) -> Result<usize, UsageError> {
    let count = text(value).parse().ok().filter(|count| range.contains(count));
    count.ok_or(UsageError::OutOfRange { option, range })
}
