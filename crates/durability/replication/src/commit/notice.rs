//! The two messages of durable writes on a replica's link.
//!
//! ```text
//! replica ─► REPLCONF ACK offset [FACK offset] SYNC incarnation,offset,stamp,flags[,run]
//! primary ─► REPLCONF COMMIT offset STAMP stamp [MOVING]
//! ```
//!
//! A notice stands between two commands of the stream, and does not count for the offset. Only a
//! replica that has sent `SYNC` gets one.

use std::fmt::Write;
use tessera_log::encode_command;
use tessera_slot::{Incarnation, Millis, Offset, RunToken};

/// A replica's acknowledgement in a shard with durable writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    /// The replica's copy.
    pub incarnation: Incarnation,
    /// It has the log up to here, wherever it has promised to store it.
    pub offset: Offset,
    /// The stamp of the last notice. The replica leaves the shard to its primary for a lease.
    pub stamp: Option<Millis>,
    /// It may be in the in-sync set. The flag is `e`.
    pub is_eligible: bool,
    /// Reads wait there, so it wants a notice of each commit. The flag is `r`.
    pub has_readers: bool,
    /// The replica's process; `None` before release 0.4.0.
    pub run: Option<RunToken>,
}

impl Acknowledgement {
    /// The value of the option `SYNC`. Stamp 0 stands for none.
    pub(crate) fn to_text(self) -> String {
        let Acknowledgement { incarnation, offset, stamp, is_eligible, has_readers, run } = self;
        let eligible = if is_eligible { "e" } else { "" };
        let readers = if has_readers { "r" } else { "" };
        let stamp = stamp.unwrap_or_default().0;
        let mut text = format!("{},{offset},{stamp},{eligible}{readers}", incarnation.0);
        if let Some(RunToken(run)) = run {
            write!(text, ",{run}").expect("a string has room");
        }
        text
    }

    /// Reads [`Acknowledgement::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &[u8]) -> Option<Acknowledgement> {
        let mut fields = text.split(|byte| *byte == b',');
        let incarnation = Incarnation(number(fields.next()?)?);
        let offset = Offset(number(fields.next()?)?);
        let stamp = Some(Millis(number(fields.next()?)?)).filter(|stamp| stamp.0 != 0);
        let flags = fields.next()?;
        let (is_eligible, has_readers) = (flags.contains(&b'e'), flags.contains(&b'r'));
        let run = fields.next().and_then(number).map(RunToken);
        Some(Acknowledgement { incarnation, offset, stamp, is_eligible, has_readers, run })
    }
}

/// A primary's message to a replica, outside the bytes of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Notice {
    /// The commit offset.
    pub committed: Offset,
    /// The primary's clock.
    pub stamp: Millis,
    /// The commit advances, or only waits for work. Reads that wait on the replica do not fail.
    pub is_moving: bool,
}

impl Notice {
    /// Appends the command.
    pub fn encode(self, out: &mut Vec<u8>) {
        let (committed, stamp) = (self.committed.to_string(), self.stamp.0.to_string());
        let words = ["REPLCONF", "COMMIT", &committed, "STAMP", &stamp, "MOVING"];
        encode_command(out, &words[..words.len() - usize::from(!self.is_moving)]);
    }

    /// Reads the arguments of a REPLCONF in the stream; `None` if it is no notice.
    pub fn parse(args: &[&[u8]]) -> Option<Notice> {
        let [b"COMMIT", committed, b"STAMP", stamp, ref rest @ ..] = *args else { return None };
        let (committed, stamp) = (Offset(number(committed)?), Millis(number(stamp)?));
        Some(Notice { committed, stamp, is_moving: matches!(rest, [b"MOVING", ..]) })
    }
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}
