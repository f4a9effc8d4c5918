//! The FT.SUG commands.

use crate::Suggestions;
use crate::prefix::Prefix;
use crate::ranking::{Completion, Ranking};
use crate::text::{BYTES_MAX, CHARS_MAX, chars, storable};
use tessera_collections::parse_double;
use tessera_datatype::KeyUse::{Delete, Read, Update};
use tessera_datatype::words::{MALFORMED, MISSING, OUT_OF_BOUNDS, Words};
use tessera_datatype::{Call, Command, Context, Done, Error};

const PREFIX_BYTES_MAX: usize = 200;
const PREFIX_CHARS_MAX: usize = 100;
const DEFAULT_MAX: usize = 5;
/// TRIM leaves out the matches whose score is more than so many times below the best.
const TRIM_RATIO: f64 = 10.0;
const BY_LENGTH: &str = "O(L) for a string of L bytes";

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("ft.sugadd", -4, Update, add).doc(
        BY_LENGTH,
        "Adds a string to a suggestion dictionary, or changes its score.",
        "key string score [INCR] [PAYLOAD payload]",
    ),
    Command::new("ft.sugdel", 3, Delete, delete).doc(
        BY_LENGTH,
        "Deletes a string from a suggestion dictionary.",
        "key string",
    ),
    Command::new("ft.sugget", -3, Read, get).doc(
        "O(N log N) for N matches at worst, but most are usually skipped",
        "Returns the best completions of a prefix from a suggestion dictionary.",
        "key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX count] [TRIM]",
    ),
    Command::new("ft.suglen", 2, Read, len).fast().doc(
        "O(1)",
        "Returns the number of strings in a suggestion dictionary.",
        "key",
    ),
];

fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 7 {
        return Err(Error::Arity);
    }
    let AddOptions { is_increment, payload } = AddOptions::parse(Words::new(&args[4..]))?;
    let score = parse_double(args[3]).ok_or(Error::new("ERR invalid score"))? as f32;
    let text = storable(args[2]);
    // Redis accepts such a string, and then drops it or its end.
    if text != Some(args[2]) && !call.cx().is_replayed() {
        return Err(Error::from(format!(
            "ERR a suggestion must have 1 to {CHARS_MAX} characters in at most {BYTES_MAX} bytes, \
             and no zero byte"
        )));
    }
    if call.peek(args[1], |_: &Suggestions, _| Ok(()))?.is_none() {
        call.create(args[1], Suggestions::default())?;
    }
    call.edit(args[1], |suggestions: &mut Suggestions, cx| {
        if let Some(text) = text {
            let old = if is_increment { suggestions.get(text) } else { None };
            suggestions.set(text, old.map_or(score, |old| old.score + score), payload);
        }
        cx.changed(1);
        cx.reply().integer(suggestions.len() as i64);
        Ok(())
    })?;
    Ok(())
}

#[derive(Default)]
struct AddOptions<'a> {
    is_increment: bool,
    payload: &'a [u8],
}

impl<'a> AddOptions<'a> {
    fn parse(mut args: Words<'a>) -> Result<AddOptions<'a>, Error> {
        let mut options = AddOptions::default();
        while let Some(word) = args.next() {
            match &word.to_ascii_lowercase()[..] {
                b"incr" => options.is_increment = true,
                b"payload" => {
                    let missing = || format!("Invalid payload: {MISSING}");
                    options.payload = args.next().ok_or_else(missing)?;
                }
                _ => return Err(format!("Unknown argument `{}`", shown(word)).into()),
            }
        }
        Ok(options)
    }
}

fn delete(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let text = if call.cx().is_replayed() { storable(args[2]).unwrap_or(args[2]) } else { args[2] };
    let found = call.peek(key, |it: &Suggestions, _| Ok((it.get(text).is_some(), it.len())))?;
    let is_present = found.is_some_and(|(is_present, _)| is_present);
    // Redis can leave an empty dictionary behind, which this command deletes too.
    if found.is_some_and(|(_, len)| len == usize::from(is_present)) {
        call.delete(key);
        call.cx().changed(1);
    } else if is_present {
        call.edit(key, |suggestions: &mut Suggestions, cx| {
            suggestions.remove(text);
            cx.changed(1);
            Ok(())
        })?;
    }
    call.cx().reply().integer(is_present.into());
    Ok(())
}

fn len(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let len = call.read(args[1], |suggestions: &Suggestions, _| Ok(suggestions.len()))?;
    call.cx().reply().integer(len.unwrap_or(0) as i64);
    Ok(())
}

fn get(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 10 {
        return Err(Error::Arity);
    }
    if args[2].len() > PREFIX_BYTES_MAX {
        return Err(Error::new("Invalid query length"));
    }
    let options = GetOptions::parse(Words::new(&args[3..]))?;
    let found = call.read(args[1], |suggestions: &Suggestions, cx| {
        if chars(args[2]).count() > PREFIX_CHARS_MAX {
            return Err(Error::new("Invalid query"));
        }
        let prefix = Prefix::new(args[2], options.is_fuzzy);
        let mut best: Vec<_> = Ranking::new(suggestions, &prefix).take(options.max).collect();
        if let Some(top) = best.first().map(|it| it.score).filter(|&it| options.trims && it > 0.0) {
            best.retain(|it| f64::from(it.score) >= f64::from(top) / TRIM_RATIO);
        }
        options.reply(cx, &best);
        Ok(())
    })?;
    if found.is_none() {
        call.cx().reply().array(0);
    }
    Ok(())
}

#[derive(Default)]
struct GetOptions {
    is_fuzzy: bool,
    with_scores: bool,
    with_payloads: bool,
    trims: bool,
    max: usize,
}

impl GetOptions {
    fn parse(mut args: Words<'_>) -> Result<GetOptions, Error> {
        let mut options = GetOptions { max: DEFAULT_MAX, ..GetOptions::default() };
        while let Some(word) = args.next() {
            match &word.to_ascii_lowercase()[..] {
                b"fuzzy" => options.is_fuzzy = true,
                b"withscores" => options.with_scores = true,
                b"withpayloads" => options.with_payloads = true,
                b"trim" => options.trims = true,
                // It has no effect in Redis either.
                b"optimize" => {}
                b"max" => {
                    let max = parse_max(args.next());
                    options.max = max.map_err(|why| format!("MAX: {why}"))?;
                }
                _ => return Err(format!("Unrecognized argument: {}", shown(word)).into()),
            }
        }
        Ok(options)
    }

    fn reply(&self, cx: &mut dyn Context, completions: &[Completion<'_>]) {
        let width = 1 + usize::from(self.with_scores) + usize::from(self.with_payloads);
        cx.reply().array(completions.len() * width);
        for completion in completions {
            cx.reply().bulk(&completion.text);
            if self.with_scores {
                cx.reply_double(completion.score.into());
            }
            match completion.payload {
                _ if !self.with_payloads => {}
                Some(payload) => cx.reply().bulk(payload),
                None => cx.reply().null(),
            }
        }
    }
}

/// A fraction is rounded down.
fn parse_max(text: Option<&[u8]>) -> Result<usize, &'static str> {
    let max = parse_double(text.ok_or(MISSING)?);
    let max = max.ok_or(MALFORMED)?;
    if max >= 1.0 { Ok(max as usize) } else { Err(OUT_OF_BOUNDS) }
}

/// The beginning of a client's word, for an error.
fn shown(word: &[u8]) -> String {
    chars(word).take(128).collect()
}
