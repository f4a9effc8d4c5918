//! The library `cjson`: values of Lua as JSON, and back.
//!
//! Texts and errors are those of lua-cjson 2.1, which Redis carries. Its settings are for one
//! script: they are as at first when the next one runs, since that may be somebody else's.

mod decode;
mod encode;

pub(crate) use decode::decode;
pub(crate) use encode::encode;

use crate::lua::{Frame, Kind, Outcome, Raise};

/// More nested values are refused whatever a script sets, since they are nested on the stack of the
/// thread too.
const DEEPEST: i32 = 1000;

/// The treatment of numbers that JSON cannot represent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

/// The settings of a script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// Arrays with many holes become objects, instead of an error.
    sparse_becomes_object: bool,
    /// An array has many holes from this ratio on; 0: never.
    sparse_ratio: i32,
    /// Arrays up to this length never have many holes.
    sparse_safe: i32,
    encode_depth: i32,
    decode_depth: i32,
    /// Significant digits.
    precision: i32,
    encode_invalid: InvalidNumbers,
    decode_invalid: bool,
    keeps_buffer: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            sparse_becomes_object: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: DEEPEST,
            decode_depth: DEEPEST,
            precision: 14,
            encode_invalid: InvalidNumbers::Refused,
            decode_invalid: true,
            keeps_buffer: true,
        }
    }
}

/// The only argument.
fn expect_one(frame: &Frame<'_>) -> Result<(), Raise> {
    match frame.top() {
        1 => Ok(()),
        _ => Err(Raise::Argument(1, "expected 1 argument".into())),
    }
}

/// No more than so many arguments.
fn expect_at_most(frame: &Frame<'_>, most: i32) -> Result<(), Raise> {
    match frame.top() <= most {
        true => Ok(()),
        false => Err(Raise::Argument(most + 1, "found too many arguments".into())),
    }
}

/// An argument that changes a whole number, which is the result.
fn number(frame: &mut Frame<'_>, at: i32, value: &mut i32, range: (i32, i32)) -> Result<(), Raise> {
    if !matches!(frame.kind(at), Kind::None | Kind::Nil) {
        let given = frame.expect_number(at)? as i64;
        *value = i32::try_from(given)
            .ok()
            .filter(|given| (range.0..=range.1).contains(given))
            .ok_or(Raise::Argument(
                1,
                format!("expected integer between {} and {}", range.0, range.1).into(),
            ))?;
    }
    frame.push_number(f64::from(*value))
}

/// An argument that turns something on or off, which is the result.
fn switch(frame: &mut Frame<'_>, at: i32, value: &mut bool) -> Result<(), Raise> {
    *value = match frame.kind(at) {
        Kind::None | Kind::Nil => *value,
        Kind::Boolean => frame.truth(at),
        _ => match frame.expect_bytes(at)? {
            b"on" => true,
            b"off" => false,
            other => return Err(invalid_option(at, other)),
        },
    };
    frame.push_boolean(*value)
}

fn invalid_option(at: i32, option: &[u8]) -> Raise {
    Raise::Argument(at, format!("invalid option '{}'", String::from_utf8_lossy(option)).into())
}

/// `cjson.encode_sparse_array([convert [, ratio [, safe]]])`.
pub(crate) fn encode_sparse_array(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 3)?;
    let mut settings = frame.json_settings();
    // The results must not stand in the places of missing arguments.
    while frame.top() < 3 {
        frame.push_nil()?;
    }
    switch(frame, 1, &mut settings.sparse_becomes_object)?;
    number(frame, 2, &mut settings.sparse_ratio, (0, i32::MAX))?;
    number(frame, 3, &mut settings.sparse_safe, (0, i32::MAX))?;
    frame.set_json_settings(settings);
    Ok(3)
}

/// `cjson.encode_max_depth([depth])`.
pub(crate) fn encode_max_depth(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    number(frame, 1, &mut settings.encode_depth, (1, i32::MAX))?;
    frame.set_json_settings(settings);
    Ok(1)
}

/// `cjson.decode_max_depth([depth])`.
pub(crate) fn decode_max_depth(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    number(frame, 1, &mut settings.decode_depth, (1, i32::MAX))?;
    frame.set_json_settings(settings);
    Ok(1)
}

/// `cjson.encode_number_precision([digits])`.
pub(crate) fn encode_number_precision(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    number(frame, 1, &mut settings.precision, (1, 14))?;
    frame.set_json_settings(settings);
    Ok(1)
}

/// `cjson.encode_keep_buffer([on])`: is remembered, and changes nothing.
pub(crate) fn encode_keep_buffer(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    switch(frame, 1, &mut settings.keeps_buffer)?;
    frame.set_json_settings(settings);
    Ok(1)
}

/// `cjson.encode_invalid_numbers(["null" or on])`.
pub(crate) fn encode_invalid_numbers(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    if frame.bytes(1) == Some(b"null") {
        settings.encode_invalid = InvalidNumbers::Null;
    } else {
        let mut is_on = settings.encode_invalid == InvalidNumbers::Written;
        let is_given = !matches!(frame.kind(1), Kind::None | Kind::Nil);
        switch(frame, 1, &mut is_on)?;
        if is_given {
            settings.encode_invalid =
                if is_on { InvalidNumbers::Written } else { InvalidNumbers::Refused };
        }
    }
    frame.set_json_settings(settings);
    match settings.encode_invalid {
        InvalidNumbers::Null => frame.push_bytes("null")?,
        invalid => frame.push_boolean(invalid == InvalidNumbers::Written)?,
    }
    Ok(1)
}

/// `cjson.decode_invalid_numbers([on])`.
pub(crate) fn decode_invalid_numbers(frame: &mut Frame<'_>) -> Outcome {
    expect_at_most(frame, 1)?;
    let mut settings = frame.json_settings();
    switch(frame, 1, &mut settings.decode_invalid)?;
    frame.set_json_settings(settings);
    Ok(1)
}

/// Pushes the library.
pub(crate) fn push_library(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.push_table(0, 12)?;
    let table = frame.top();
    frame.push_native(encode)?;
    frame.set_field(table, "encode")?;
    frame.push_native(decode)?;
    frame.set_field(table, "decode")?;
    frame.push_native(encode_sparse_array)?;
    frame.set_field(table, "encode_sparse_array")?;
    frame.push_native(encode_max_depth)?;
    frame.set_field(table, "encode_max_depth")?;
    frame.push_native(decode_max_depth)?;
    frame.set_field(table, "decode_max_depth")?;
    frame.push_native(encode_number_precision)?;
    frame.set_field(table, "encode_number_precision")?;
    frame.push_native(encode_keep_buffer)?;
    frame.set_field(table, "encode_keep_buffer")?;
    frame.push_native(encode_invalid_numbers)?;
    frame.set_field(table, "encode_invalid_numbers")?;
    frame.push_native(decode_invalid_numbers)?;
    frame.set_field(table, "decode_invalid_numbers")?;
    frame.push_null()?;
    frame.set_field(table, "null")?;
    frame.push_bytes("cjson")?;
    frame.set_field(table, "_NAME")?;
    frame.push_bytes("2.1.0")?;
    frame.set_field(table, "_VERSION")
}
