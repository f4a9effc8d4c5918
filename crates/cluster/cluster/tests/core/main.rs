//! A node of a cluster, asked as a state machine: packets and commands in, effects out.

mod common;

mod admission;
mod commands;
mod dialect;
mod gone;
mod grants;
mod hostile;
mod later_release;
mod new_replica;
mod nodes_conf;
mod outdated;
mod provisional;
mod stale_claimants;
mod strangers;
mod validity;
mod votes;
