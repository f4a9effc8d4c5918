//! An instance with a host name is wherever that name points, whoever replies at its old address.
//!
//! Names are looked up again every second. While lookups fail, the last address is kept only as
//! long as nothing suggests that another server has it.

use super::{Watch, Who};
use crate::Level;
use crate::address::Address;
use crate::context::Context;
use crate::instance::Instance;
use std::net::IpAddr;

impl Instance {
    /// Looks its host name up, if that is due.
    pub(super) fn refresh_name(&self, cx: &mut Context) {
        if self.address.has_name() {
            cx.names.look_up(&self.address.host, cx.now, &mut cx.effects);
        }
    }

    /// Another server may have its IP address. Only a new lookup can tell.
    pub(super) fn doubt_address(&mut self, cx: &mut Context) {
        if self.address.has_name() {
            self.awaits_lookup = true;
            self.report.times = None;
            cx.names.expire(&self.address.host);
            self.refresh_name(cx);
        }
    }
}

impl Watch {
    /// Takes the result of a lookup; `None`: it has failed.
    pub(crate) fn resolved(&mut self, cx: &mut Context, host: &str, ip: Option<IpAddr>) {
        let mut has_changed = false;
        for who in self.all() {
            let instance = self.at_mut(who);
            if instance.address.host != host {
                continue;
            }
            let was_in_doubt = std::mem::take(&mut instance.awaits_lookup);
            if instance.address.ip != ip && (ip.is_some() || was_in_doubt) {
                self.move_to(cx, who, ip);
                has_changed = true;
            } else if was_in_doubt {
                instance.report.asked_at = None;
                has_changed = true;
            }
        }
        if has_changed {
            self.forget_duplicate(cx);
        }
        let is_new = |(listed, port): &(String, u16)| {
            listed == host && !self.has_server(&Address { host: listed.clone(), ip, port: *port })
        };
        if ip.is_some() && self.primary.report.info.replicas.iter().any(is_new) {
            self.primary.report.asked_at = None;
        }
    }

    fn move_to(&mut self, cx: &mut Context, who: Who, ip: Option<IpAddr>) {
        let instance = self.at_mut(who);
        if let Some(old) = std::mem::replace(&mut instance.address.ip, ip) {
            let host = &instance.address.host;
            let new = ip.map_or("no address".to_owned(), |ip| ip.to_string());
            cx.log(Level::Notice, format!("{host} resolves to {new} now, instead of {old}."));
        }
        instance.health.refusals = None;
        instance.report.times = None;
        instance.disconnect(cx);
        let Some(socket) = instance.address.socket() else { return };
        // Another name with this address is an alias, or has moved too.
        for other in self.all().filter(|other| *other != who) {
            if self.at(other).address.socket() == Some(socket) {
                self.at_mut(other).doubt_address(cx);
            }
        }
    }

    /// A name from the file may turn out to be a server that is known by another name or address.
    fn forget_duplicate(&mut self, cx: &mut Context) {
        let is_duplicate = |at: &usize| {
            let replica = &self.replicas[*at];
            let mut earlier = self.replicas[..*at].iter().chain([&self.primary]);
            !replica.awaits_lookup
                && earlier.any(|other| !other.awaits_lookup && other.address.is(&replica.address))
        };
        if self.failover.is_none()
            && let Some(at) = (0..self.replicas.len()).find(is_duplicate)
        {
            self.replicas.remove(at).disconnect(cx);
            cx.is_unsaved = true;
        }
    }
}
