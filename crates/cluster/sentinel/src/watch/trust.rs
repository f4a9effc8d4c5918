//! Which other Sentinels get a password, and have a say.
//!
//! A forged hello can name any address, and the Sentinels' password is often that of the servers.
//! So a Sentinel gets it only after it has shown that it has it. Redis, Valkey and Tessera 0.4.0
//! log in first and send a hello. Two Sentinels that both wait publish vouchers on the servers.

use super::{Watch, Who};
use crate::address::Address;
use crate::context::Context;
use crate::voucher::Voucher;

/// Why a Sentinel gets no login.
pub(super) const UNPROVEN: &str = "it has not shown that it has the password, so its votes do not \
    count. If it is a real Sentinel, list it in 'sentinel allow-credentials-to'";

impl Watch {
    /// Whether the operator has named this Sentinel in the file.
    pub(super) fn is_configured(&self, cx: &mut Context, at: usize) -> bool {
        let address = &self.peers[at].address;
        self.configured_peers.iter().any(|known| match address.has_name() {
            // Another name may have the same address now, and point elsewhere later.
            true => known.port == address.port && known.host.eq_ignore_ascii_case(&address.host),
            false => {
                known.is(address)
                    || cx.resolve(&known.host, known.port).is_some_and(|it| it.is(address))
            }
        })
    }

    /// Whether an instance is a Sentinel that must show the password before it gets it.
    pub(super) fn awaits_proof(&self, cx: &mut Context, who: Who) -> bool {
        let Who::Peer(at) = who else { return false };
        !self.peers[at].is_proven
            && !cx.peer_password().is_empty()
            && cx.globals.allowed.is_empty()
            && !self.is_configured(cx, at)
    }

    /// Whether a Sentinel's opinion and vote count. One that awaits proof still raises the
    /// majority: it may be a real one, which backs another leader.
    pub(super) fn heeds(&mut self, cx: &mut Context, who: Who) -> bool {
        let is_unproven = self.awaits_proof(cx, who);
        if is_unproven {
            self.warn_of_login(cx, who, UNPROVEN);
        }
        !is_unproven
    }

    /// A Sentinel that has the password has named this address as its own.
    pub(super) fn prove_peer(&mut self, cx: &mut Context, address: Address) {
        let Some(at) = self.peers.iter().position(|it| it.address.is(&address)) else { return };
        if self.awaits_proof(cx, Who::Peer(at)) {
            // A forger may have introduced it under a host name that can point elsewhere later.
            self.peers[at].address = address;
            self.peers[at].disconnect(cx);
            cx.is_unsaved = true;
        }
        self.peers[at].is_proven = true;
    }

    pub(crate) fn take_voucher(&mut self, cx: &mut Context, voucher: Voucher) {
        let (host, port) = &voucher.address;
        if voucher.is_for(cx.peer_password())
            && let Some(address) = cx.resolve(host, *port)
        {
            self.prove_peer(cx, address);
        }
        if voucher.is_for(&self.settings.login.password) {
            self.vouched = Some(Address::new(host, *port));
        }
    }

    /// The voucher that goes with a hello to an instance. Guesses can be tested against one, so
    /// none is sent without need.
    pub(super) fn voucher_for(
        &self,
        cx: &mut Context,
        who: Who,
        [sender, primary]: [&(String, u16); 2],
    ) -> Option<Voucher> {
        let password = &self.settings.login.password;
        if who.is_server() {
            let is_needed = self.all().any(|other| self.awaits_proof(cx, other));
            return is_needed.then(|| Voucher::new(cx.peer_password(), sender.clone(), &self.name));
        }
        // After a failover, a Sentinel that restarts from its original file needs the new primary.
        let is_needed = self.at(who).is_proven
            && self.config_epoch.0 > 0
            && !password.is_empty()
            && password != cx.peer_password();
        is_needed.then(|| Voucher::new(password, primary.clone(), &self.name))
    }
}
