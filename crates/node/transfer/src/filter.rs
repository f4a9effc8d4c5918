//! The replication log, as far as it concerns some slots: what the target of a migration gets after
//! the snapshot.

use std::fmt::Write;
use tessera_resp::{Limits, RequestParser, Span, Step};
use tessera_slot::{Slot, SlotSet};
use tessera_table::{Args, Keys, index};

/// The replication log is this node's own: any length that fits the parser.
const LIMITS: Limits = Limits { max_bulk: u32::MAX as u64, authenticated: true };

/// Why the replication log cannot be filtered for some slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum FilterError {
    /// All keys were deleted, and other ones may have come since.
    #[error("Data was flushed")]
    Flushed,
    /// A script has changed these slots and others by one command.
    #[error("A command has changed slots of the migration and others together")]
    Mixed,
    /// The replication log cannot be read.
    #[error("The replication history is broken")]
    Broken,
}

/// Reads the replication log, and passes on what is written to some slots.
pub(super) struct SlotFilter {
    slots: SlotSet,
    parser: RequestParser,
    /// The bytes read so far of an incomplete command.
    input: Vec<u8>,
    spans: Vec<Span>,
    /// The database in which the replication log stands, and the one that was last selected for the
    /// reader.
    db: Vec<u8>,
    selected_db: Option<Vec<u8>>,
    /// The part of an unfinished transaction that is passed on.
    transaction: Option<Vec<u8>>,
}

impl SlotFilter {
    /// For these slots. The replication log begins with SELECT, as it does for a new reader.
    pub(super) fn new(slots: SlotSet) -> SlotFilter {
        SlotFilter {
            slots,
            parser: RequestParser::new(),
            input: Vec::new(),
            spans: Vec::new(),
            db: b"0".to_vec(),
            selected_db: None,
            transaction: None,
        }
    }

    /// Takes the next bytes of the replication log, and appends the commands that are to be passed
    /// on.
    ///
    /// # Errors
    /// [`FilterError`]: nothing may be passed on after that.
    pub(super) fn take(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), FilterError> {
        let mut input = std::mem::take(&mut self.input);
        input.extend_from_slice(bytes);
        let mut done = 0;
        while done < input.len() {
            self.spans.clear();
            match self.parser.next(&mut input[done..], LIMITS, &mut self.spans) {
                Ok(Step::Command { len, .. }) => {
                    let spans = std::mem::take(&mut self.spans);
                    let raw = &input[done..done + len];
                    let taken = self.command(raw, Args::new(raw, &spans), out);
                    self.spans = spans;
                    taken?;
                    done += len;
                }
                Ok(Step::Incomplete { .. }) => break,
                Err(_) => return Err(FilterError::Broken),
            }
        }
        input.drain(..done);
        self.input = input;
        Ok(())
    }

    /// Whether a command, or a transaction, has not come whole yet.
    #[cfg(test)]
    fn is_in_the_middle(&self) -> bool {
        !self.input.is_empty() || self.transaction.is_some()
    }

    fn command(
        &mut self,
        raw: &[u8],
        args: Args<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        if args.is_empty() {
            return Ok(());
        }
        if args.is(0, "multi") {
            self.transaction = Some(Vec::new());
        } else if args.is(0, "exec") {
            let kept = self.transaction.take().unwrap_or_default();
            if !kept.is_empty() {
                out.extend_from_slice(b"*1\r\n$5\r\nMULTI\r\n");
                out.extend_from_slice(&kept);
                out.extend_from_slice(raw);
            }
        } else if args.is(0, "select") && args.len() == 2 {
            args.at(1).clone_into(&mut self.db);
        } else if args.is(0, "flushall") || args.is(0, "flushdb") || args.is(0, "swapdb") {
            return Err(FilterError::Flushed);
        } else if self.is_wanted(args)? {
            self.pass_on(raw, out);
        }
        Ok(())
    }

    fn pass_on(&mut self, raw: &[u8], out: &mut Vec<u8>) {
        let out = self.transaction.as_mut().unwrap_or(out);
        if self.selected_db.as_ref() != Some(&self.db) {
            let mut head = String::new();
            write!(head, "*2\r\n$6\r\nSELECT\r\n${}\r\n", self.db.len())
                .expect("writing to a string does not fail");
            out.extend_from_slice(head.as_bytes());
            out.extend_from_slice(&self.db);
            out.extend_from_slice(b"\r\n");
            self.selected_db = Some(self.db.clone());
        }
        out.extend_from_slice(raw);
    }

    /// Whether a command changes the slots.
    fn is_wanted(&self, args: Args<'_>) -> Result<bool, FilterError> {
        let Some((command, _)) = index::find(args) else { return Err(FilterError::Broken) };
        let is_here =
            |at: usize| args.get(at).is_some_and(|key| self.slots.contains(Slot::of_key(key)));
        match command.keys {
            Keys::None => Ok(false),
            Keys::Range { first, .. } if command.keys.is_one() => Ok(is_here(first)),
            keys => {
                let mut places = keys.positions(args).unwrap_or_default().into_iter().map(is_here);
                let Some(first) = places.next() else { return Ok(false) };
                if places.all(|other| other == first) { Ok(first) } else { Err(FilterError::Mixed) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_log::encode_command;

    /// In slots 0 and 16383.
    const A: &str = "{06S}";
    const B: &str = "{6ZJ}";

    fn log(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            encode_command(&mut bytes, &line.split(' ').collect::<Vec<_>>());
        }
        bytes
    }

    /// The bytes that the first slot's target gets, however the replication log is split into
    /// reads.
    fn filtered(lines: &[&str]) -> Result<Vec<u8>, FilterError> {
        tessera_commands::install();
        let log = log(lines);
        let mut results = [1, 7, 64, usize::MAX].map(|piece| {
            let mut filter = SlotFilter::new(SlotSet::from_iter([Slot::MIN]));
            let mut out = Vec::new();
            for bytes in log.chunks(piece.min(log.len())) {
                filter.take(bytes, &mut out)?;
            }
            assert!(!filter.is_in_the_middle());
            Ok(out)
        });
        let last = results[3].clone();
        assert!(results.iter_mut().all(|result| *result == last));
        last
    }

    #[test]
    fn only_what_concerns_the_slots_is_passed_on() {
        let (a, b) = (&format!("SET {A} 1"), &format!("SET {B} 1"));
        let many = &format!("MSET {A}x 1 {A}y 2");
        let lines =
            ["SELECT 0", b, a, "PING", "REPLCONF GETACK *", many, "SELECT 3", b, "SELECT 0", a];
        assert_eq!(filtered(&lines), Ok(log(&["SELECT 0", a, many, a])));
        assert_eq!(filtered(&[b, "FUNCTION LOAD code"]), Ok(Vec::new()));
    }

    #[test]
    fn transactions_stay_whole_and_empty_ones_are_left_out() {
        let (a, b) = (&format!("LPUSH {A} 1"), &format!("LPUSH {B} 1"));
        let lines = ["MULTI", b, "EXEC", "MULTI", a, b, "SELECT 5", a, "EXEC", a];
        let wanted = ["MULTI", "SELECT 0", a, "SELECT 5", a, "EXEC", a];
        assert_eq!(filtered(&lines), Ok(log(&wanted)));
    }

    #[test]
    fn a_command_that_cannot_be_filtered_ends_it() {
        assert_eq!(filtered(&["FLUSHALL ASYNC"]), Err(FilterError::Flushed));
        assert_eq!(filtered(&[&format!("MSET {A} 1 {B} 2")]), Err(FilterError::Mixed));
        assert_eq!(filtered(&["NONSENSE x"]), Err(FilterError::Broken));
    }
}
