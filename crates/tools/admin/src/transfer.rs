//! The progress of resyncs, backups and slot moves, as their senders report it in INFO transfers.

use serde_json::{Value, json};

use crate::Query;
use crate::size::human;
use crate::survey::{NodeStatus, Survey};

/// A transfer from a node. Rates are in bytes per second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transfer {
    /// `full_resync`, `catch_up`, `backup` or `slot_move`.
    pub kind: String,
    /// The receiver's address, as the sender knows it.
    pub peer: String,
    /// The receiver's id; empty if it is not a member.
    pub node: String,
    /// The part of the known work that is done, from 0 to 100.
    pub percent: u64,
    /// The bytes that the receiver has taken.
    pub sent: u64,
    /// The bytes of writes that it lacks.
    pub lag: u64,
    /// The rate at which it takes data.
    pub rate: u64,
    /// The rate at which writes add data.
    pub write_rate: u64,
    /// `None`: unknown, or never at these rates.
    pub remaining_seconds: Option<u64>,
    /// `ok`, `slow` or `stalled`.
    pub state: String,
}

impl Transfer {
    /// Whether it can finish at its current rates.
    pub fn is_ok(&self) -> bool {
        self.state == "ok"
    }

    /// Its kind, for people.
    pub fn title(&self) -> String {
        self.kind.replace("catch_up", "catch-up").replace('_', " ")
    }

    /// The receiver's address, as the survey has it.
    pub fn receiver<'a>(&'a self, survey: &'a Survey) -> &'a str {
        let place = survey.place_of(&self.node);
        if place == self.node { &self.peer } else { place }
    }

    /// The receiver's rate and that of the writes, for people.
    pub fn rates(&self) -> [String; 2] {
        [self.rate, self.write_rate].map(|rate| format!("{}/s", human(rate.cast_signed())))
    }

    pub(crate) fn parse(line: &str) -> Option<Transfer> {
        let (index, fields) = line.strip_prefix("transfer")?.split_once(':')?;
        index.parse::<usize>().ok()?;
        let field = |name: &str| {
            fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
        };
        let number = |name| field(name)?.parse::<u64>().ok();
        Some(Transfer {
            kind: field("kind")?.to_owned(),
            peer: field("peer")?.to_owned(),
            node: field("node")?.to_owned(),
            percent: number("percent")?,
            sent: number("sent_bytes")?,
            lag: number("lag_bytes")?,
            rate: number("rate")?,
            write_rate: number("write_rate")?,
            remaining_seconds: number("remaining_seconds"),
            state: field("state")?.to_owned(),
        })
    }
}

/// Whether a node may report transfers. Redis and Valkey do not.
pub fn are_reported(node: &NodeStatus) -> bool {
    node.version.starts_with("tessera")
}

/// Asks a node for its transfers.
pub fn ask<Q: Query>(session: &mut Q) -> Result<Vec<Transfer>, Q::Error> {
    let info = session.ask(&["INFO", "transfers"])?.text().unwrap_or_default();
    Ok(info.lines().filter_map(Transfer::parse).collect())
}

/// The transfers of these nodes, for programs.
pub fn json<'a>(survey: &Survey, senders: impl IntoIterator<Item = &'a NodeStatus>) -> Value {
    let one = |sender: &NodeStatus, transfer: &Transfer| {
        json!({
            "kind": transfer.kind,
            "from": sender.place,
            "to": transfer.receiver(survey),
            "percent": transfer.percent,
            "sent_bytes": transfer.sent,
            "lag_bytes": transfer.lag,
            "rate": transfer.rate,
            "write_rate": transfer.write_rate,
            "remaining_seconds": transfer.remaining_seconds,
            "state": transfer.state,
        })
    };
    let senders = senders.into_iter();
    senders.flat_map(|node| node.transfers.iter().map(move |it| one(node, it))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_lines_are_transfers() {
        let line = "transfer3:kind=catch_up,peer=[::1]:7000,node=,percent=40,sent_bytes=5,\
                    lag_bytes=6,write_rate=4096,rate=2048,remaining_seconds=-1,state=slow,new=1";
        let transfer = Transfer::parse(line).unwrap();
        assert_eq!(transfer.rates(), ["2.0 KiB/s", "4.0 KiB/s"]);
        assert_eq!((transfer.remaining_seconds, transfer.is_ok()), (None, false));
        assert_eq!(transfer.receiver(&Survey::default()), "[::1]:7000");
        for other in ["transfers_slow:1", "transfer0:kind=backup", &line.replace("40", "x")] {
            assert_eq!(Transfer::parse(other), None, "{other}");
        }
    }
}
