//! Keys that move one by one, and the requests of an operator who waits for replies.
//!
//! [`Simulation::migrate`] runs the engine's side of MIGRATE, while time passes. The oracle of
//! asynchronous replication needs [`Simulation::move_key`], which takes one step. A client's key
//! that moves is the only one of clients in its slot, so that oracle takes it for a cutover.

use super::node::Node;
use crate::net::HostId;
use crate::simulation::Simulation;
use std::sync::Arc;
use tessera_engine::{Migration, Packed, Undelivered};
use tessera_rdb::Version;
use tessera_slot::{Slot, SlotSet};

/// How long an operator waits for a reply, in milliseconds.
const REPLY_TIMEOUT: u64 = 3000;

/// Lets a millisecond pass.
type Pass<'a> = &'a mut dyn FnMut(&mut Simulation);

impl Simulation {
    /// The keys of clients that [`Simulation::move_key`] can move.
    pub fn movable_keys(&self) -> Vec<Vec<u8>> {
        self.data.as_ref().map_or(Vec::new(), |data| data.clients.lasting_keys())
    }

    /// Sends CLUSTER SETSLOT to a node, which passes it to its replicas first.
    /// [`Simulation::set_slot_outcome`] tells how it ends.
    pub fn begin_set_slot(&mut self, host: HostId, slot: Slot, order: &str) {
        self.note_set_slot(host, slot, order);
        if let Some(data) = &mut self.data {
            data.oracle.opened.insert(slot);
        }
        self.begin_request(host, &encoded_line(&format!("CLUSTER SETSLOT {slot} {order}")));
    }

    fn node(&self, host: HostId) -> Option<&Node> {
        self.hosts[host].node()
    }

    /// Sends an operator's request. A process that is stopped does not get it.
    fn begin_request(&mut self, host: HostId, request: &[u8]) {
        if self.is_running(host) {
            self.with_node(host, |node, ctx| node.begin_request(request, ctx));
        } else if let Some(node) = self.hosts[host].process.as_mut().and_then(|it| it.data.as_mut())
        {
            node.request = None;
        }
    }

    /// Waits for the reply to the last request at a host; `None`: none has come in time.
    pub fn await_reply(&mut self, host: HostId, pass: Pass<'_>) -> Option<String> {
        for _ in 0..REPLY_TIMEOUT {
            pass(self);
            let (_, reply) = self.node(host)?.request.as_ref()?;
            if !reply.is_empty() && !self.is_busy(host) {
                let reply = String::from_utf8_lossy(reply).into_owned();
                if reply.starts_with('-') {
                    self.note(host, format!("The operator gets {}", reply.trim_end()));
                }
                return Some(reply);
            }
        }
        None
    }

    /// Runs a command at a host, and waits for its reply as a client does. Several lines are a
    /// pipeline.
    pub fn request(&mut self, host: HostId, line: &str, pass: Pass<'_>) -> Option<String> {
        self.begin_request(host, &line.lines().map(encoded_line).collect::<Vec<_>>().concat());
        self.await_reply(host, pass)
    }

    /// Runs one command at the proxy port of a running host, and waits for its reply.
    pub fn request_at_proxy_port(
        &mut self,
        host: HostId,
        line: &str,
        pass: Pass<'_>,
    ) -> Option<String> {
        self.with_node(host, |node, ctx| {
            let link = node.replace_request();
            node.accepted(link, ctx).session.be_proxied();
            node.received(link, &encoded_line(line), ctx);
        });
        self.await_reply(host, pass)
    }

    /// Waits until the source's successors know that a key is leaving.
    fn announce(&mut self, key: &[u8], from: HostId, pass: Pass<'_>) -> Option<()> {
        let (generation, mut noted) = (self.node(from)?.gate.generation, None);
        self.with_node(from, |node, ctx| {
            let before = node.engine.log.offset();
            noted = node.engine.note_leaving(0, &[key.to_vec()]).ok();
            node.note_append(before, ctx);
        });
        let offset = noted?;
        for _ in 0..REPLY_TIMEOUT {
            let gate =
                self.node(from).map(|node| node.gate).filter(|it| it.generation == generation)?;
            if gate.offset >= offset && self.is_running(from) {
                return Some(());
            }
            pass(self);
        }
        None
    }

    /// MIGRATE with REPLACE: the key is held until the target has replied. `None`: it has failed.
    pub fn migrate(&mut self, key: &[u8], from: HostId, to: HostId, pass: Pass<'_>) -> Option<()> {
        (self.takes_writes(from) && self.net.is_open(from, to)).then_some(())?;
        let engine = Arc::clone(&self.node(from)?.engine);
        self.announce(key, from, pass)?;
        self.node(from).filter(|node| Arc::ptr_eq(&node.engine, &engine))?;
        let migration = Migration {
            host: String::new(),
            port: 0,
            target_db: 0,
            timeout_ms: REPLY_TIMEOUT,
            copy: false,
            replace: true,
            login: None,
            db: 0,
            keys: Vec::new(),
        };
        let mut restore = Vec::new();
        // Transactions may pin the key's slot.
        let packed = (0..REPLY_TIMEOUT).find_map(|_| {
            let is_alive = self.node(from).is_some_and(|node| Arc::ptr_eq(&node.engine, &engine));
            let now = self.clock(from).unix;
            let packed = (is_alive && self.is_running(from))
                .then(|| engine.pack(0, now, &migration, key, Version::V80, &mut restore).ok());
            packed.flatten().or_else(|| {
                pass(self);
                None
            })
        })?;
        let Packed::Whole(mut parcel) = packed else { return Some(()) };
        parcel.set_in_doubt(true);
        self.begin_request(to, &restore);
        let reply = self.await_reply(to, pass)?;
        self.net.is_open(from, to).then_some(())?;
        parcel.set_in_doubt(reply.starts_with('+') || reply.starts_with("-UNCOMMITTED"));
        reply.starts_with('+').then_some(())?;
        for _ in 0..REPLY_TIMEOUT {
            self.node(from).filter(|node| Arc::ptr_eq(&node.engine, &engine))?;
            let mut outcome = Err(Undelivered::Busy);
            if self.is_running(from) {
                self.with_node(from, |node, ctx| {
                    let before = engine.log.offset();
                    outcome = engine.delivered(0, ctx.now.unix, &mut parcel);
                    node.digest.look_at(&engine, key);
                    node.note_append(before, ctx);
                });
            }
            if outcome != Err(Undelivered::Busy) {
                return outcome.ok();
            }
            pass(self);
        }
        None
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

fn encoded_line(line: &str) -> Arc<[u8]> {
    super::encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// The content of a reply that is a bulk string.
fn bulk(reply: &[u8]) -> Option<&[u8]> {
    let mut lines = reply.strip_prefix(b"$")?.splitn(2, |&byte| byte == b'\n');
    lines.nth(1)?.strip_suffix(b"\r\n")
}
