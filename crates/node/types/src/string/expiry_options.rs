//! EX, PX, EXAT, PXAT, KEEPTTL and PERSIST, which several commands share.

use tessera_engine::keys::time_form::TimeForm;
use tessera_slot::Millis;
use tessera_table::{Args, Fail};

/// An option about the expiry. Options of different kinds exclude each other; the last one of
/// several of one kind counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExpiryOption<'a> {
    /// No option.
    Unsaid,
    /// KEEPTTL (of SET), PERSIST (of GETEX).
    Word,
    /// A time, not yet read: an error in it counts only if the rest of the command is well formed.
    Time(TimeForm, &'a [u8]),
}

impl<'a> ExpiryOption<'a> {
    /// Takes the argument at `at`, if it is `word` or a time that agrees with what was said before.
    /// Gives how many arguments it took.
    pub(crate) fn take(&mut self, args: Args<'a>, at: usize, word: &str) -> Option<usize> {
        if args.is(at, word) && matches!(self, ExpiryOption::Unsaid | ExpiryOption::Word) {
            *self = ExpiryOption::Word;
            return Some(1);
        }
        let (form, time) = (TimeForm::of(args, at)?, args.get(at + 1)?);
        match *self {
            ExpiryOption::Unsaid => {}
            ExpiryOption::Time(before, _) if before == form => {}
            _ => return None,
        }
        *self = ExpiryOption::Time(form, time);
        Some(2)
    }

    /// The moment that was said, if one was.
    ///
    /// # Errors
    /// As of [`TimeForm::moment`].
    pub(crate) fn moment(self, now: Millis, command: &'static str) -> Result<Option<Millis>, Fail> {
        match self {
            ExpiryOption::Time(form, time) => form.moment(time, now, command).map(Some),
            _ => Ok(None),
        }
    }
}
