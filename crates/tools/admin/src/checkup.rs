//! A node's certificates, undecided transactions, scripts, settings and backup, for the doctor.

use std::time::Duration;

use tessera_client::{Reply, info_field};
use tessera_slot::{Slot, SlotSet};

use crate::Query;
use crate::directives::Directives;
use crate::settings::Sharing;
use crate::survey::NodeStatus;

/// The results of one node. A list is empty if the node does not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkup {
    pub(crate) certificates: Vec<Certificate>,
    pub(crate) transactions: Vec<Undecided>,
    pub(crate) scripts: Vec<SpanningScript>,
    /// The search indexes of another server that have lost parts, each with these in words.
    pub(crate) left_out: Vec<String>,
    /// `None`: it does not share settings.
    pub(crate) sharing: Option<Sharing>,
    /// `None`: it does not record backups.
    pub(crate) backup: Option<LastBackup>,
    pub(crate) directives: Directives,
    /// Whether another node of its shard refuses its `primaryuser` and `primaryauth`.
    pub(crate) is_login_refused: bool,
}

/// A node's record of the last complete backup, in seconds by its own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastBackup {
    /// `None`: it knows of none.
    pub(crate) age: Option<u64>,
    pub(crate) uptime: u64,
}

impl LastBackup {
    fn ask<Q: Query>(session: &mut Q, cluster: &str) -> Result<Option<LastBackup>, Q::Error> {
        let number = |info: &str, name| info_field(info, name)?.parse::<u64>().ok();
        let Some(time) = number(cluster, "cluster_last_backup_time") else { return Ok(None) };
        let info = session.ask(&["INFO", "server"])?.text().unwrap_or_default();
        let now = number(&info, "server_time_usec").unwrap_or(0) / 1_000_000;
        Ok(Some(LastBackup {
            age: (time > 0).then(|| now.saturating_sub(time)),
            uptime: number(&info, "uptime_in_seconds").unwrap_or(0),
        }))
    }
}

/// A TLS certificate that a node has loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Certificate {
    /// `server`, `client` or `CA`.
    pub(crate) kind: &'static str,
    pub(crate) seconds_left: i64,
}

/// A transaction across shards that is prepared on a primary, and not decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Undecided {
    pub(crate) id: String,
    pub(crate) age: Duration,
    /// The owner of this slot has the decision.
    pub(crate) decider: Slot,
    /// The slots in which it blocks keys.
    pub(crate) slots: SlotSet,
}

/// The sums over a node's recent runs of a script across shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpanningScript {
    /// The script's digest, or the function's name.
    pub(crate) name: Vec<u8>,
    /// The beginning that its keys have in common.
    pub(crate) key_prefix: Vec<u8>,
    pub(crate) runs: i64,
    pub(crate) round_trips: i64,
    pub(crate) millis: i64,
}

impl Checkup {
    /// The seconds since the last backup. `Some(None)`: the node knows of none.
    pub fn backup_age(&self) -> Option<Option<u64>> {
        self.backup.map(|backup| backup.age)
    }

    /// Asks the node that has reported this status.
    pub fn ask<Q: Query>(session: &mut Q, status: &NodeStatus) -> Result<Checkup, Q::Error> {
        let info = session.ask(&["INFO", "tls"])?.text().unwrap_or_default();
        // Redis and Valkey would count an error.
        let transactions = match status.replica_of.is_none() && status.durability.is_some() {
            true => session.ask(&["CLUSTER", "TRANSACTIONS"])?,
            false => Reply::Null,
        };
        let cluster = session.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
        let scripts = match status.has_spanning_scripts {
            true => session.ask(&["CLUSTER", "SCRIPTS"])?,
            false => Reply::Null,
        };
        let search = session.ask(&["INFO", "search"])?.text().unwrap_or_default();
        let left_out = (0..).map_while(|at| info_field(&search, &format!("search_left_out{at}")));
        Ok(Checkup {
            left_out: left_out.map(str::to_owned).collect(),
            scripts: scripts.array().unwrap_or_default().iter().filter_map(read_script).collect(),
            sharing: Sharing::ask(session, &cluster)?,
            backup: LastBackup::ask(session, &cluster)?,
            directives: Directives::ask(session)?,
            ..Checkup::read(&info, &transactions)
        })
    }

    /// Reads the replies to INFO tls and CLUSTER TRANSACTIONS.
    pub fn read(info: &str, transactions: &Reply) -> Checkup {
        let kinds = ["server", "client", "CA"].into_iter();
        let transactions = transactions.array().unwrap_or_default().iter();
        Checkup {
            certificates: kinds.filter_map(|kind| read_certificate(info, kind)).collect(),
            transactions: transactions.filter_map(read_transaction).collect(),
            ..Checkup::default()
        }
    }
}

fn read_certificate(info: &str, kind: &'static str) -> Option<Certificate> {
    let prefix = format!("tls_{}_cert", kind.to_ascii_lowercase());
    if info_field(info, &format!("{prefix}_serial"))? == "none" {
        return None;
    }
    let seconds_left = info_field(info, &format!("{prefix}_expires_in_seconds"))?.parse().ok()?;
    Some(Certificate { kind, seconds_left })
}

fn read_transaction(entry: &Reply) -> Option<Undecided> {
    let slot = |number: &Reply| Slot::new(u16::try_from(number.integer()?).ok()?);
    Some(Undecided {
        id: entry.field("id")?.text()?,
        age: Duration::from_millis(u64::try_from(entry.field("age-ms")?.integer()?).ok()?),
        decider: slot(entry.field("decider-slot")?)?,
        slots: entry.field("slots")?.array()?.iter().filter_map(slot).collect(),
    })
}

fn read_script(entry: &Reply) -> Option<SpanningScript> {
    Some(SpanningScript {
        name: entry.field("name")?.bytes()?.to_vec(),
        key_prefix: entry.field("key-prefix")?.bytes()?.to_vec(),
        runs: entry.field("runs")?.integer()?,
        round_trips: entry.field("round-trips")?.integer()?,
        millis: entry.field("time-ms")?.integer()?,
    })
}
