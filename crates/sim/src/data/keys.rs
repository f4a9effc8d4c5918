//! Keys that move one by one. The commands that MIGRATE stands for run in one step of the
//! simulation.
//!
//! A client's key that moves is the only one of clients in its slot, so the oracle takes its move
//! for a cutover of the slot.

use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_slot::{Slot, SlotSet};

impl Simulation {
    /// The keys of clients that [`Simulation::move_key`] can move.
    pub fn movable_keys(&self) -> Vec<Vec<u8>> {
        self.data.as_ref().map_or(Vec::new(), |data| data.clients.lasting_keys())
    }

    /// Sends CLUSTER SETSLOT to a node, which passes it to its replicas first.
    /// [`Simulation::set_slot_outcome`] tells how it ends.
    pub fn begin_set_slot(&mut self, host: HostId, slot: Slot, order: &str) {
        self.invariants.moved(slot);
        if let Some(data) = &mut self.data {
            data.oracle.opened.insert(slot);
        }
        let line = format!("CLUSTER SETSLOT {slot} {order}");
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.with_node(host, |node, ctx| node.begin_request(&words, ctx));
    }

    /// Whether the node's last SETSLOT has succeeded; `None`: it has not replied yet.
    pub fn set_slot_outcome(&mut self, host: HostId) -> Option<bool> {
        // The reply leaves once the core's effects are carried out.
        self.run_for(0);
        let process = self.hosts[host].process.as_ref();
        match process.and_then(|process| process.data.as_ref()?.request.as_ref()) {
            None => Some(false),
            Some((_, reply)) if reply.is_empty() || self.is_busy(host) => None,
            Some((_, reply)) => Some(reply.starts_with(b"+OK")),
        }
    }

    /// Whether the node on a host has a key, whoever owns its slot.
    pub fn has_key(&self, host: HostId, key: &[u8]) -> bool {
        let node = self.hosts[host].process.as_ref().and_then(|process| process.data.as_ref());
        node.is_some_and(|node| super::digest::value_of(&node.engine.keyspace, key).is_some())
    }

    /// Moves a key of an open slot. False if the source does not give it, or the target refuses.
    pub fn move_key(&mut self, key: &[u8], from: HostId, to: HostId) -> bool {
        // A node with paused writes would hold MIGRATE back.
        if !self.takes_writes(from) || !self.is_running(to) || !self.net.is_open(from, to) {
            return false;
        }
        let dumped = self.reply_to(from, &[b"DUMP", key]);
        let (Some(payload), Some(name)) = (bulk(&dumped), self.id(from)) else { return false };
        if self.reply_to(to, &[b"RESTORE-ASKING", key, b"0", payload, b"REPLACE"]) != b"+OK\r\n" {
            return false;
        }
        self.reply_to(from, &[b"DEL", key]);
        if !self.movable_keys().iter().any(|of_client| of_client == key) {
            return true;
        }
        if let Some(data) = &mut self.data {
            data.oracle.granted(name, (from, self.hosts[from].generation));
        }
        self.judge_claim(to, name, &SlotSet::from_iter([Slot::of_key(key)]));
        true
    }

    /// The reply's bytes; none if the node does not run.
    fn reply_to(&mut self, host: HostId, words: &[&[u8]]) -> Vec<u8> {
        let mut reply = Vec::new();
        self.with_node(host, |node, ctx| reply = node.order(words, ctx));
        reply
    }
}

/// The content of a reply that is a bulk string.
fn bulk(reply: &[u8]) -> Option<&[u8]> {
    let mut lines = reply.strip_prefix(b"$")?.splitn(2, |&byte| byte == b'\n');
    lines.nth(1)?.strip_suffix(b"\r\n")
}
