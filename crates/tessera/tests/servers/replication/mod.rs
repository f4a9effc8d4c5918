//! Primaries and replicas: the stream, full resyncs, FAILOVER and lost data.

mod full_sync;
mod lost_data;
mod planned_failover;
mod slow_receivers;
mod stream;
