//! Measurements of Redis-compatible servers, most of two in one run.
//!
//! `compare` starts two servers in turn and sets their figures side by side; `families` does so for
//! every family of commands and `memory` for every type. `growth` loads millions of keys and looks
//! for a slow command. `cache` compares servers at `maxmemory`. `saving`, `appendfsync` and
//! `loading` measure the data on disk, `staleness` and `applying` replicas, `durable` the price of
//! durable writes, `proxy` and `proxy_sizes` that of the proxy port, `moving` a cluster whose slots
//! move, `bus` a large cluster. `matrix` has all sizes of strings, `mixes` the traffic of
//! applications, and `scaling` the engine on several threads. `report` puts their tables into the
//! manual. This folder's README.md says how to read the figures.
//!
//! Most load is made by `tessera_load`, as in `tessera bench`. Deliberately not here: any
//! shortcut for our own server. Both sides get the same bytes.

pub mod appendfsync;
pub mod applying;
pub mod awake;
pub mod bus;
pub mod cache;
mod chart;
pub mod compare;
pub mod durable;
pub mod families;
pub mod growth;
pub mod listeners;
pub mod loading;
pub mod matrix;
pub mod mixes;
pub mod moving;
mod production;
pub mod proxy;
pub mod proxy_distance;
pub mod proxy_sizes;
mod relay;
pub mod report;
pub mod saving;
pub mod scaling;
pub mod server;
pub mod staleness;
pub mod workload;
