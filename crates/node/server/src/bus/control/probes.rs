//! Finds out whether the client ports of other primaries accept connections.
//!
//! A probe sends nothing. The peer's kernel accepts it, so a node that is merely busy passes.

use super::ClusterHandle;
use crate::net::outgoing::Route;
use socket2::Socket;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::Event;
use tessera_engine::Engine;
use tessera_slot::{Millis, NodeId};

/// A port must accept within this many milliseconds, which allows for one lost packet.
const ACCEPTS_WITHIN: u64 = 2000;
/// The pause between two rounds, in milliseconds.
const PAUSE: u64 = 1000;
/// The most probes at a time. They use the descriptors that are reserved for the server itself.
const MOST_OPEN: usize = 8;

/// The round of probes that is under way.
#[derive(Default)]
pub(super) struct Probes {
    /// When the next round may start; `None` during a round.
    due_at: Option<Millis>,
    queued: Vec<NodeId>,
    /// Each with its deadline.
    open: Vec<(NodeId, Socket, Millis)>,
    closed: Vec<NodeId>,
}

impl Probes {
    /// Looks at the open probes and starts others. Tells the core when a round has ended.
    pub(super) fn step(&mut self, engine: &Engine, cluster: &ClusterHandle, now: Millis) {
        if self.due_at.is_some_and(|at| now < at) {
            return;
        }
        if self.due_at.take().is_some() {
            let has_bad_link = engine.has_bad_link.swap(false, Relaxed);
            self.queued = cluster.core.lock().ports_to_probe(has_bad_link);
        }
        self.open.retain(|(node, socket, deadline)| {
            if socket.peer_addr().is_ok() {
                return false;
            }
            let has_failed = now >= *deadline || !matches!(socket.take_error(), Ok(None));
            self.closed.extend(has_failed.then_some(*node));
            !has_failed
        });
        while self.open.len() < MOST_OPEN
            && let Some(node) = self.queued.pop()
        {
            match route_to(node, engine).map(Route::begin) {
                Some(Ok(socket)) => self.open.push((node, socket, now.plus(ACCEPTS_WITHIN))),
                Some(Err(_)) => self.closed.push(node),
                None => {}
            }
        }
        if self.open.is_empty() {
            self.due_at = Some(now.plus(PAUSE));
            cluster.event(Event::ClosedPorts(std::mem::take(&mut self.closed)));
        }
    }
}

/// The way that the links of the proxy port take.
fn route_to(node: NodeId, engine: &Engine) -> Option<Route> {
    let (config, view) = (engine.config(), engine.host().routing()?);
    let node = view.node(node)?;
    let port = node.client_port(config.tls.replication || node.port == 0);
    Some(Route::to(SocketAddr::new(node.ip?, port), &config))
}
