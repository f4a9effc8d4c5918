//! MAXCOUNT and MAXSIZE: limits on all streams of an XREAD or XREADGROUP together.

use super::read::Question;
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Args, Fail};

/// The entries and bytes that a reply may still take. The entry that exceeds the bytes is its last,
/// so a reader always makes progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadBudget {
    pub(super) entries: usize,
    pub(super) bytes: usize,
}

impl Default for ReadBudget {
    fn default() -> ReadBudget {
        ReadBudget { entries: usize::MAX, bytes: usize::MAX }
    }
}

impl ReadBudget {
    /// The budget of an XREAD or XREADGROUP, if it has one and its options are valid.
    pub fn of(args: Args<'_>, of_group: bool) -> Option<ReadBudget> {
        let question = Question::parse(args, Millis(0), of_group).ok()?;
        Some(question.budget).filter(|budget| *budget != ReadBudget::default())
    }

    /// Whether no further entry fits.
    pub fn is_spent(&self) -> bool {
        self.entries == 0 || self.bytes == 0
    }

    /// Counts an entry that takes so many bytes of the reply.
    pub fn spend(&mut self, bytes: usize) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Counts the entry that `write` replies with.
    #[inline]
    pub(super) fn spend_on(&mut self, reply: &mut Reply, write: impl FnOnce(&mut Reply)) {
        let start = reply.buf.len();
        write(reply);
        self.spend(reply.buf.len() - start);
    }
}

/// The value of the option MAXCOUNT or MAXSIZE.
pub(super) fn maximum(option: &str, arg: &[u8]) -> Result<usize, Fail> {
    let number = usize::try_from(integer(arg)?).ok().filter(|&number| number > 0);
    number.ok_or_else(|| Fail::text(format!("ERR {option} must be a positive integer")))
}
