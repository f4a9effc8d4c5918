//! Addresses of servers and Sentinels, the host names behind them, and ranges of addresses.

use crate::Effect;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tessera_slot::Millis;

/// The longest host name of DNS, in bytes.
const HOST_MAX: usize = 253;
/// The most host names that are remembered or being looked up.
const NAMES_MAX: usize = 4096;
/// A name is looked up again after this long at the earliest, in milliseconds.
const LOOKUP_EVERY: u64 = 1000;
/// A name that nothing has used for this long is forgotten, in milliseconds.
const FORGET_AFTER: u64 = 60_000;

/// Whether a text can be an IP address or a host name. So it is one word, and no option of a
/// script.
pub(crate) fn is_host(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    (1..=HOST_MAX).contains(&text.len()) && !text.starts_with('-') && text.bytes().all(is_part)
}

/// `host:port`, with brackets around an IPv6 address.
pub(crate) fn joined(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Where a server or a Sentinel listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    /// A host name or an IP address, as it was given.
    pub(crate) host: String,
    /// `None` until a host name has been resolved.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
}

impl Address {
    pub(crate) fn new(host: &str, port: u16) -> Address {
        Address { host: host.to_owned(), ip: host.parse().ok(), port }
    }

    pub(crate) fn is(&self, other: &Address) -> bool {
        let has_same_ip = self.ip.is_some() && self.ip == other.ip;
        self.port == other.port && (has_same_ip || self.host.eq_ignore_ascii_case(&other.host))
    }

    pub(crate) fn has_name(&self) -> bool {
        self.host.parse::<IpAddr>().is_err()
    }

    pub(crate) fn socket(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.ip?, self.port))
    }
}

#[derive(Clone, Debug)]
struct Name {
    ip: Option<IpAddr>,
    /// When the last lookup ended; `None`: one is under way.
    resolved_at: Option<Millis>,
}

/// The results of lookups.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(BTreeMap<String, Name>);

impl Names {
    /// The last known address of a name. It is looked up again, unless that was done just now.
    pub(crate) fn look_up(
        &mut self,
        host: &str,
        now: Millis,
        effects: &mut Vec<Effect>,
    ) -> Option<IpAddr> {
        if self.0.len() >= NAMES_MAX && !self.0.contains_key(host) {
            return None;
        }
        let name = self.0.entry(host.to_owned());
        let name = name.or_insert(Name { ip: None, resolved_at: Some(Millis(0)) });
        if name.resolved_at.is_some_and(|at| at == Millis(0) || now.since(at) >= LOOKUP_EVERY) {
            name.resolved_at = None;
            effects.push(Effect::Resolve(host.to_owned()));
        }
        name.ip
    }

    /// Has the next [`Names::look_up`] of a name ask again.
    pub(crate) fn expire(&mut self, host: &str) {
        if let Some(at) = self.0.get_mut(host).and_then(|name| name.resolved_at.as_mut()) {
            *at = Millis(0);
        }
    }

    /// Takes the result of a lookup, and returns the address to use. A valid one is kept.
    pub(crate) fn take(&mut self, host: &str, ips: &[IpAddr], now: Millis) -> Option<IpAddr> {
        let kept = self.0.get(host).and_then(|name| name.ip).filter(|ip| ips.contains(ip));
        let ip = kept.or(ips.first().copied());
        self.0.insert(host.to_owned(), Name { ip, resolved_at: Some(now) });
        ip
    }

    pub(crate) fn forget_unused(&mut self, now: Millis) {
        self.0.retain(|_, name| name.resolved_at.is_none_or(|at| now.since(at) < FORGET_AFTER));
    }
}

/// An address, or a range such as `10.0.0.0/8`.
pub(crate) fn network(text: &str) -> Option<IpNet> {
    text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()
}
