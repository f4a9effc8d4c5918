//! The connections of a watch: opening them, logging in, the periodic commands, and their replies.

use super::{Kind, Watch, Who};
use crate::context::Context;
use crate::hello::{HELLO_CHANNEL, Hello};
use crate::instance::{Instance, Refusals};
use crate::link::{Awaited, Link};
use crate::settings::Login;
use crate::{Level, LinkEnd, LinkId};
use std::net::IpAddr;
use tessera_resp::Value;

/// The pause between the first attempts to connect again, in milliseconds.
const QUICK_RETRY: u64 = 100;
/// For how long a primary that refuses connections is tried that often, in milliseconds.
const RESTART_WITHIN: u64 = 60_000;
/// A real Sentinel shows its password within this time, in milliseconds.
const PROOF_WITHIN: u64 = 10_000;

/// One of the two links to a server. A Sentinel has only the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Use {
    Commands,
    Hellos,
}

impl Use {
    fn of(self, instance: &mut Instance) -> &mut Link {
        match self {
            Use::Commands => &mut instance.commands,
            Use::Hellos => &mut instance.hellos,
        }
    }
}

impl Watch {
    /// A command as an instance calls it.
    fn words(&self, who: Who, words: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut words: Vec<Vec<u8>> = words.iter().map(|word| word.to_vec()).collect();
        if let Some(name) = self.settings.renamed.get(&words[0]).filter(|_| who.is_server()) {
            words[0] = name.clone();
        }
        words
    }

    /// Sends a command, if the link is up. The caller sees that the link has room.
    pub(super) fn send(&mut self, cx: &mut Context, who: Who, awaited: Awaited, words: &[&str]) {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        let words = self.words(who, &words);
        self.at_mut(who).commands.send(cx, awaited, words);
    }

    pub(super) fn keep_in_touch(&mut self, cx: &mut Context, who: Who) {
        self.at(who).refresh_name(cx);
        self.close_silent_links(cx, who);
        self.reconnect(cx, who, Use::Commands);
        if who.is_server() {
            self.reconnect(cx, who, Use::Hellos);
        }
        if !self.at(who).commands.has_room() || self.at(who).awaits_lookup {
            return;
        }
        let period = cx.periods.ping.min(self.settings.down_after);
        let health = &mut self.at_mut(who).health;
        if cx.is_due(health.pinged_at, period) {
            health.pinged_at = Some(cx.now);
            health.unanswered_since.get_or_insert(cx.now);
            self.send(cx, who, Awaited::Ping, &["PING"]);
        }
        if who.is_server() && self.is_info_due(cx, who) {
            self.at_mut(who).report.asked_at = Some(cx.now);
            self.send(cx, who, Awaited::Info(cx.now), &["INFO"]);
        }
        // A paused primary would hold the PUBLISH, and behind it the command that ends the pause.
        let is_coordinated = self.failover.as_ref().is_some_and(|it| it.kind == Kind::Coordinated);
        let is_paused = is_coordinated && who == Who::Primary;
        if cx.is_due(self.at(who).hello_sent_at, cx.periods.publish) && !is_paused {
            self.send_hello(cx, who);
        }
    }

    fn send_hello(&mut self, cx: &mut Context, who: Who) {
        let Some(local) = self.at(who).commands.local() else { return };
        let (globals, primary) = (&cx.globals, &self.at(self.serving()).address);
        let host = Some(globals.announce_ip.clone()).filter(|host| !host.is_empty());
        let port = Some(globals.announce_port).filter(|port| *port != 0);
        let hello = Hello {
            sender: (host.unwrap_or_else(|| local.to_string()), port.unwrap_or(cx.options.port)),
            id: cx.id.clone(),
            current_epoch: cx.epoch,
            name: self.name.clone(),
            primary: (cx.host_of(primary), primary.port),
            config_epoch: self.config_epoch,
        };
        self.at_mut(who).hello_sent_at = Some(cx.now);
        // The hello introduces the Sentinel that the voucher may be for.
        let voucher = self.voucher_for(cx, who, [&hello.sender, &hello.primary]);
        for message in [hello.to_string()].into_iter().chain(voucher.map(|it| it.to_string())) {
            self.send(cx, who, Awaited::Nothing, &["PUBLISH", HELLO_CHANNEL, &message]);
        }
    }

    /// A link may be dead though its peer lives, as behind a firewall that has forgotten it.
    fn close_silent_links(&mut self, cx: &mut Context, who: Who) {
        let half = self.settings.down_after / 2;
        let Instance { commands, hellos, health, hello_heard_at, .. } = self.at_mut(who);
        let is_silent = health.unanswered_since.is_some_and(|since| cx.since(since) > half)
            && cx.since(health.any_reply_at) > half;
        if commands.may_be_replaced(cx) && (is_silent || !commands.is_up()) {
            commands.close(cx);
            health.refusals = None;
        }
        // This Sentinel's own hellos come back over it.
        if hellos.may_be_replaced(cx)
            && cx.since(*hello_heard_at) > cx.periods.publish.saturating_mul(3)
        {
            hellos.close(cx);
        }
    }

    fn reconnect(&mut self, cx: &mut Context, who: Who, usage: Use) {
        let number = self.number;
        let instance = self.at_mut(who);
        let Instance { address, health, .. } = &*instance;
        let is_in_doubt = health.hung_up_at.is_some()
            && !instance.is_gone()
            && !instance.has_login_warning
            && cx.since(health.good_reply_at) <= cx.periods.ping.saturating_mul(2);
        // A primary that restarts takes writes until it is demoted.
        let may_restart = (who == Who::Primary || instance.demotion.is_some())
            && usage == Use::Commands
            && health.refusals.is_some()
            && cx.since(health.good_reply_at) <= RESTART_WITHIN;
        let pause = if is_in_doubt || may_restart { QUICK_RETRY } else { cx.periods.ping };
        let socket = address.socket();
        let link = if usage == Use::Commands { &instance.commands } else { &instance.hellos };
        if link.id().is_some() || !cx.is_due(link.tried_at, pause) {
            return;
        }
        let link = usage.of(instance);
        link.tried_at = Some(cx.now);
        socket.into_iter().for_each(|to| link.connect(cx, number, to));
    }

    fn find(&self, link: LinkId) -> Option<(Who, Use)> {
        self.all().find_map(|who| match self.at(who) {
            instance if instance.commands.id() == Some(link) => Some((who, Use::Commands)),
            instance if instance.hellos.id() == Some(link) => Some((who, Use::Hellos)),
            _ => None,
        })
    }

    pub(crate) fn connected(&mut self, cx: &mut Context, link: LinkId, local: IpAddr) {
        let Some((who, usage)) = self.find(link) else { return };
        let mut first = Vec::new();
        if let Some(Login { user, password }) = self.login_for(cx, who) {
            let words = [b"AUTH".as_slice(), &user, &password];
            let words: Vec<&[u8]> = words.into_iter().filter(|word| !word.is_empty()).collect();
            first.push((Awaited::Auth, self.words(who, &words)));
        }
        let kind = if usage == Use::Commands { "cmd" } else { "pubsub" };
        let name = format!("sentinel-{}-{kind}", &cx.id[..8]);
        first.push((Awaited::Nothing, self.words(who, &[b"CLIENT", b"SETNAME", name.as_bytes()])));
        if usage == Use::Hellos {
            let words = self.words(who, &[b"SUBSCRIBE", HELLO_CHANNEL.as_bytes()]);
            first.push((Awaited::Subscribe, words));
        }
        let instance = self.at_mut(who);
        match usage {
            Use::Commands => {
                (instance.health.refusals, instance.health.pinged_at) = (None, None);
                (instance.report.asked_at, instance.hello_sent_at) = (None, None);
            }
            Use::Hellos => (instance.is_subscribed, instance.hello_heard_at) = (false, cx.now),
        }
        let link = usage.of(instance);
        link.connected(local);
        first.into_iter().for_each(|(awaited, words)| link.send(cx, awaited, words));
    }

    /// The credentials that an instance gets.
    fn login_for(&mut self, cx: &mut Context, who: Who) -> Option<Login> {
        let login = match who {
            Who::Peer(_) if cx.globals.login.password.is_empty() => {
                Login { user: Vec::new(), password: cx.options.password.clone() }
            }
            Who::Peer(_) => cx.globals.login.clone(),
            _ => self.settings.login.clone(),
        };
        let ip = self.at(who).address.ip?;
        if login.password.is_empty() || self.awaits_proof(cx, who) {
            return None;
        }
        if !cx.globals.allowed.is_empty() && !cx.globals.lists(ip) {
            self.warn_of_login(cx, who, "'sentinel allow-credentials-to' does not list it");
            return None;
        }
        Some(login)
    }

    pub(super) fn warn_of_login(&mut self, cx: &mut Context, who: Who, reason: &str) {
        if !std::mem::replace(&mut self.at_mut(who).has_login_warning, true) {
            let text = format!("Not logged in to {}: {reason}", self.describe(cx, who));
            cx.log(Level::Warning, text);
        }
    }

    pub(crate) fn closed(&mut self, cx: &mut Context, link: LinkId, end: &LinkEnd) {
        let Some((who, usage)) = self.find(link) else { return };
        let instance = self.at_mut(who);
        let was_up = usage.of(instance).is_up();
        usage.of(instance).ended();
        if was_up && *end == LinkEnd::HungUp {
            instance.health.hung_up_at = Some(cx.now);
        }
        let (refusals, reason) = match end {
            LinkEnd::Refused => {
                let before = instance.health.refusals.map(|it| (it.count, it.first_at));
                let (count, first_at) = before.unwrap_or((0, cx.now));
                let count = count.saturating_add(1);
                (Some(Refusals { count, first_at, last_at: cx.now }), "Connection refused")
            }
            LinkEnd::HungUp => (None, "Server closed the connection"),
            LinkEnd::Failed(reason) => (None, reason.as_str()),
        };
        let kind = match usage {
            Use::Commands => {
                instance.health.refusals = refusals;
                "-cmd-link-reconnection"
            }
            Use::Hellos => "-pubsub-link-reconnection",
        };
        if !was_up {
            self.event_with(cx, (Level::Debug, kind), who, &format!("#{reason}"));
        }
    }

    /// Takes a reply. A published message is given back.
    pub(crate) fn take_reply(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        reply: Value,
    ) -> Option<Vec<u8>> {
        let (who, usage) = self.find(link)?;
        let instance = self.at_mut(who);
        let awaited = usage.of(instance).answered();
        if usage == Use::Hellos {
            instance.hello_heard_at = cx.now;
        }
        match (awaited, reply) {
            (Some(Awaited::Auth), Value::Error(error)) => self.warn_of_login(cx, who, &error),
            (Some(Awaited::Ping), Value::Error(error)) if error.starts_with("NOAUTH") => {
                instance.commands.close(cx);
                let waited = cx.since(instance.health.good_reply_at);
                if !self.awaits_proof(cx, who) {
                    self.warn_of_login(cx, who, &error);
                } else if waited > PROOF_WITHIN {
                    self.warn_of_login(cx, who, super::trust::UNPROVEN);
                }
            }
            (Some(Awaited::Subscribe), Value::Error(error)) => {
                instance.hellos.close(cx);
                self.warn_of_login(cx, who, &error);
            }
            (Some(Awaited::Subscribe), _) => instance.is_subscribed = true,
            (Some(Awaited::Ping), reply) => self.take_pong(cx, who, &reply),
            (Some(Awaited::Info(asked)), Value::Bulk(text)) => self.take_info(cx, who, asked, text),
            (Some(Awaited::Primary), reply) => self.take_referral(cx, who, &reply),
            (Some(Awaited::Reconfiguration), reply) => self.log_refusal(cx, who, &reply),
            (Some(Awaited::Opinion(about, epoch)), reply) if about == self.config_epoch => {
                self.take_opinion(cx, who, epoch, &reply);
            }
            (None, Value::Array(mut items)) if usage == Use::Hellos && items.len() == 3 => {
                return if let Value::Bulk(message) = items.pop()? { Some(message) } else { None };
            }
            _ => {}
        }
        None
    }
}
