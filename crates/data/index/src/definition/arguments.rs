//! The numbers that definitions accept.

use crate::Error;
use crate::bytes::{parse_count, parse_float, parse_integer};
use tessera_datatype::words::{Grammar, MALFORMED, Words};

pub(super) type Arguments<'a> = Words<'a, Error>;

impl Grammar for Error {
    fn error(text: String) -> Error {
        Error::Invalid(text)
    }

    fn integer(word: &[u8]) -> Option<i64> {
        parse_integer(word)
    }

    fn number(word: &[u8]) -> Option<f64> {
        parse_float(word).filter(|number| number.is_finite())
    }

    fn count(word: &[u8]) -> Result<usize, &'static str> {
        parse_count(word).ok_or(MALFORMED)
    }
}
