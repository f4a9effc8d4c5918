//! Finds the functions of a library that can reach certain places in its source.

use super::bindings::Bindings;
use super::tokens::Tokens;
use std::collections::HashSet;
use std::iter::successors;

/// The registered names of the functions that can reach one of `places`. `None`: any function may.
pub(super) fn reaching<'s>(
    tokens: &Tokens<'s>,
    bindings: &Bindings<'_, 's>,
    mut places: Vec<usize>,
) -> Option<HashSet<&'s [u8]>> {
    let (mut seen, mut registrations) = (HashSet::new(), HashSet::new());
    while let Some(place) = places.pop() {
        let mut enclosing = successors(tokens.parent(place), |&at| tokens.parent(at));
        // Code outside of functions runs while the library loads. It cannot call commands.
        let function = enclosing.find(|&at| tokens.is(at, &["function"]));
        let Some(function) = function.filter(|&at| seen.insert(at)) else { continue };
        for &caller in bindings.callers.get(&function)? {
            if bindings.is_callback(caller) {
                registrations.insert(tokens.parent(caller)?);
            } else {
                places.push(caller);
            }
        }
    }
    registrations.into_iter().map(|open| registered_name(tokens, open)).collect()
}

/// The name among the arguments of `register_function` that `open` encloses, if it is a literal.
fn registered_name<'s>(tokens: &Tokens<'s>, open: usize) -> Option<&'s [u8]> {
    let mut name = open + 1;
    if tokens.is(open, &["{"]) {
        let inside = successors(Some(open + 1), |&at| Some(tokens.after(at)))
            .take_while(|&at| at < tokens.after(open));
        // The last field wins, and one in square brackets may have any name.
        let last = inside.filter(|&at| tokens.is(at, &["function_name", "["])).last()?;
        name = tokens.is(last + 1, &["="]).then_some(last + 2)?;
    }
    tokens.literal(name).filter(|_| tokens.is(name + 1, &[",", ";", "}"]))
}
