//! The regular expressions of ARGREP. A search never backtracks: it takes time in proportion to the
//! length of the text times the size of the expression.

mod syntax;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use syntax::Fault;
use tessera_datatype::Error;

/// A compiled expression.
pub(crate) struct Regex {
    machine: PikeVM,
    cache: Cache,
}

impl Regex {
    /// Compiles an expression into at most `room` bytes, and subtracts what it takes.
    pub(crate) fn new(source: &[u8], ignores_case: bool, room: &mut usize) -> Result<Regex, Error> {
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
        let config = Config::new()
            .utf8(false)
            .nfa_size_limit(Some(*room))
            .which_captures(WhichCaptures::Implicit);
        let automaton = Compiler::new().configure(config).build_from_hir(&tree);
        let machine = automaton.and_then(PikeVM::new_from_nfa);
        let machine = machine.map_err(|_| invalid("Out of memory"))?;
        *room = room.saturating_sub(machine.get_nfa().memory_usage());
        Ok(Regex { cache: machine.create_cache(), machine })
    }

    /// Whether it matches a part of a text.
    pub(crate) fn matches(&mut self, text: &[u8]) -> bool {
        self.machine.is_match(&mut self.cache, text)
    }
}
