//! A reader of a command's arguments, with Redis' errors.

use crate::Error;
use crate::bytes::{parse_count, parse_float};
use crate::error::{Result, invalid};

pub(super) struct Arguments<'a>(pub(super) &'a [&'a [u8]]);

pub(super) fn bad_arguments(option: &str, reason: &str) -> Error {
    invalid!("Bad arguments for {option}: {reason}")
}

pub(super) const MISSING: &str = "Expected an argument, but none provided";
pub(super) const WRONG_TYPE: &str = "Could not convert argument to expected type";
pub(super) const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

impl<'a> Arguments<'a> {
    pub(super) fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Takes the next argument if it is this keyword.
    pub(super) fn take(&mut self, keyword: &str) -> bool {
        let is_next = self.0.first().is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        is_next && self.next().is_some()
    }

    pub(super) fn value(&mut self, option: &str) -> Result<&'a [u8]> {
        self.next().ok_or_else(|| bad_arguments(option, MISSING))
    }

    pub(super) fn float(&mut self, option: &str) -> Result<f64> {
        let number = parse_float(self.value(option)?).filter(|number| number.is_finite());
        number.ok_or_else(|| bad_arguments(option, WRONG_TYPE))
    }

    pub(super) fn count(&mut self, option: &str) -> Result<usize> {
        parse_count(self.value(option)?).ok_or_else(|| bad_arguments(option, WRONG_TYPE))
    }

    /// A count, and that many arguments.
    pub(super) fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]]> {
        let count = self.count(option)?;
        self.0.split_off(..count).ok_or_else(|| bad_arguments(option, MISSING))
    }
}
