//! The forms in which commands give an expiry time.

use std::ops::Range;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Args, Fail};

/// A unit and an origin of a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeForm {
    /// Seconds from now.
    Ex,
    /// Milliseconds from now.
    Px,
    /// Seconds since 1970.
    ExAt,
    /// Milliseconds since 1970.
    PxAt,
}

impl TimeForm {
    /// The form that this argument names, if it does.
    pub fn of(args: Args<'_>, at: usize) -> Option<TimeForm> {
        [
            ("ex", TimeForm::Ex),
            ("px", TimeForm::Px),
            ("exat", TimeForm::ExAt),
            ("pxat", TimeForm::PxAt),
        ]
        .into_iter()
        .find(|(word, _)| args.is(at, word))
        .map(|(_, form)| form)
    }

    /// The moment that `arg` means, which must lie after 1970.
    ///
    /// # Errors
    /// Not an integer; or zero, negative or too far, which the error says of `command`.
    pub fn moment(self, arg: &[u8], now: Millis, command: &'static str) -> Result<Millis, Fail> {
        let number = integer(arg)?;
        if number <= 0 {
            return Err(Fail::InvalidExpire(command));
        }
        self.at(number, now).ok_or(Fail::InvalidExpire(command))
    }

    /// The moment `number` units from the origin, if 64 bits hold it. Moments before 1970 are 1970:
    /// both have long passed.
    pub fn at(self, number: i64, now: Millis) -> Option<Millis> {
        let ms = match self {
            TimeForm::Ex | TimeForm::ExAt => number.checked_mul(1000)?,
            TimeForm::Px | TimeForm::PxAt => number,
        };
        let absolute = match self {
            TimeForm::Ex | TimeForm::Px => ms.checked_add(i64::try_from(now.0).ok()?)?,
            TimeForm::ExAt | TimeForm::PxAt => ms,
        };
        Some(Millis(u64::try_from(absolute).unwrap_or(0)))
    }
}

/// On which present expiry the new one depends.
#[derive(Clone, Copy, Default)]
pub struct ExpiryConditions {
    none: bool,
    some: bool,
    later: bool,
    earlier: bool,
}

impl ExpiryConditions {
    /// Reads the options among these arguments.
    pub fn parse(args: Args<'_>, range: Range<usize>) -> Result<ExpiryConditions, Fail> {
        let mut conditions = ExpiryConditions::default();
        for at in range {
            let condition = if args.is(at, "nx") {
                &mut conditions.none
            } else if args.is(at, "xx") {
                &mut conditions.some
            } else if args.is(at, "gt") {
                &mut conditions.later
            } else if args.is(at, "lt") {
                &mut conditions.earlier
            } else {
                let option = String::from_utf8_lossy(args.at(at));
                return Err(Fail::text(format!("ERR Unsupported option {option}")));
            };
            *condition = true;
        }
        if conditions.none && (conditions.some || conditions.later || conditions.earlier) {
            return Err(Fail::text(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if conditions.later && conditions.earlier {
            return Err(Fail::text("ERR GT and LT options at the same time are not compatible"));
        }
        Ok(conditions)
    }

    /// Whether the expiry may become `new`. A key without expiry lives for ever.
    pub fn allow(self, present: Option<Millis>, new: Millis) -> bool {
        (!self.none || present.is_none())
            && (!self.some || present.is_some())
            && (!self.later || present.is_some_and(|present| new > present))
            && (!self.earlier || present.is_none_or(|present| new < present))
    }
}
