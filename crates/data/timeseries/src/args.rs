//! Options, which may stand in any order. As in Redis, unknown words are ignored.

/// The position of the first argument that is `word`, in any case.
pub(crate) fn position(args: &[&[u8]], word: &str) -> Option<usize> {
    args.iter().position(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
}

pub(crate) fn has(args: &[&[u8]], word: &str) -> bool {
    position(args, word).is_some()
}

/// The arguments behind the first `word`.
pub(crate) fn after<'a, 'b>(args: &'a [&'b [u8]], word: &str) -> Option<&'a [&'b [u8]]> {
    position(args, word).map(|at| &args[at + 1..])
}
