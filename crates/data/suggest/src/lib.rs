//! Autocomplete suggestions, with their commands: FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN.
//!
//! A key holds strings with scores in a radix tree (`tree.rs`). A query ranks the strings that
//! begin with its prefix (`prefix.rs`), and visits only the subtrees that can hold the best ones
//! (`ranking.rs`). Scores and the saved form (`saved.rs`) are RediSearch's.
//!
//! Deliberately not here: any tie to search indexes, and Redis' order of equal scores, which
//! depends on the order of past writes. They are sorted by their bytes.

mod commands;
mod prefix;
mod ranking;
mod saved;
mod text;
mod tree;

pub use tree::Suggestions;
