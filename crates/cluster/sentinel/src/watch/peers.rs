//! Hello messages: they introduce other Sentinels, and tell of a new primary.
//!
//! Whoever may publish on a server can forge a hello. So a hello makes no connection to the primary
//! that it names. It is a claim, which counts when a known replica says in INFO that it is so.
//! `referrals.rs` handles a claim for an unknown server.

use super::{Watch, Who};
use crate::Level;
use crate::address::Address;
use crate::context::Context;
use crate::hello::{Hello, Origin};
use crate::info::Role;
use crate::instance::{Claim, Instance};
use tessera_slot::Epoch;

/// The most other Sentinels of one primary.
const PEERS_MAX: usize = 128;
/// For how many periods of hellos a claim lasts that is not repeated.
const CLAIM_PERIODS: u64 = 5;

/// News of a Sentinel, which concerns all watches.
#[derive(Debug)]
pub(crate) enum PeerChange {
    /// The Sentinel with this id has lost its address to another one.
    Replaced(String),
    /// The sender of the hello has this address now.
    Moved(Address),
}

impl Watch {
    pub(crate) fn take_hello(
        &mut self,
        cx: &mut Context,
        hello: &Hello,
        origin: Origin,
    ) -> Option<PeerChange> {
        let address = cx.resolve(&hello.sender.0, hello.sender.1)?;
        let change = self.meet(cx, &hello.id, address.clone());
        let at = self.peer_with(&hello.id)?;
        if origin == Origin::AuthenticatedClient {
            self.prove_peer(cx, address);
        }
        self.peers[at].hello_heard_at = cx.now;
        self.raise_epoch(cx, hello.current_epoch.max(hello.config_epoch));
        if hello.config_epoch > self.config_epoch && hello.config_epoch <= cx.epoch {
            self.take_claim(cx, hello, origin);
        }
        change
    }

    pub(super) fn raise_epoch(&self, cx: &mut Context, heard: Epoch) {
        if cx.raise_epoch(heard) {
            self.announce(cx, Level::Warning, "+new-epoch", cx.epoch.to_string());
        }
    }

    pub(super) fn peer_with(&self, id: &str) -> Option<usize> {
        self.peers.iter().position(|peer| peer.id == id)
    }

    /// Each id and each address is that of one Sentinel, so that none is counted twice.
    fn meet(&mut self, cx: &mut Context, id: &str, address: Address) -> Option<PeerChange> {
        let known = self.peer_with(id);
        if known.is_some_and(|at| self.peers[at].address.is(&address)) {
            return None;
        }
        let mut change = None;
        if let Some(at) = self.peers.iter().position(|peer| peer.address.is(&address)) {
            self.event(cx, Level::Notice, "+sentinel-invalid-addr", Who::Peer(at));
            let replaced = self.peers[at].id.clone();
            self.forget_peer(cx, &replaced);
            change = Some(PeerChange::Replaced(replaced));
        }
        if known.is_some() {
            let more = format!("ip {} port {} for {id}", address.host, address.port);
            self.event_with(cx, (Level::Notice, "+sentinel-address-switch"), Who::Primary, &more);
            self.move_peer(cx, id, &address);
            return Some(PeerChange::Moved(address));
        }
        if let Some(at) = self.add_peer(cx, id, address) {
            self.event(cx, Level::Notice, "+sentinel", Who::Peer(at));
            if self.awaits_proof(cx, Who::Peer(at)) {
                // It may be waiting for this Sentinel's voucher too.
                self.primary.hello_sent_at = None;
            }
        }
        change
    }

    /// Watches a further Sentinel; `None`: it is known, or there are too many.
    pub(crate) fn add_peer(&mut self, cx: &mut Context, id: &str, at: Address) -> Option<usize> {
        let is_known = self.peers.iter().any(|peer| peer.id == id || peer.address.is(&at));
        if is_known || id == cx.id || self.peers.len() >= PEERS_MAX {
            return None;
        }
        self.peers.push(Instance::sentinel(at, id.to_owned(), cx.now));
        cx.is_unsaved = true;
        Some(self.peers.len() - 1)
    }

    pub(crate) fn forget_peer(&mut self, cx: &mut Context, id: &str) {
        if let Some(at) = self.peer_with(id) {
            self.peers.remove(at).disconnect(cx);
            cx.is_unsaved = true;
        }
    }

    /// Gives a Sentinel a new address; `None`: nothing has changed.
    pub(crate) fn move_peer(&mut self, cx: &mut Context, id: &str, to: &Address) -> Option<()> {
        let at = self.peer_with(id).filter(|at| !self.peers[*at].address.is(to))?;
        self.peers[at].disconnect(cx);
        self.peers[at] = Instance::sentinel(to.clone(), id.to_owned(), cx.now);
        let former = self.peers.iter().find(|peer| peer.id != id && peer.address.is(to));
        if let Some(former) = former.map(|peer| peer.id.clone()) {
            self.forget_peer(cx, &former);
        }
        cx.is_unsaved = true;
        Some(())
    }

    /// Says in how many other watches a Sentinel has got its new address.
    pub(crate) fn note_moves(&self, cx: &mut Context, id: &str, count: usize) {
        if let Some(at) = self.peer_with(id).filter(|_| count > 0) {
            let more = format!("{count} additional matching instances");
            self.event_with(cx, (Level::Notice, "+sentinel-address-update"), Who::Peer(at), &more);
        }
    }

    fn take_claim(&mut self, cx: &mut Context, hello: &Hello, origin: Origin) {
        let Some(address) = cx.resolve(&hello.primary.0, hello.primary.1) else { return };
        if self.at(self.serving()).address.is(&address) {
            (self.config_epoch, cx.is_unsaved) = (hello.config_epoch, true);
            return;
        }
        if self.primary.address.is(&address) {
            // A later failover has undone the one that this Sentinel is finishing.
            return self.end_failover(cx);
        }
        let Some(at) = self.replica_at(&address).or_else(|| self.add_followed(cx, &address)) else {
            self.check_referral(cx, hello, address, origin);
            return;
        };
        let is_new = !self.has_claim(cx, &self.replicas[at]);
        let replica = &mut self.replicas[at];
        if is_new {
            (replica.claim, replica.report.asked_at) = (None, None);
        }
        if replica.claim.as_ref().is_none_or(|claim| claim.epoch <= hello.config_epoch) {
            let by = hello.id.clone();
            replica.claim = Some(Claim { epoch: hello.config_epoch, by, at: cx.now });
        }
    }

    /// A server that a known one follows belongs to them. It has joined while this Sentinel was
    /// away.
    fn add_followed(&mut self, cx: &mut Context, address: &Address) -> Option<usize> {
        let mut servers = self.all().filter(|who| who.is_server());
        let follower = servers.find(|who| self.follows(cx, *who, address) == Some(true))?;
        // The hello's host name may be a forger's, which points to that server only for now.
        let (host, port) = &self.at(follower).report.info.primary;
        let followed = cx.resolve(host, *port)?;
        self.add_replica(cx, followed)
    }

    /// Whether recent hellos say that this replica is the primary.
    pub(super) fn has_claim(&self, cx: &Context, replica: &Instance) -> bool {
        replica.claim.as_ref().is_some_and(|claim| self.is_current(cx, claim))
    }

    pub(super) fn is_current(&self, cx: &Context, claim: &Claim) -> bool {
        claim.epoch > self.config_epoch
            && cx.since(claim.at) <= cx.periods.publish.saturating_mul(CLAIM_PERIODS)
    }

    /// Switches to a replica whose INFO has just confirmed a claim. True if so.
    pub(super) fn confirm_claim(&mut self, cx: &mut Context, at: usize) -> bool {
        let replica = &self.replicas[at];
        let is_confirmed = replica.report.role == Role::Primary && self.has_claim(cx, replica);
        let Some(claim) = replica.claim.clone().filter(|_| is_confirmed) else { return false };
        self.config_epoch = claim.epoch;
        if let Some(peer) = self.peer_with(&claim.by) {
            self.event(cx, Level::Warning, "+config-update-from", Who::Peer(peer));
        }
        self.call_reconfig_script(cx, "observer", at);
        self.depose_primary(at);
        self.switch_to(cx, at);
        true
    }
}
