//! Static analysis: the commands that a script calls, and which arguments are its declared keys.
//!
//! The analysis follows `redis.call`, the table of keys and its elements through variables, loops
//! and local functions. It is conservative. An argument counts as a declared key only if every
//! assignment to a variable of that name says so. The time is linear in the source's length.
//!
//! The result decides only how a script waits for locks. Each command's keys are still checked
//! when it runs.
//!
//! Deliberately not here: which arguments a command takes as keys (`tessera-engine`).

mod bindings;
mod callers;
mod tokens;

use bindings::{Bindings, Source, argument_of};
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use tokens::Tokens;

/// Longer sources are not analysed, in bytes.
const LONGEST: usize = 256 << 10;
/// The most passes over the bindings. A value needs one pass for each function that hands it on.
const PASSES: usize = 16;
/// The names of the table that has `call` and `pcall`.
const API: [&str; 2] = ["redis", "server"];
/// The functions that iterate over a table.
const ITERATORS: [&str; 2] = ["ipairs", "pairs"];
/// The functions whose usual meaning the analysis relies on.
const BUILTINS: [&str; 3] = ["ipairs", "pairs", "unpack"];
/// Names that reach variables or code which the source does not show.
const REFLECTION: [&str; 3] = ["_G", "load", "loadstring"];

/// An argument of `redis.call`, as far as the source shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand<'s> {
    /// A string or a number, as it is written.
    Literal(&'s [u8]),
    /// One of the declared keys.
    Key,
    /// Any number of the declared keys. Only the last operand can be this.
    Keys,
    /// One unknown value.
    Value,
    /// Any number of unknown values. Only the last operand can be this.
    Values,
}

/// The operands of each `redis.call` and `redis.pcall` in a script or a function library. `source`
/// has no shebang line. `None`: the script may make other calls too.
pub fn calls_of(source: &[u8]) -> Option<Vec<Vec<Operand<'_>>>> {
    analyse(source, |_, _, calls| Some(calls.into_iter().map(|call| call.operands).collect()))
}

/// The names of a library's functions that may make a call whose operands are `wanted`. `source`
/// has no shebang line. `None`: any function may.
pub fn functions_calling(
    source: &[u8],
    wanted: impl Fn(&[Operand<'_>]) -> bool,
) -> Option<HashSet<&[u8]>> {
    analyse(source, |tokens, bindings, calls| {
        let places = calls.iter().filter(|call| wanted(&call.operands)).map(|call| call.at);
        callers::reaching(tokens, bindings, places.collect())
    })
}

/// A `redis.call` or `redis.pcall`.
struct Call<'s> {
    /// The position of its first token.
    at: usize,
    operands: Vec<Operand<'s>>,
}

/// Finds all calls of a source, and hands them to `conclude`.
fn analyse<'s, T>(
    source: &'s [u8],
    conclude: impl FnOnce(&Tokens<'s>, &Bindings<'_, 's>, Vec<Call<'s>>) -> Option<T>,
) -> Option<T> {
    if source.len() > LONGEST {
        return None;
    }
    let tokens = Tokens::of(source)?;
    let bindings = Bindings::of(&tokens);
    let variables = HashMap::from([(&b"KEYS"[..], Kind::Keys)]);
    let mut analysis = Analysis { tokens: &tokens, variables };
    analysis.infer(&bindings)?;
    conclude(&tokens, &bindings, analysis.calls(&bindings)?)
}

/// The kind of value that a variable has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// One of the declared keys.
    Key,
    /// The table of the declared keys.
    Keys,
    /// `redis.call` or `redis.pcall`.
    Call,
    Other,
}

struct Analysis<'t, 's> {
    tokens: &'t Tokens<'s>,
    /// A variable is missing as long as no value of it is known.
    variables: HashMap<&'s [u8], Kind>,
}

impl<'s> Analysis<'_, 's> {
    /// Finds the kinds of all variables. `None`: the table of keys or `redis.call` is lost.
    fn infer(&mut self, bindings: &Bindings<'_, '_>) -> Option<()> {
        let tokens = self.tokens;
        let bound: HashSet<_> = bindings.list.iter().map(|(at, _)| tokens.variable(*at)).collect();
        for name in (0..tokens.len()).filter_map(|at| tokens.variable(at)) {
            if !bound.contains(&Some(name)) {
                self.variables.entry(name).or_insert(Kind::Other);
            }
        }
        for _ in 0..PASSES {
            let mut has_changed = false;
            for (at, source) in &bindings.list {
                let name = tokens.variable(*at)?;
                if tokens.is(*at, &BUILTINS) {
                    return None;
                }
                let Some(new) = self.kind_from(source) else { continue };
                let joined = match (self.variables.get(name).copied().unwrap_or(new), new) {
                    (old, new) if old == new => new,
                    (Kind::Key | Kind::Other, Kind::Key | Kind::Other) => Kind::Other,
                    _ => return None,
                };
                has_changed |= self.variables.insert(name, joined) != Some(joined);
            }
            if !has_changed {
                return Some(());
            }
        }
        None
    }

    /// The kind of a source's value. `None`: it is not known yet.
    fn kind_from(&self, source: &Source) -> Option<Kind> {
        match source {
            Source::Expression(expression) => self.kind_of(expression),
            Source::Element(table) => self.kind_of(table).map(element_of),
            Source::Keys => Some(Kind::Keys),
            Source::Unknown => Some(Kind::Other),
        }
    }

    /// The kind of an expression's value. `None`: it is not known yet.
    fn kind_of(&self, expression: &Range<usize>) -> Option<Kind> {
        let (tokens, at) = (self.tokens, expression.start);
        let Some(name) = tokens.variable(at) else { return Some(Kind::Other) };
        let kind = self.variables.get(name).copied();
        match expression.len() {
            1 => kind,
            3 if tokens.is(at, &API) && tokens.is(at + 2, &["call", "pcall"]) => Some(Kind::Call),
            _ if tokens.is(at + 1, &["["]) && tokens.after(at + 1) == expression.end => {
                kind.map(element_of)
            }
            _ => Some(Kind::Other),
        }
    }

    /// Collects the calls. `None`: the table of keys may be changed, or `redis.call` is passed to
    /// unknown code.
    fn calls(&self, bindings: &Bindings<'_, '_>) -> Option<Vec<Call<'s>>> {
        let tokens = self.tokens;
        if bindings.stores.iter().any(|&at| self.kind_of(&(at..at + 1)) == Some(Kind::Keys)) {
            return None;
        }
        let mut followed = HashSet::new();
        for (at, source) in &bindings.list {
            followed.insert(*at..at + 1);
            if let Source::Expression(value) | Source::Element(value) = source {
                followed.insert(value.clone());
            }
        }
        let mut calls = Vec::new();
        for at in (0..tokens.len()).filter(|&at| tokens.variable(at).is_some()) {
            let is_api = tokens.is(at, &API);
            if tokens.is(at, &REFLECTION) || is_api && !tokens.is(at + 1, &["."]) {
                return None;
            }
            let used = at..at + if is_api { 3 } else { 1 };
            match self.kind_of(&used) {
                Some(Kind::Call) if tokens.is(used.end, &["("]) => {
                    calls.push(Call { at, operands: self.operands(used.end + 1) });
                }
                Some(Kind::Keys) if self.only_reads(at) => {}
                Some(Kind::Call | Kind::Keys) if !followed.contains(&used) => return None,
                _ => {}
            }
        }
        Some(calls)
    }

    /// Whether the table at `at` is only indexed, counted or read by a library function.
    fn only_reads(&self, at: usize) -> bool {
        let tokens = self.tokens;
        let is_passed_to = |path: &[&str]| {
            let Some(first) = at.checked_sub(path.len()) else { return false };
            (first..).zip(path).all(|(at, word)| tokens.is(at, &[word]))
        };
        tokens.is(at + 1, &["["])
            || tokens.follows(at, &["#"])
            || is_passed_to(&["unpack", "("])
            || is_passed_to(&["in", "ipairs", "("])
            || is_passed_to(&["table", ".", "getn", "("])
            || is_passed_to(&["table", ".", "concat", "("])
    }

    /// The operands of a call whose first argument is at `first`.
    fn operands(&self, first: usize) -> Vec<Operand<'s>> {
        let tokens = self.tokens;
        let operand = |argument: Range<usize>| {
            let unpacked = argument_of(tokens, &["unpack"], &argument);
            let is_unpacked = unpacked.and_then(|table| self.kind_of(&table)) == Some(Kind::Keys);
            let is_one = tokens.is(argument.end, &[","])
                || tokens.follows(argument.end, &["]"])
                || tokens.variable(argument.end - 1).is_some();
            match tokens.literal(argument.start) {
                Some(text) if argument.len() == 1 => Operand::Literal(text),
                _ if self.kind_of(&argument) == Some(Kind::Key) => Operand::Key,
                _ if is_one => Operand::Value,
                _ if is_unpacked => Operand::Keys,
                _ => Operand::Values,
            }
        };
        tokens.expressions(first).into_iter().map(operand).collect()
    }
}

fn element_of(table: Kind) -> Kind {
    if table == Kind::Keys { Kind::Key } else { Kind::Other }
}

#[cfg(test)]
mod tests;
