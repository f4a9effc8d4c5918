//! The commands that the proxy port's MONITOR and SLOWLOG show.
//!
//! A command belongs to the node that its client is connected to. Only that node knows the client,
//! and sees the command once and whole. Participants report the times of slow pieces to it.

use super::FinishedCall;
use super::command_log::{About, Entry, shown};
use crate::{ClientInfo, ClientKind, Engine, Mode};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::table::observe::Observe;
use tessera_peer::wire::{Call, Name, Timing};
use tessera_slot::Slot;
use tessera_table::{Args, Command};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The commands that nodes and tools send to normal ports to run the cluster, or to spread a
/// command of the proxy port.
const BETWEEN_NODES: &str = "acl asking auth cluster config function hello info migrate peer ping \
    psync pubsub replconf restore-asking script select slowlog wait waitaof";

/// Whether a command is that of an application connected to this node.
pub(super) fn is_of_application(client: &ClientInfo, args: Args<'_>) -> bool {
    let is_node = client.via.is_some()
        || client.kind() == ClientKind::Primary
        || client.options.brings_slots.load(Relaxed);
    client.options.is_proxied.load(Relaxed)
        || !is_node && !BETWEEN_NODES.split(' ').any(|name| args.is(0, name))
}

fn digest(args: Args<'_>) -> u64 {
    args.from(0).fold(0, |seed, word| xxh3_64_with_seed(word, seed))
}

/// A client's command, with the timings that were attributed to it.
struct Timed<'c> {
    call: &'c Call,
    command: &'static Command,
    digest: u64,
    slots: BTreeSet<Slot>,
    pieces: Vec<&'c Timing>,
}

impl<'c> Timed<'c> {
    fn new(call: &'c Call) -> Option<Timed<'c>> {
        let (command, _) = call.entry()?;
        let slots = call.keys().iter().map(Name::slot).collect();
        Some(Timed { call, command, digest: digest(call.args()), slots, pieces: Vec::new() })
    }

    /// The signs that a timing belongs to this command, the strongest first.
    fn resemblance(&self, timing: &Timing) -> [bool; 5] {
        [
            self.digest == timing.digest,
            self.slots.len() > 1 || self.command.role.is_script(),
            timing.slot.map_or(self.command.role.is_script(), |slot| self.slots.contains(&slot)),
            self.command.name == timing.name,
            self.pieces.iter().all(|piece| piece.slot != timing.slot),
        ]
    }
}

impl Engine {
    /// Passes an entry of the node's slow log on to that of the cluster.
    pub(super) fn share_slow_call(
        &self,
        client: &ClientInfo,
        config: &Observe,
        call: &FinishedCall<'_>,
        entry: &Entry,
    ) {
        if call.is_nested || !self.mode().intersects(Mode::CLUSTER) {
            return;
        }
        let command = tessera_table::index::entry(call.index);
        let args = call.args;
        if client.via.is_some() {
            let first_key = command.keys.positions(args).unwrap_or_default().into_iter().next();
            let slot = first_key.map(|at| Slot::of_key(args.at(at)));
            let name = command.name.to_owned();
            let mut timings = client.timings.lock();
            if timings.len() < Timing::MOST {
                timings.push(Timing { micros: entry.value, name, digest: digest(args), slot });
            }
        } else if is_of_application(client, args) {
            self.add_to_cluster_log(config, entry.clone());
        }
    }

    /// Logs those `calls` of a proxy port's client for which participants have reported timings.
    pub fn log_forwarded<'c>(
        &self,
        client: u64,
        calls: impl Iterator<Item = &'c Call>,
        timings: &'c [Timing],
    ) {
        let mut calls: Vec<Timed<'_>> = calls.filter_map(Timed::new).collect();
        for timing in timings {
            if let Some(call) = calls.iter_mut().rev().max_by_key(|it| it.resemblance(timing)) {
                call.pieces.push(timing);
            }
        }
        let config = &self.config().observe;
        // The client may have hung up, since its command was slow.
        let client = self.clients.get(client);
        for timed in calls.iter().filter(|it| !it.pieces.is_empty()) {
            let entry = Entry {
                value: timed.pieces.iter().map(|it| it.micros).fold(0, u64::saturating_add),
                args: shown(timed.command, timed.call.args(), config),
                addr: client.as_ref().map(|it| it.socket.addr.clone()).unwrap_or_default(),
                name: client.as_ref().map(|it| it.names.lock().name.clone()).unwrap_or_default(),
                ..Entry::default()
            };
            self.add_to_cluster_log(config, entry);
        }
    }

    /// The entry's id is the time in microseconds, so that ids increase across nodes.
    fn add_to_cluster_log(&self, config: &Observe, entry: Entry) {
        let now = self.host().unix_us();
        let entry = Entry { id: now, time: now / 1_000_000, ..entry };
        self.observed.cluster_log.add(About::Slow, config, entry);
    }
}
