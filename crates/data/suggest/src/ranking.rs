//! The matches of a prefix from the best to the worst, found by a best-first search.
//!
//! One queue holds strings with their scores, and subtrees with a bound on theirs. A subtree is
//! opened only when it is at the front, so a query leaves most of the matches unvisited.

use crate::prefix::Prefix;
use crate::tree::{Entry, Node, Suggestions};
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// A string that matches.
pub(crate) struct Completion<'a> {
    pub(crate) text: Vec<u8>,
    pub(crate) score: f32,
    pub(crate) payload: Option<&'a [u8]>,
}

pub(crate) struct Ranking<'a> {
    prefix: &'a Prefix,
    queue: BinaryHeap<Candidate<'a>>,
}

/// Higher scores come first, then lower paths. No string precedes a subtree that contains it.
struct Candidate<'a> {
    score: f32,
    path: Vec<u8>,
    content: Content<'a>,
}

enum Content<'a> {
    Entry(&'a Entry),
    Subtree(&'a Node),
}

impl<'a> Ranking<'a> {
    pub(crate) fn new(suggestions: &'a Suggestions, prefix: &'a Prefix) -> Ranking<'a> {
        let mut ranking = Ranking { prefix, queue: BinaryHeap::new() };
        ranking.open(suggestions.root(), Vec::new());
        ranking
    }

    fn open(&mut self, node: &'a Node, mut path: Vec<u8>) {
        let depth = path.len();
        for child in node.children() {
            path.extend_from_slice(&child.label);
            if let Some(score) = self.prefix.bound(&path, &child.summary) {
                let content = Content::Subtree(child);
                self.queue.push(Candidate { score, path: path.clone(), content });
            }
            path.truncate(depth);
        }
        if let Some(entry) = &node.entry
            && let Some(score) = self.prefix.score(&path, entry)
        {
            self.queue.push(Candidate { score, path, content: Content::Entry(entry) });
        }
    }
}

impl<'a> Iterator for Ranking<'a> {
    type Item = Completion<'a>;

    fn next(&mut self) -> Option<Completion<'a>> {
        loop {
            let Candidate { score, path, content } = self.queue.pop()?;
            match content {
                Content::Subtree(node) => self.open(node, path),
                Content::Entry(Entry { payload, .. }) => {
                    return Some(Completion { text: path, score, payload: payload.as_deref() });
                }
            }
        }
    }
}

impl Ord for Candidate<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.score.total_cmp(&other.score).then_with(|| other.path.cmp(&self.path))
    }
}

impl PartialOrd for Candidate<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Candidate<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Candidate<'_> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_prefix_leaves_most_matches_unvisited() {
        let scores: [fn(u32) -> f32; 4] =
            [|_| 1.0, |_| -1.0, |n| n as f32, |n| n.wrapping_mul(2_654_435_761) as f32];
        for score in scores {
            let mut suggestions = Suggestions::default();
            (0..30_000).for_each(|n| suggestions.set(format!("{n:05}").as_bytes(), score(n), b""));
            for (text, is_fuzzy) in [("", false), ("1", false), ("1", true), ("12", true)] {
                let prefix = Prefix::new(text.as_bytes(), is_fuzzy);
                let mut ranking = Ranking::new(&suggestions, &prefix);
                assert_eq!(ranking.by_ref().take(5).count(), 5);
                // Each opened subtree has queued its children.
                assert!(ranking.queue.capacity() <= 256, "{text}: {}", ranking.queue.capacity());
            }
        }
    }
}
