//! Clusters whose nodes fail, change their addresses or are cut off from each other.

mod addresses;
mod failover;
mod failures;
mod firewall;
