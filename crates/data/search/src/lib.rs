//! Search commands: requests, aggregation, the shards' parts and replies.
//!
//! Every node that takes part in a command parses the same arguments into a [`Request`]. If scores
//! are needed, the shards' [`Statistics`] are added up first. Each [`Shard`] then runs the request
//! and yields a [`ShardResult`], and the coordinator merges the parts into an [`Answer`]. An answer
//! is written at once, or in batches through [`Cursors`]. A single server is one shard with all
//! slots.
//!
//! FT.SEARCH, FT.AGGREGATE and FT.HYBRID share one design: documents become rows with a value for
//! each column (`load.rs`), and rows pass through a pipeline (`pipeline/`). The result does not
//! depend on how documents are spread over shards.
//!
//! A [`Catalog`] holds the definitions that all nodes share.
//!
//! Deliberately not here: the query language and scores (`tessera_index`), keys, locks, sockets,
//! clocks and threads.

mod answer;
mod args;
mod catalog;
mod cursor;
mod error;
mod expression;
mod filter;
mod library;
mod listing;
mod load;
mod meter;
mod part;
mod pipeline;
mod request;
mod settings;
mod shard;
mod takeover;
mod value;

pub use answer::Answer;
pub use catalog::{Catalog, SynonymTable, no_such_index};
pub use cursor::{Caller, CursorRoom, Cursors};
pub use error::Error;
pub use filter::Filter;
pub use library::Library;
pub use listing::list;
pub use part::{ShardResult, Statistics};
pub use request::{Request, explain};
pub use settings::Settings;
pub use shard::Shard;
pub use takeover::{Takeover, describe_left_out};
