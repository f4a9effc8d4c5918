//! A Sentinel in numbers, for INFO, ROLE and metrics.

/// One watched primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrimaryStatus {
    /// The name that clients ask for.
    pub name: String,
    /// `ok`, `sdown` or `odown`.
    pub state: &'static str,
    /// `host:port`.
    pub address: String,
    /// The number of its known replicas.
    pub replicas: usize,
    /// The number of Sentinels that watch it, with this one.
    pub sentinels: usize,
}

/// The state of a Sentinel at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The watched primaries.
    pub primaries: Vec<PrimaryStatus>,
    /// For how many seconds it is in TILT mode; `None`: it is not.
    pub tilt_seconds: Option<u64>,
    /// How often it has entered TILT mode.
    pub tilts: u64,
    /// The scripts that run.
    pub running_scripts: usize,
    /// The scripts that run or wait.
    pub queued_scripts: usize,
    /// The points of SENTINEL SIMULATE-FAILURE: 1 is the election, 2 the promotion.
    pub simulated_failures: u8,
}
