//! The regular expressions of filters. A search takes time in proportion to the length of the text
//! times the size of the expression, and is charged so before it runs.
//!
//! Most evaluations search little text, for which the Pike VM is the quickest to build. After much
//! text an expression is compiled again, with literal search and a lazy DFA.

use crate::{Error, Work};
use regex_automata::Input;
use regex_automata::meta;
use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind, Look};

/// The bytes of an expression at most.
const PATTERN_BYTES_MAX: usize = 16 << 10;
/// The bytes of its automaton at most.
const AUTOMATON_BYTES_MAX: usize = 10 << 20;
/// The bytes of its lazy DFA for each direction at most.
const CACHE_BYTES_MAX: usize = 256 << 10;
/// It is compiled again after so many bytes of text for each state of its automaton.
const SLOW_BYTES_PER_STATE: usize = 64;
/// The levels of its groups and repetitions at most.
const NESTING_MAX: u32 = 64;
/// The expressions that one evaluation keeps.
const KEPT_MAX: usize = 16;

/// The expressions that an evaluation has compiled.
#[derive(Default)]
pub(super) struct Patterns(Vec<Pattern>);

struct Pattern {
    source: Vec<u8>,
    is_whole: bool,
    /// A malformed expression has none, and matches nothing.
    program: Option<Program>,
}

struct Program {
    engine: Engine,
    steps_per_byte: usize,
    /// Its tree until it is compiled again, and the bytes of text that are left until then.
    upgrade: Option<(Hir, usize)>,
}

enum Engine {
    Slow(PikeVM, Box<Cache>),
    Fast(meta::Regex, Box<meta::Cache>),
}

impl Program {
    fn matches(&mut self, text: &[u8]) -> bool {
        let is_due = |(_, left): &mut (Hir, usize)| {
            *left = left.saturating_sub(text.len() + 1);
            *left == 0
        };
        if let Some(fast) = self.upgrade.take_if(is_due).and_then(|(tree, _)| fast_engine(&tree)) {
            self.engine = fast;
        }
        match &mut self.engine {
            Engine::Slow(machine, cache) => machine.is_match(cache, text),
            Engine::Fast(machine, cache) => {
                machine.search_half_with(cache, &Input::new(text).earliest(true)).is_some()
            }
        }
    }
}

/// `None` if the automaton or its reverse is too large.
fn fast_engine(tree: &Hir) -> Option<Engine> {
    let config = meta::Config::new()
        .nfa_size_limit(Some(AUTOMATON_BYTES_MAX / 2))
        .hybrid_cache_capacity(CACHE_BYTES_MAX)
        .which_captures(WhichCaptures::Implicit);
    let machine = meta::Builder::new().configure(config).build_from_hir(tree).ok()?;
    let cache = Box::new(machine.create_cache());
    Some(Engine::Fast(machine, cache))
}

impl Patterns {
    /// Whether an expression matches a part of a text, or the whole.
    pub(super) fn matches(
        &mut self,
        source: &[u8],
        is_whole: bool,
        text: &[u8],
        work: &mut Work,
    ) -> Result<bool, Error> {
        let known = self.0.iter().position(|it| it.is_whole == is_whole && it.source == source);
        if known.is_none() {
            self.0.truncate(KEPT_MAX - 1);
            let program = compile(source, is_whole, work)?;
            self.0.push(Pattern { source: source.to_vec(), is_whole, program });
        }
        work.spend(source.len() / 64)?;
        let at = known.unwrap_or(self.0.len() - 1);
        let Some(program) = &mut self.0[at].program else { return Ok(false) };
        work.spend(program.steps_per_byte.saturating_mul(text.len() + 1))?;
        Ok(program.matches(text))
    }
}

fn compile(source: &[u8], is_whole: bool, work: &mut Work) -> Result<Option<Program>, Error> {
    if source.len() > PATTERN_BYTES_MAX {
        return Err(Error::Pattern);
    }
    let source = String::from_utf8_lossy(source);
    // Folding the case of a large class takes milliseconds.
    let parts = ["[", "\\", "&&", "--", "~~"].map(|sign| source.matches(sign).count());
    let classes = if source.contains("(?") { parts.iter().sum() } else { 0 };
    work.spend(200 + 50 * source.len() + 100_000 * classes)?;
    // In the RFC a dot matches neither CR nor LF.
    let parsed = ParserBuilder::new().nest_limit(NESTING_MAX).crlf(true).build().parse(&source);
    let Ok(mut tree) = parsed else { return Ok(None) };
    if is_whole {
        tree = Hir::concat(vec![Hir::look(Look::Start), tree, Hir::look(Look::End)]);
    }
    let config = Config::new()
        .nfa_size_limit(Some(AUTOMATON_BYTES_MAX))
        .which_captures(WhichCaptures::Implicit);
    let automaton = Compiler::new().configure(config).build_from_hir(&tree);
    let machine = automaton.and_then(PikeVM::new_from_nfa).map_err(|_| Error::Pattern)?;
    let states = machine.get_nfa().states().len();
    work.spend(16 * states)?;
    let cache = Box::new(machine.create_cache());
    Ok(Some(Program {
        engine: Engine::Slow(machine, cache),
        steps_per_byte: 1 + size(&tree) / 4,
        upgrade: Some((tree, SLOW_BYTES_PER_STATE * states)),
    }))
}

/// The parts of an expression that a search can be in at once, with repetitions written out.
fn size(tree: &Hir) -> usize {
    match tree.kind() {
        HirKind::Empty | HirKind::Class(_) | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(group) => size(&group.sub),
        HirKind::Repetition(it) => {
            // A search is in all optional copies at once, and in few of the others.
            let copies = it.max.unwrap_or(it.min).max(1) as usize;
            let optional = copies.saturating_sub(it.min as usize);
            size(&it.sub).saturating_mul(copies).saturating_add(optional.saturating_mul(8))
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(size).fold(0, usize::saturating_add)
        }
    }
}
