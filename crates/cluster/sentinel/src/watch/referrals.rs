//! Another Sentinel names a primary that no known server has mentioned.
//!
//! A Sentinel hears of one when it restarts from its original file after a failover. The sender of
//! a hello can be forged, so the sender is asked over this Sentinel's own link. The new address is
//! then watched like a replica with a claim, if it may get the credentials.

use super::{Watch, Who};
use crate::Level;
use crate::address::Address;
use crate::context::Context;
use crate::hello::{Hello, Origin};
use crate::instance::{Claim, Referral};
use crate::link::Awaited;
use crate::settings::{port, text};
use tessera_resp::Value;

impl Watch {
    /// Asks the sender of a hello whether the unknown address in it is its primary.
    pub(super) fn check_referral(
        &mut self,
        cx: &mut Context,
        hello: &Hello,
        address: Address,
        origin: Origin,
    ) {
        let Some(at) = self.peer_with(&hello.id) else { return };
        let is_configured = self.is_configured(cx, at);
        let has_password = origin == Origin::AuthenticatedClient
            && cx.peer_password() == self.settings.login.password;
        if origin == Origin::Server && !is_configured {
            // A real Sentinel sends the same hello to this one's port too.
            self.warn_of_stranger(cx, hello, &address);
            return;
        }
        let peer = &mut self.peers[at];
        if !peer.commands.has_room() || peer.commands.awaits(|it| *it == Awaited::Primary) {
            return;
        }
        peer.referral = Some(Referral {
            address,
            claim: Claim { epoch: hello.config_epoch, by: hello.id.clone(), at: cx.now },
            is_trusted: is_configured || has_password,
        });
        let name = self.name.clone();
        self.send(cx, Who::Peer(at), Awaited::Primary, &["SENTINEL", "master", &name]);
    }

    fn warn_of_stranger(&mut self, cx: &mut Context, hello: &Hello, address: &Address) {
        if !std::mem::replace(&mut self.has_stranger_warning, true) {
            let text = format!(
                "Ignored a hello of {} that names {} as the primary of {}: no known server has \
                 that address or follows it, and that Sentinel has not confirmed it.",
                hello.id,
                cx.shown(address),
                self.name
            );
            cx.log(Level::Warning, text);
        }
    }

    /// Takes a Sentinel's reply to SENTINEL MASTER.
    pub(super) fn take_referral(&mut self, cx: &mut Context, who: Who, reply: &Value) {
        let Some(mut referral) = self.at_mut(who).referral.take() else { return };
        let confirmed = primary_in(cx, reply).filter(|it| it.is(&referral.address));
        let Some(address) = confirmed.filter(|_| self.is_current(cx, &referral.claim)) else {
            self.log_refusal(cx, who, reply);
            return;
        };
        // The hello's host name may be a forger's, which points to that server only for now.
        referral.address = address;
        let has_voucher = self.vouched.as_ref().is_some_and(|it| {
            (&it.host, it.port) == (&referral.address.host, referral.address.port)
        });
        let is_vouched_for = match cx.globals.allowed.is_empty() {
            true => referral.is_trusted || has_voucher,
            false => referral.address.ip.is_some_and(|ip| cx.globals.lists(ip)),
        };
        if is_vouched_for || self.settings.login.password.is_empty() {
            if let Some(at) = self.add_replica(cx, referral.address) {
                self.replicas[at].claim = Some(referral.claim);
            }
            return;
        }
        if self.unwatched_primary(cx).is_none() {
            let text = format!(
                "Sentinel {} names {} as the primary of {}, but nothing vouches for that address. \
                 It gets no credentials, and is not watched. List it in 'sentinel \
                 allow-credentials-to'. Without such a list, it is enough that all Sentinels have \
                 'auth-pass' as their 'requirepass'.",
                referral.claim.by,
                cx.shown(&referral.address),
                self.name
            );
            cx.log(Level::Warning, text);
        }
        self.unvouched = Some(referral);
    }

    /// The newer primary of another Sentinel, if this one may not log in there. It is never saved,
    /// since an address in the file gets the credentials.
    pub(crate) fn unwatched_primary(&self, cx: &Context) -> Option<&Address> {
        let referral = self.unvouched.as_ref()?;
        self.is_current(cx, &referral.claim).then_some(&referral.address)
    }
}

/// The address in a reply to SENTINEL MASTER.
fn primary_in(cx: &mut Context, reply: &Value) -> Option<Address> {
    let Value::Array(fields) = reply else { return None };
    let field = |wanted: &[u8]| {
        fields.chunks(2).find_map(|pair| match pair {
            [Value::Bulk(name), Value::Bulk(value)] if name == wanted => Some(value),
            _ => None,
        })
    };
    cx.resolve(&text(field(b"ip")?), port(field(b"port")?).ok()?)
}
