//! The regular expressions of ARGREP. A search never backtracks: it takes time in proportion to the
//! length of the text times the size of the expression at most.
//!
//! The library looks for literals first, and then runs a lazy DFA. If that needs more states than
//! its cache holds, the Pike VM takes over.

mod syntax;

use regex_automata::Input;
use regex_automata::meta::{self, Cache};
use regex_automata::nfa::thompson::WhichCaptures;
use syntax::Fault;
use tessera_datatype::Error;

/// The bytes of one command's automata that run forward. Their reverses take as many.
const AUTOMATA_BYTES_MAX: usize = 8 << 20;
/// The bytes of one command's lazy DFAs for each direction.
const CACHE_BYTES_MAX: usize = 4 << 20;

/// The memory that the expressions of one command share.
pub(crate) struct Budget {
    /// The bytes that are left for automata.
    automata: usize,
    /// The bytes of each expression's cache.
    cache: usize,
}

impl Budget {
    /// The budget of a command with so many expressions.
    pub(crate) fn new(expressions: usize) -> Budget {
        Budget { automata: AUTOMATA_BYTES_MAX, cache: CACHE_BYTES_MAX / expressions.max(1) }
    }
}

/// A compiled expression.
pub(crate) struct Regex {
    machine: meta::Regex,
    cache: Cache,
}

impl Regex {
    /// Compiles an expression, and subtracts what it takes from the budget.
    pub(crate) fn new(
        source: &[u8],
        ignores_case: bool,
        budget: &mut Budget,
    ) -> Result<Regex, Error> {
        if source.is_empty() {
            return Err(Error::new("ERR regular expression is empty"));
        }
        let invalid = |reason| Error::from(format!("ERR invalid regular expression: {reason}"));
        let tree = syntax::parse(source, ignores_case).map_err(|fault| match fault {
            Fault::Invalid(reason) => invalid(reason),
            Fault::BackReference => {
                Error::new("ERR regular expression backreferences are not supported")
            }
        })?;
        let config = meta::Config::new()
            .utf8_empty(false)
            .nfa_size_limit(Some(budget.automata))
            .hybrid_cache_capacity(budget.cache)
            .which_captures(WhichCaptures::Implicit);
        let machine = meta::Builder::new().configure(config).build_from_hir(&tree);
        let machine = machine.map_err(|_| invalid("Out of memory"))?;
        budget.automata = budget.automata.saturating_sub(machine.memory_usage() / 2);
        Ok(Regex { cache: machine.create_cache(), machine })
    }

    /// Whether it matches a part of a text.
    pub(crate) fn matches(&mut self, text: &[u8]) -> bool {
        let input = Input::new(text).earliest(true);
        self.machine.search_half_with(&mut self.cache, &input).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compile(source: &str, expressions: usize) -> Regex {
        Regex::new(source.as_bytes(), false, &mut Budget::new(expressions)).unwrap()
    }

    #[test]
    fn literals_are_searched_for_without_an_automaton() {
        for source in ["error", "error [0-9]+"] {
            let mut regex = compile(source, 1);
            assert!(regex.machine.is_accelerated(), "{source}");
            assert!(regex.matches(b"an error 42") && !regex.matches(b"an err0r 42"));
        }
    }

    #[test]
    fn the_lazy_dfa_grows_only_to_its_share_of_the_cache() {
        let mut state = 1_u32;
        let mut text: Vec<u8> = std::iter::repeat_with(|| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            b"abcd"[(state >> 30) as usize]
        })
        .take(30_000)
        .collect();
        // Its whole DFA has a million states.
        let mut regex = compile("[a-d]*[ab][a-d]{20}[e-z]", 100);
        let empty = regex.cache.memory_usage();
        assert!(!regex.matches(&text[..100]));
        assert!(regex.cache.memory_usage() > empty + 2000, "no states were cached");
        assert!(!regex.matches(&text));
        assert!(regex.cache.memory_usage() < 2 * CACHE_BYTES_MAX / 100);
        text.extend([b'a'; 21].iter().chain(b"e"));
        assert!(regex.matches(&text));
    }
}
