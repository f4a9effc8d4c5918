//! Finds every place where a variable gets a value: assignments, loops and parameters.
//!
//! Scopes and the order of statements are ignored. All variables of one name count as one.

use super::tokens::{BLOCKS, Tokens};
use std::collections::HashMap;
use std::ops::Range;

/// Calls are followed into functions with at most this many parameters.
const MOST_PARAMETERS: usize = 16;

/// The origin of a variable's value.
#[derive(Clone)]
pub(super) enum Source {
    /// An expression, as a range of tokens.
    Expression(Range<usize>),
    /// An element of the table that this expression gives.
    Element(Range<usize>),
    /// The table of keys that the server passes.
    Keys,
    Unknown,
}

/// The bindings of a source.
pub(super) struct Bindings<'t, 's> {
    tokens: &'t Tokens<'s>,
    /// The position of each variable that gets a value, with the value's origin.
    pub(super) list: Vec<(usize, Source)>,
    /// The first token of each assignment to a table's element or field.
    pub(super) stores: Vec<usize>,
    /// The places that call or register each function. A function is missing if any code may.
    pub(super) callers: HashMap<usize, Vec<usize>>,
}

impl<'t, 's> Bindings<'t, 's> {
    pub(super) fn of(tokens: &'t Tokens<'s>) -> Self {
        let mut bindings =
            Bindings { tokens, list: Vec::new(), stores: Vec::new(), callers: HashMap::new() };
        let mut uses: HashMap<&[u8], Vec<usize>> = HashMap::new();
        for at in 0..tokens.len() {
            if let Some(name) = tokens.variable(at) {
                uses.entry(name).or_default().push(at);
            }
        }
        bindings.read_block(0..tokens.len());
        for at in (0..tokens.len()).filter(|&at| tokens.is(at, &BLOCKS)) {
            let body = match tokens.is(at, &["function"]) {
                true => bindings.read_function(at, &mut uses),
                false => at + 1,
            };
            bindings.read_block(body..tokens.after(at));
        }
        bindings
    }

    /// Reads the statements of a block, without those of its inner blocks.
    fn read_block(&mut self, block: Range<usize>) {
        let (tokens, mut at) = (self.tokens, block.start);
        while at < block.end {
            let targets = tokens.expressions(at);
            at = targets.last().map_or(tokens.after(at), |last| last.end);
            if tokens.is(at, &["="]) {
                self.assign(&targets, &tokens.expressions(at + 1));
            } else if tokens.is(at, &["in"]) {
                let iterator = tokens.expressions(at + 1).into_iter().next();
                let table = iterator.and_then(|call| argument_of(tokens, &super::ITERATORS, &call));
                for (ordinal, target) in targets.iter().enumerate() {
                    let element = table.clone().filter(|_| ordinal == 1).map(Source::Element);
                    self.list.push((target.start, element.unwrap_or(Source::Unknown)));
                }
            }
        }
    }

    fn assign(&mut self, targets: &[Range<usize>], values: &[Range<usize>]) {
        let unpacked = values.last().and_then(|last| argument_of(self.tokens, &["unpack"], last));
        for (ordinal, target) in targets.iter().enumerate() {
            let source = match (&unpacked, values.get(ordinal)) {
                (Some(table), _) if ordinal + 1 >= values.len() => Source::Element(table.clone()),
                (_, Some(value)) => Source::Expression(value.clone()),
                (_, None) => Source::Unknown,
            };
            let is_itself = |value: &Range<usize>| {
                value.len() == 1
                    && self.tokens.variable(value.start) == self.tokens.variable(target.start)
            };
            match target.len() {
                // `local unpack = unpack` changes nothing.
                1 if values.get(ordinal).is_some_and(is_itself)
                    && self.tokens.is(target.start, &super::BUILTINS) => {}
                1 => self.list.push((target.start, source)),
                _ => self.stores.push(target.start),
            }
        }
    }

    /// Binds the parameters of the function at `at`. Gives the position of its body.
    fn read_function(&mut self, at: usize, uses: &mut HashMap<&[u8], Vec<usize>>) -> usize {
        let tokens = self.tokens;
        let mut open = at + 1;
        if tokens.variable(open).is_some() {
            self.list.push((open, Source::Unknown));
            open += 1;
        }
        while tokens.is(open, &[".", ":"]) {
            open += 2;
        }
        if !tokens.is(open, &["("]) {
            // This does not compile. A search for parameters could pass all later functions.
            return tokens.after(at);
        }
        let mut parameters = tokens.expressions(open + 1);
        parameters.retain(|parameter| tokens.variable(parameter.start).is_some());
        let callers = self.callers(at, uses).filter(|_| parameters.len() <= MOST_PARAMETERS);
        let Some(callers) = callers else {
            self.assign(&parameters, &[]);
            return tokens.after(open);
        };
        for &caller in &callers {
            if !self.is_callback(caller) {
                self.assign(&parameters, &tokens.expressions(caller + 2));
            } else if let Some((keys, others)) = parameters.split_first() {
                self.list.push((keys.start, Source::Keys));
                self.assign(others, &[]);
            }
        }
        self.callers.insert(at, callers);
        tokens.after(open)
    }

    /// The places where the function at `at` is called or registered. `None`: it is used in another
    /// way too, so anything may call it.
    fn callers(&self, at: usize, uses: &mut HashMap<&[u8], Vec<usize>>) -> Option<Vec<usize>> {
        let tokens = self.tokens;
        if self.is_callback(at) {
            return Some(vec![at]);
        }
        let name = if tokens.is(at + 2, &["("]) {
            at + 1
        } else if tokens.follows(at, &["="]) && tokens.is(at.wrapping_sub(3), &["local"]) {
            at - 2
        } else {
            return None;
        };
        let mut callers = uses.remove(tokens.variable(name)?)?;
        callers.retain(|&other| other != name);
        let is_call = |at| tokens.is(at + 1, &["("]) && !tokens.follows(at, &["function"]);
        callers.iter().all(|&at| is_call(at) || self.is_callback(at)).then_some(callers)
    }

    /// Whether the name or function at `at` is given to `redis.register_function`.
    pub(super) fn is_callback(&self, at: usize) -> bool {
        let tokens = self.tokens;
        let registers = |mut open: usize| {
            open -= usize::from(tokens.is(open, &["{"]) && tokens.follows(open, &["("]));
            tokens.follows(open, &["register_function"]) && tokens.follows(open - 1, &["."])
        };
        tokens.is(tokens.after(at), &[",", ")", "}"]) && tokens.parent(at).is_some_and(registers)
    }
}

/// The first argument of `call`, if that expression is a call of one of these functions.
pub(super) fn argument_of(
    tokens: &Tokens<'_>,
    functions: &[&str],
    call: &Range<usize>,
) -> Option<Range<usize>> {
    let open = call.start + 1;
    let is_call = tokens.follows(open, functions)
        && tokens.is(open, &["("])
        && tokens.after(open) == call.end;
    is_call.then(|| tokens.expressions(open + 1))?.into_iter().next()
}
