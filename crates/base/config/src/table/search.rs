//! Search: the defaults of FT.CONFIG's options, under the names of Redis 8.

use super::{LONG_COUNT, Spec, TEXT, choice, family, integer};
use crate::value::choices;

choices! {
    /// How the score of a document is computed.
    Scorer {
        /// Standard BM25.
        Bm25Std = "BM25STD",
        /// The same, mapped to below 1.
        Bm25StdTanh = "BM25STD.TANH",
        /// The same, divided by the largest score.
        Bm25StdNorm = "BM25STD.NORM",
        /// The older BM25 of RediSearch.
        Bm25 = "BM25",
        /// TF-IDF, relative to the document's most frequent word.
        TfIdf = "TFIDF",
        /// TF-IDF, relative to the document's length.
        TfIdfDocNorm = "TFIDF.DOCNORM",
        /// The sum of the words' frequencies.
        DisMax = "DISMAX",
        /// The document's own score.
        DocScore = "DOCSCORE",
    }
}

/// A number of results, or -1 for no limit.
const RESULTS: Spec = integer(-1, i64::MAX);

family! {
    /// The defaults of search. FT.CONFIG SET overrides them for the whole cluster.
    Search in search {
        /// Time limit of a query in ms; 0: none.
        timeout: u64 = 10_000, "search-timeout", LONG_COUNT.effective();
        /// Dialect of a query without DIALECT.
        default_dialect: u8 = 1, "search-default-dialect", integer(1, 4).effective();
        /// Scorer of a query without SCORER.
        default_scorer: Scorer = Scorer::Bm25Std,
            "search-default-scorer", choice(Scorer::WORDS).effective();
        /// Divisor of scores in BM25STD.TANH.
        tanh_factor: u64 = 4, "search-bm25std-tanh-factor", integer(1, 10_000).effective();
        /// Minimum bytes of a prefix in a query.
        min_prefix: u64 = 2, "search-min-prefix", integer(1, i64::MAX).effective();
        /// Largest offset and count of LIMIT in FT.SEARCH and FT.HYBRID; -1: without limit.
        max_search_results: i64 = 1_000_000, "search-max-search-results", RESULTS.effective();
        /// Maximum rows in the result of FT.AGGREGATE; -1: without limit.
        max_aggregate_results: i64 = 1 << 31, "search-max-aggregate-results", RESULTS.effective();
        /// Time in ms after which an unused cursor is deleted.
        cursor_max_idle: u64 = 300_000, "search-cursor-max-idle", integer(1, i64::MAX).effective();
        /// Maximum cursors of one index on one node.
        index_cursor_limit: u64 = 128, "search-index-cursor-limit", integer(0, 65_536).effective();
        /// The action of a query at its time limit.
        on_timeout: String = "fail".to_owned(),
            "search-on-timeout", TEXT.ignored("a query never returns a partial result");
    }
}

impl Search {
    /// The options of FT.CONFIG whose directives differ from their defaults, with their values.
    pub fn options(&self) -> Vec<(String, String)> {
        let usual = Search::default();
        if *self == usual {
            return Vec::new();
        }
        let changed = self.all().into_iter().zip(usual.all()).filter(|(own, usual)| own != usual);
        changed.map(|((name, value), _)| (name.to_owned(), value)).collect()
    }

    fn all(&self) -> [(&'static str, String); 9] {
        [
            ("TIMEOUT", self.timeout.to_string()),
            ("DEFAULT_DIALECT", self.default_dialect.to_string()),
            ("DEFAULT_SCORER", self.default_scorer.word().to_owned()),
            ("BM25STD_TANH_FACTOR", self.tanh_factor.to_string()),
            ("MINPREFIX", self.min_prefix.to_string()),
            ("MAXSEARCHRESULTS", self.max_search_results.to_string()),
            ("MAXAGGREGATERESULTS", self.max_aggregate_results.to_string()),
            ("CURSOR_MAX_IDLE", self.cursor_max_idle.to_string()),
            ("INDEX_CURSOR_LIMIT", self.index_cursor_limit.to_string()),
        ]
    }
}
