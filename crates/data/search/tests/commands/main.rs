//! Search commands, run on shards that keep their documents in maps.

mod changes;
mod cluster;
mod limits;
mod model;
mod replies;
mod takeover;
mod words;
