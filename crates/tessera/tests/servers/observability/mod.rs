//! A node's reports about itself: counters, gauges, logs of commands and HTTP probes.

mod counters;
mod gauges;
mod monitoring;
mod observing;
