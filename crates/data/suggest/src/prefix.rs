//! The prefix of a query: which strings match it, and the scores that they get.

use crate::text::{chars, common_len, fold, without_partial_char};
use crate::tree::{Entry, Summary};

/// Replaces the score of a string that equals the prefix.
const EXACT_SCORE: f32 = 2_147_483_648.0;
/// The factor for a match that needs an edit: e to the power of -2.
const EDIT_FACTOR: f64 = 0.135_335_283_236_612_7;

pub(crate) struct Prefix {
    folded: Vec<char>,
    bytes: usize,
    is_fuzzy: bool,
}

/// How the beginning of a string compares with the prefix.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Match {
    Exact,
    /// One character is inserted, deleted or replaced.
    Edited,
}

impl Prefix {
    pub(crate) fn new(text: &[u8], is_fuzzy: bool) -> Prefix {
        Prefix { folded: chars(text).map(fold).collect(), bytes: text.len(), is_fuzzy }
    }

    /// The score of a string in the reply; `None` if it does not match.
    pub(crate) fn score(&self, text: &[u8], entry: &Entry) -> Option<f32> {
        let found = self.compare(text, <[char]>::starts_with)?;
        let len = usize::from(entry.chars);
        // Redis takes a string of the same length for equal if its first half is, without folding.
        let half = &self.folded[..self.folded.len().div_ceil(2)];
        let is_equal = len == self.folded.len() && chars(text).zip(half).all(|(a, b)| a == *b);
        Some(self.weigh(if is_equal { EXACT_SCORE } else { entry.score }, found, len))
    }

    /// A score that no string in the subtree at `path` exceeds; `None` if none of them matches.
    pub(crate) fn bound(&self, path: &[u8], summary: &Summary) -> Option<f32> {
        let may_start_with =
            |text: &[char], start: &[char]| common_len(text, start) == text.len().min(start.len());
        let path = without_partial_char(path);
        let best = self.compare(path, may_start_with)?;
        let (shortest, longest) = (summary.chars_min.into(), summary.chars_max.into());
        if shortest <= self.folded.len() {
            // One of the strings may count as equal to the prefix.
            return Some(f32::INFINITY);
        }
        if summary.score_max.is_sign_positive() {
            return Some(self.weigh(summary.score_max, best, self.bytes.clamp(shortest, longest)));
        }
        // Weighing raises a negative score, so the worst match has the highest.
        let unsure = if self.is_fuzzy { Match::Edited } else { Match::Exact };
        let worst = self.compare(path, <[char]>::starts_with).unwrap_or(unsure);
        let [short, long] = [shortest, longest].map(|it| self.weigh(summary.score_max, worst, it));
        Some(short.max(long))
    }

    fn compare(&self, text: &[u8], starts_with: fn(&[char], &[char]) -> bool) -> Option<Match> {
        let text: Vec<char> = chars(text).take(self.folded.len() + 1).map(fold).collect();
        if starts_with(&text, &self.folded) {
            return Some(Match::Exact);
        }
        let common = common_len(&text, &self.folded);
        let (rest, wanted) = (&text[common..], &self.folded[common..]);
        let after = rest.get(1..).unwrap_or_default();
        let edits = [(after, wanted), (rest, &wanted[1..]), (after, &wanted[1..])];
        let is_near = self.is_fuzzy && edits.iter().any(|(text, start)| starts_with(text, start));
        is_near.then_some(Match::Edited)
    }

    /// Like Redis, it rounds after each step, and compares the string's characters with the
    /// prefix's bytes.
    fn weigh(&self, score: f32, found: Match, chars: usize) -> f32 {
        let factor = if found == Match::Edited { EDIT_FACTOR } else { 1.0 };
        let score = (f64::from(score) * factor) as f32;
        (f64::from(score) / ((1 + chars.abs_diff(self.bytes)) as f64).sqrt()) as f32
    }
}
