//! Search commands: requests, aggregation, the shards' parts and replies.
