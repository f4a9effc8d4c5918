//! Search indexes: definitions, the query language, matching and scoring.
//!
//! A [`Definition`] says what an [`Index`] reads from each [`Record`]. The index turns that into
//! one immutable entry per document (`entry/`), and keeps postings that lead from terms and numbers
//! to entries (`index/`). A [`Query`] first collects candidates from the postings, in short steps
//! under a lock. Then it matches and scores their entries with no lock held (`search/`). So the
//! postings need only be a superset, and every document is judged in one state.
//!
//! Results do not depend on how documents are spread over indexes: [`Statistics`] are integers that
//! can be added up, and ties are broken by key.
//!
//! Deliberately not here: commands, replies, aggregation, the keyspace, clocks and threads.

mod bytes;
mod definition;
mod entry;
mod error;
pub mod foreign;
mod geo;
mod index;
mod query;
mod record;
mod search;
mod text;

pub use bytes::parse_integer;
pub use definition::{Definition, Field, KeyType, Kind, element_name, metric_name};
pub use error::Error;
pub use geo::Point;
pub use index::{GraphCursor, Index, Info, Scope};
pub use query::{Highlight, Near, NearWord, Query, QueryOptions, Spelling, Summary, Synonyms};
pub use record::{Record, Value, json_path};
pub use search::{Found, Hit, Order, Scorer, SortValue, Statistics, Top};
pub use tessera_vector as vector;
pub use text::{Language, fold, spelled};
