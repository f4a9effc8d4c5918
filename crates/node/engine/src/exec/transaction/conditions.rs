//! The conditions of EXEC: the transaction runs only if all of them hold.

use crate::Db;
use tessera_store::StringRef;
use tessera_table::{Args, Fail};

/// One of `IFEQ key value`, `IFNE key value`, `NX key` and `XX key`.
#[derive(Clone, Copy, Debug)]
pub struct ExecCondition<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The string that the key is compared with. Without one, any value matches.
    pub value: Option<&'a [u8]>,
    /// The key must match: IFEQ and XX.
    must_match: bool,
    /// The position of the key among the arguments.
    position: usize,
}

impl<'a> ExecCondition<'a> {
    /// Reads the arguments of EXEC.
    ///
    /// # Errors
    /// If they are no conditions.
    pub fn parse_all(args: Args<'a>) -> Result<Vec<ExecCondition<'a>>, Fail> {
        let (mut conditions, mut at) = (Vec::new(), 1);
        while at < args.len() {
            let compares = args.is(at, "ifeq") || args.is(at, "ifne");
            let end = at + 2 + usize::from(compares);
            if end > args.len() || !compares && !args.is(at, "nx") && !args.is(at, "xx") {
                return Err(Fail::text(
                    "EXECABORT Transaction discarded because of: invalid check condition syntax",
                ));
            }
            conditions.push(ExecCondition {
                key: args.at(at + 1),
                value: compares.then(|| args.at(at + 2)),
                must_match: args.is(at, "ifeq") || args.is(at, "xx"),
                position: at + 1,
            });
            at = end;
        }
        Ok(conditions)
    }

    /// Whether it holds for a key with this string, or for a missing key.
    pub fn holds(&self, found: Option<&[u8]>) -> bool {
        found.is_some_and(|found| self.value.is_none_or(|value| value == found)) == self.must_match
    }
}

/// The positions of the keys. Wrong arguments name none, and are refused when EXEC runs.
pub fn condition_keys(args: Args<'_>) -> Result<Vec<usize>, Fail> {
    let conditions = ExecCondition::parse_all(args).unwrap_or_default();
    Ok(conditions.iter().map(|condition| condition.position).collect())
}

/// Whether all conditions among the arguments of EXEC hold. Their keys are locked.
///
/// # Errors
/// If they are no conditions, or a value is compared that is no string.
pub(super) fn hold(db: &mut Db<'_, '_>, args: Args<'_>) -> Result<bool, Fail> {
    for condition in ExecCondition::parse_all(args)? {
        let found = db.peek_hiding(db.place(condition.key));
        let (entry, mut digits) = (found.as_ref().map(|found| found.entry()), itoa::Buffer::new());
        let string = match entry.as_ref().map(|entry| entry.string()) {
            None => None,
            Some(Some(StringRef::Bytes(bytes))) => Some(bytes),
            Some(Some(StringRef::Integer(number))) => Some(digits.format(number).as_bytes()),
            Some(None) if condition.value.is_none() => Some(&[][..]),
            Some(None) => return Err(super::discarded(&Fail::WrongType)),
        };
        if !condition.holds(string) {
            return Ok(false);
        }
    }
    Ok(true)
}
