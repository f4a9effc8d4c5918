//! ARGREP.

use super::{SYNTAX, answer, index, is, limit, reply_unsigned};
use crate::pattern::{Budget, Regex};
use memchr::memmem::Finder;
use tessera_config::Glob;
use tessera_datatype::{Call, Done, Error};

const PREDICATES_MAX: usize = 250;
const REGEX_BYTES_MAX: usize = 2048;

/// The arguments behind the range.
struct Query<'a> {
    predicates: Vec<Predicate<'a>>,
    needs_all: bool,
    ignores_case: bool,
    has_values: bool,
    limit: usize,
    /// Room for an element in lower case.
    lowered: Vec<u8>,
}

enum Predicate<'a> {
    Exact(&'a [u8]),
    Contains(Box<Finder<'static>>),
    Glob(Glob),
    Regex(Box<Regex>),
}

impl<'a> Query<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Query<'a>, Error> {
        let mut query = Query {
            predicates: Vec::new(),
            needs_all: false,
            ignores_case: false,
            has_values: false,
            limit: usize::MAX,
            lowered: Vec::new(),
        };
        let mut patterns = Vec::new();
        let mut args = args.iter().copied();
        while let Some(word) = args.next() {
            if ["EXACT", "MATCH", "GLOB", "RE"].iter().any(|kind| is(word, kind)) {
                let pattern = args.next().ok_or(SYNTAX)?;
                if patterns.len() == PREDICATES_MAX {
                    let text = format!("ERR too many predicates, maximum is {PREDICATES_MAX}");
                    return Err(text.into());
                }
                if is(word, "RE") && pattern.len() > REGEX_BYTES_MAX {
                    let text = "ERR regular expression is too long";
                    return Err(format!("{text}, maximum is {REGEX_BYTES_MAX} bytes").into());
                }
                patterns.push((word, pattern));
            } else if is(word, "LIMIT") {
                query.limit = limit(args.next().ok_or(SYNTAX)?)?;
            } else if is(word, "WITHVALUES") {
                query.has_values = true;
            } else if is(word, "NOCASE") {
                query.ignores_case = true;
            } else if is(word, "AND") || is(word, "OR") {
                query.needs_all = is(word, "AND");
            } else {
                return Err(SYNTAX);
            }
        }
        if patterns.is_empty() {
            return Err(SYNTAX);
        }
        // NOCASE applies to the patterns before it too.
        let mut budget = Budget::new(patterns.iter().filter(|it| is(it.0, "RE")).count());
        for (kind, pattern) in patterns {
            query.predicates.push(Predicate::new(kind, pattern, query.ignores_case, &mut budget)?);
        }
        Ok(query)
    }

    fn matches(&mut self, text: &[u8]) -> bool {
        let holds = |it: &mut Predicate<'_>| it.matches(text, self.ignores_case, &mut self.lowered);
        let mut predicates = self.predicates.iter_mut();
        if self.needs_all { predicates.all(holds) } else { predicates.any(holds) }
    }
}

impl<'a> Predicate<'a> {
    fn new(
        kind: &[u8],
        pattern: &'a [u8],
        ignores_case: bool,
        budget: &mut Budget,
    ) -> Result<Predicate<'a>, Error> {
        Ok(if is(kind, "EXACT") {
            Predicate::Exact(pattern)
        } else if is(kind, "MATCH") {
            let part = if ignores_case { &pattern.to_ascii_lowercase() } else { pattern };
            Predicate::Contains(Box::new(Finder::new(part).into_owned()))
        } else if is(kind, "GLOB") {
            Predicate::Glob(Glob::new(pattern, ignores_case))
        } else {
            Predicate::Regex(Box::new(Regex::new(pattern, ignores_case, budget)?))
        })
    }

    fn matches(&mut self, text: &[u8], ignores_case: bool, lowered: &mut Vec<u8>) -> bool {
        match self {
            Predicate::Exact(wanted) if ignores_case => text.eq_ignore_ascii_case(wanted),
            Predicate::Exact(wanted) => text == *wanted,
            Predicate::Contains(finder) if ignores_case => {
                lowered.clear();
                lowered.extend(text.iter().map(u8::to_ascii_lowercase));
                finder.find(lowered).is_some()
            }
            Predicate::Contains(finder) => finder.find(text).is_some(),
            Predicate::Glob(glob) => glob.matches(text),
            Predicate::Regex(regex) => regex.matches(text),
        }
    }
}

/// An end of the range; `None` stands for the highest index in use.
fn bound(arg: &[u8]) -> Result<Option<u64>, Error> {
    match arg {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => index(arg).map(Some),
    }
}

pub(super) fn argrep(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let bounds = [bound(args[2])?, bound(args[3])?];
    let mut query = Query::parse(&args[4..])?;
    answer(call, args[1], &mut |array, reply| {
        let header = reply.buf.len();
        let mut found = 0;
        if let Some(array) = array {
            let [start, end] = bounds.map(|bound| bound.unwrap_or_else(|| array.len() - 1));
            array.elements.visit(start, end, &mut |index, value| {
                if !value.with_text(|text| query.matches(text)) {
                    return true;
                }
                if query.has_values {
                    reply.array(2);
                }
                reply_unsigned(reply, index);
                if query.has_values {
                    value.reply(reply);
                }
                found += 1;
                found < query.limit
            });
        }
        reply.put_before(header, |reply| reply.array(found));
        Ok(())
    })
}
