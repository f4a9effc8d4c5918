//! The query language: its tree, and what belongs to a query besides its text.
//!
//! Parsing resolves everything that the index decides: fields, stop words, stems and synonyms.
//! Parameters take the place of single tokens, so their bytes are never read as syntax.

mod attributes;
mod excerpt;
mod explain;
mod fields;
mod lexer;
mod parser;
mod pattern;
mod spelling;
mod terms;
mod vectors;

pub use excerpt::{Highlight, Summary};
pub use parser::Synonyms;
pub(crate) use pattern::Pattern;
pub use spelling::{NearWord, Spelling};
pub use vectors::Near;

use crate::definition::TextFields;
use crate::geo::Circle;
use crate::{Language, Scorer};

/// The options of FT.SEARCH and FT.AGGREGATE that decide what matches, and with which score.
#[derive(Debug, Clone)]
pub struct QueryOptions {
    /// `DIALECT`. Later dialects have the syntax of dialect 2.
    pub dialect: u8,
    /// `PARAMS`: names and values.
    pub params: Vec<(Vec<u8>, Vec<u8>)>,
    /// `VERBATIM`: words are not stemmed.
    pub verbatim: bool,
    /// `NOSTOPWORDS`: stop words stay in the query.
    pub no_stop_words: bool,
    /// `INORDER`.
    pub in_order: bool,
    /// `SLOP`: how many other words may stand between those of an intersection.
    pub slop: Option<u32>,
    /// `LANGUAGE`, if it is not that of the index.
    pub language: Option<Language>,
    /// `SCORER`.
    pub scorer: Scorer,
    /// Whether tags add to scores. In FT.HYBRID they do not.
    pub scores_tags: bool,
    /// `INFIELDS`.
    pub in_fields: Option<Vec<Vec<u8>>>,
    /// `INKEYS`.
    pub in_keys: Option<Vec<Vec<u8>>>,
    /// The arguments of each `FILTER`: field, minimum, maximum.
    pub filters: Vec<[Vec<u8>; 3]>,
    /// The arguments of each `GEOFILTER`: field, longitude, latitude, radius, unit.
    pub geo_filters: Vec<[Vec<u8>; 5]>,
    /// A prefix, suffix or infix with fewer bytes matches nothing.
    pub min_prefix: usize,
}

impl Default for QueryOptions {
    fn default() -> QueryOptions {
        QueryOptions {
            dialect: 1,
            params: Vec::new(),
            verbatim: false,
            no_stop_words: false,
            in_order: false,
            slop: None,
            language: None,
            scorer: Scorer::default(),
            scores_tags: true,
            in_fields: None,
            in_keys: None,
            filters: Vec::new(),
            geo_filters: Vec::new(),
            min_prefix: 2,
        }
    }
}

/// A parsed query. It may only be used with the definition for which it was parsed.
#[derive(Debug, Clone)]
pub struct Query {
    pub(crate) root: Node,
    /// The terms that clauses refer to, each with its [`Space`](crate::entry::Space).
    pub(crate) terms: Vec<Vec<u8>>,
    /// The VECTOR_RANGE clauses.
    pub(crate) ranges: Vec<Probe>,
    /// The KNN clause, for which `root` is the filter.
    pub(crate) knn: Option<Probe>,
    pub(crate) distance_names: Vec<Vec<u8>>,
    pub(crate) scorer: Scorer,
    pub(crate) language: Language,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: bool,
    needs_statistics: bool,
}

impl Query {
    /// Whether its scores depend on other documents. If not, empty statistics will do.
    pub fn needs_statistics(&self) -> bool {
        self.needs_statistics
    }

    /// The names of the distances that its hits have.
    pub fn distance_names(&self) -> &[Vec<u8>] {
        &self.distance_names
    }

    /// The k of a KNN query, and the position of its distance in [`Query::distance_names`].
    pub fn nearest(&self) -> Option<(usize, usize)> {
        match self.knn {
            Some(Probe { near: Near::Count { k, .. }, position: Some(at), .. }) => Some((k, at)),
            _ => None,
        }
    }
}

/// A search in a vector field.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(crate) field: usize,
    pub(crate) vector: Vec<u8>,
    pub(crate) near: Near,
    /// The position of its name in [`Query::distance_names`].
    pub(crate) position: Option<usize>,
    /// For FT.EXPLAIN: the vector's parameter, and the attributes.
    parameter: Vec<u8>,
    attributes: Vec<(String, Vec<u8>)>,
}

#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) clause: Clause,
    /// The text fields in which its words must occur.
    pub(crate) fields: TextFields,
    pub(crate) weight: f64,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: Option<bool>,
}

/// Fields are positions in the schema, and terms positions in [`Query::terms`].
#[derive(Debug, Clone)]
pub(crate) enum Clause {
    Nothing,
    Everything,
    Word {
        term: usize,
        is_expanded: bool,
    },
    /// A word, its stem, the words with that stem, and its synonyms.
    Forms(Vec<Node>),
    Pattern(Box<Pattern>),
    /// `terms` is sorted by the terms' bytes.
    Tags {
        field: usize,
        terms: Vec<usize>,
        patterns: Vec<Pattern>,
    },
    Missing {
        field: usize,
        term: usize,
    },
    /// An exclusive bound has been moved to the next float, and is marked for FT.EXPLAIN.
    Range {
        field: usize,
        min: f64,
        max: f64,
        is_exclusive: [bool; 2],
    },
    Circle {
        field: usize,
        circle: Box<Circle>,
    },
    /// A position in [`Query::ranges`].
    Within(usize),
    /// Sorted.
    Keys(Vec<Vec<u8>>),
    And(Vec<Node>),
    Phrase(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    Optional(Box<Node>),
}

impl From<Clause> for Node {
    fn from(clause: Clause) -> Node {
        Node { clause, fields: TextFields::MAX, weight: 1.0, slop: None, in_order: None }
    }
}

impl Node {
    pub(crate) fn children(&self) -> &[Node] {
        match &self.clause {
            Clause::Forms(all) | Clause::And(all) | Clause::Phrase(all) | Clause::Or(all) => all,
            Clause::Not(child) | Clause::Optional(child) => std::slice::from_ref(child),
            _ => &[],
        }
    }

    /// Visits this node and those below it, except for negated ones.
    pub(crate) fn visit_positive<'a>(&'a self, visit: &mut dyn FnMut(&'a Node)) {
        if !matches!(self.clause, Clause::Not(_)) {
            visit(self);
            self.children().iter().for_each(|child| child.visit_positive(visit));
        }
    }

    fn has_attributes(&self) -> bool {
        self.weight != 1.0 || self.slop.is_some() || self.in_order.is_some()
    }
}
