//! The scoring functions, with Redis' formulas and constants.

use crate::bytes::named;
use crate::entry::View;
use crate::error::{Result, invalid, shown, unsupported};
use crate::query::Clause;
use crate::{Query, Statistics};

/// Redis keeps this constant in 32 bits, which shows in the digits of its scores.
const K1: f32 = 1.2;

/// How documents are scored.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum Scorer {
    /// `BM25STD`: Okapi BM25.
    #[default]
    Bm25Std,
    /// `BM25STD.TANH`: the hyperbolic tangent of that, divided by this factor first.
    Bm25StdTanh(f64),
    /// `BM25STD.NORM`. Hits have the scores of `BM25STD`, to be divided by the largest of them.
    Bm25StdNorm,
    /// `BM25`: Redis' older variant.
    Bm25,
    /// `TFIDF`, normalized by the frequency of the document's commonest word.
    TfIdf,
    /// `TFIDF.DOCNORM`, normalized by the document's length.
    TfIdfDocNorm,
    /// `DISMAX`: the sum of frequencies, of which a union takes the largest.
    DisMax,
    /// `DOCSCORE`: the document's own score.
    DocScore,
}

const SCORERS: [(&str, Scorer); 8] = [
    ("BM25STD", Scorer::Bm25Std),
    ("BM25STD.TANH", Scorer::Bm25StdTanh(4.0)),
    ("BM25STD.NORM", Scorer::Bm25StdNorm),
    ("BM25", Scorer::Bm25),
    ("TFIDF", Scorer::TfIdf),
    ("TFIDF.DOCNORM", Scorer::TfIdfDocNorm),
    ("DISMAX", Scorer::DisMax),
    ("DOCSCORE", Scorer::DocScore),
];

impl Scorer {
    /// The scorer with this name, in any case.
    ///
    /// # Errors
    /// If there is none.
    pub fn parse(name: &[u8]) -> Result<Scorer> {
        if name.eq_ignore_ascii_case(b"HAMMING") {
            return Err(unsupported("SCORER HAMMING"));
        }
        named(&SCORERS, name).ok_or_else(|| invalid!("No such scorer {}", shown(name)))
    }

    pub(crate) fn uses_statistics(self) -> bool {
        !matches!(self, Scorer::DisMax | Scorer::DocScore)
    }

    pub(super) fn uses_spread(self) -> bool {
        matches!(self, Scorer::Bm25 | Scorer::TfIdf | Scorer::TfIdfDocNorm)
    }

    fn is_standard(self) -> bool {
        self.uses_statistics() && !self.uses_spread()
    }
}

/// A scorer with the statistics of one query.
pub(super) struct Scoring<'a> {
    scorer: Scorer,
    statistics: &'a Statistics,
    average_length: f64,
    /// The inverse document frequency of each of the query's terms.
    rarities: Vec<f64>,
    /// Whether the query has only filters that add nothing to a score.
    pub(super) is_always_zero: bool,
}

impl<'a> Scoring<'a> {
    pub(super) fn new(query: &Query, statistics: &'a Statistics) -> Scoring<'a> {
        let mut is_always_zero = query.scorer.is_standard();
        query.root.visit_positive(&mut |node| {
            is_always_zero &= !matches!(
                node.clause,
                Clause::Everything | Clause::Word { .. } | Clause::Pattern(_) | Clause::Tags { .. }
            );
        });
        let mut scoring = Scoring {
            scorer: query.scorer,
            statistics,
            average_length: statistics.length as f64 / statistics.documents.max(1) as f64,
            rarities: Vec::new(),
            is_always_zero,
        };
        scoring.rarities = query.terms.iter().map(|term| scoring.rarity(term)).collect();
        scoring
    }

    fn rarity(&self, term: &[u8]) -> f64 {
        // A document may have got the term after the statistics were taken.
        let with_term = self.statistics.documents_with(term).max(1) as f64;
        let all = (self.statistics.documents as f64).max(with_term);
        if self.scorer.is_standard() {
            (1.0 + (all - with_term + 0.5) / (with_term + 0.5)).ln()
        } else {
            (1.0 + all / with_term).log2().floor()
        }
    }

    fn weigh(&self, rarity: f64, frequency: f64, view: &View<'_>) -> f64 {
        let k1 = f64::from(K1);
        match self.scorer {
            Scorer::Bm25Std | Scorer::Bm25StdTanh(_) | Scorer::Bm25StdNorm => {
                let has_text = self.average_length > 0.0;
                let length =
                    if has_text { 0.75 * view.length as f64 / self.average_length } else { 0.75 };
                rarity * frequency * f64::from(K1 + 1.0) / (frequency + k1 * (0.25 + length))
            }
            Scorer::Bm25 => {
                rarity * frequency / (frequency + k1 * (0.5 + 0.5 * self.average_length))
            }
            Scorer::TfIdf | Scorer::TfIdfDocNorm => rarity * frequency,
            Scorer::DisMax | Scorer::DocScore => frequency,
        }
    }

    /// The score of one of the query's terms.
    pub(super) fn term(&self, term: usize, frequency: u64, view: &View<'_>) -> f64 {
        self.weigh(self.rarities[term], frequency as f64, view)
    }

    /// The score of a word that a pattern has matched.
    pub(super) fn expanded(&self, term: &[u8], frequency: u64, view: &View<'_>) -> f64 {
        self.weigh(self.rarity(term), frequency as f64, view)
    }

    /// The score of `*`, and of a pattern of tags.
    pub(super) fn constant(&self, view: &View<'_>) -> f64 {
        self.weigh(1.0, 1.0, view)
    }

    /// The score of a clause without terms, such as a numeric range.
    pub(super) fn filter(&self) -> f64 {
        match self.scorer {
            Scorer::Bm25 => 1.0 / (1.0 + f64::from(K1) * (0.5 + 0.5 * self.average_length)),
            scorer if scorer.is_standard() => 0.0,
            _ => 1.0,
        }
    }

    /// A document's score, from the sum of its clauses.
    pub(super) fn total(&self, sum: f64, spread: f64, view: &View<'_>) -> f64 {
        let own = f64::from(view.score);
        let divided = |norm: u64| if norm == 0 { 0.0 } else { own * sum / norm as f64 / spread };
        let score = match self.scorer {
            Scorer::Bm25Std | Scorer::Bm25StdNorm => own * sum,
            Scorer::Bm25StdTanh(factor) => (own * sum / factor).tanh(),
            Scorer::Bm25 => divided(1),
            Scorer::TfIdf => divided(view.top_frequency),
            Scorer::TfIdfDocNorm => divided(view.length),
            Scorer::DisMax => sum,
            Scorer::DocScore => own,
        };
        // Huge weights can overflow, and a negative zero would sort apart from zero.
        if score.is_nan() { 0.0 } else { score + 0.0 }
    }
}
