//! The options of the operations.

use std::time::Duration;

/// The quantity that is balanced across the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Share {
    /// The number of slots.
    #[default]
    Slots,
    /// The number of keys.
    Keys,
    /// The memory that keys use.
    Bytes,
    /// The processor time of commands.
    Load,
}

/// Each operation reads only its own options. The defaults are redis-cli's.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many replicas each primary gets.
    pub replicas: usize,
    /// Milliseconds that the move of some keys may take.
    pub timeout: i64,
    /// How many keys move at once.
    pub pipeline: i64,
    /// How many percent of slots too many or too few are not worth a move.
    pub threshold: f64,
    /// The quantity that `plan` and `apply` share out evenly.
    pub share: Share,
    /// Weights of nodes: `id=number`.
    pub weights: Vec<String>,
    /// The primary of a new replica; `None`: the one with the fewest.
    pub primary_id: Option<String>,
    /// A new node joins as a replica.
    pub as_replica: bool,
    /// Primaries without slots get a share too.
    pub uses_empty_primaries: bool,
    /// Nothing is changed.
    pub simulates: bool,
    /// Keys may be replaced by those that arrive.
    pub replaces: bool,
    /// Slots move as a whole, not key by key.
    pub moves_whole: bool,
    /// A check also looks for slots with several owners.
    pub searches_owners: bool,
    /// Repair a cluster although primaries are missing.
    pub ignores_unreachable: bool,
    /// How long `verify` runs its clients.
    pub duration: Duration,
    /// How many clients it runs; `None`: the number of nodes decides.
    pub clients: Option<usize>,
    /// How many keys they use.
    pub keys: usize,
    /// They use keys of several shards together.
    pub verifies_transactions: bool,
    /// Durable keys may move to a node that is not durable or not persistent.
    pub allows_durability_loss: bool,
    /// How many dated backups stay; `None`: a backup replaces the one at its place.
    pub keep: Option<usize>,
    /// A backup takes its key count as normal, however far that has fallen.
    pub accepts_fewer_keys: bool,
    /// S3 credentials may come from the cloud's metadata address.
    pub uses_instance_credentials: bool,
    /// A restore also applies the shared users and directives.
    pub restores_settings: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            replicas: 0,
            timeout: 60_000,
            pipeline: 10,
            threshold: 2.0,
            share: Share::Slots,
            weights: Vec::new(),
            primary_id: None,
            as_replica: false,
            uses_empty_primaries: false,
            simulates: false,
            replaces: false,
            moves_whole: false,
            searches_owners: false,
            ignores_unreachable: false,
            duration: Duration::from_secs(30),
            clients: None,
            keys: 64,
            verifies_transactions: false,
            allows_durability_loss: false,
            keep: None,
            accepts_fewer_keys: false,
            uses_instance_credentials: false,
            restores_settings: false,
        }
    }
}
