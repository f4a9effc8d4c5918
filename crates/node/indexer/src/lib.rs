//! Search: this node's part in queries, and the work that keeps its indexes current.
//!
//! The catalog says which indexes exist. It is replicated and saved with the data. The indexes
//! themselves follow the keyspace through the store's feed, on threads of their own, and a query
//! first lets them catch up. So a writer never waits for an index's lock.
//!
//! | file | what |
//! | --- | --- |
//! | `records.rs` | reading a key |
//! | `indexer.rs` | keeping the indexes current |
//! | `attempt.rs` | a command or a coordinator's request, on a search thread |
//! | `part.rs` | a query for some slots |
//! | `deletion.rs` | FT.DROPINDEX with DD |
//! | `series.rs` | label queries of time series in a cluster |
//!
//! Deliberately not here: the catalog and the state of the indexes (`tessera-engine`), matching and
//! ranking (`tessera-index`), requests and replies (`tessera-search`), the coordinator
//! (`tessera-proxy`), and threads.

mod attempt;
mod deletion;
mod indexer;
mod part;
mod records;
mod series;

pub use attempt::run_job;
pub use indexer::work;
pub use series::RESULT_TOO_LARGE;
