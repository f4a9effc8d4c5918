//! The whole Sentinel: it passes each event to the watch that it concerns.

use crate::context::Context;
use crate::hello::{Hello, Origin};
use crate::watch::{PeerChange, Watch};
use crate::{Effect, Event, Level, LinkId, Status, Voucher, scripts};
use std::collections::BTreeMap;
use std::net::IpAddr;
use tessera_slot::Millis;

/// How often [`Event::Tick`] is due, in milliseconds.
pub const TICK: u64 = 50;

/// The state of a Sentinel.
#[derive(Debug)]
pub struct Sentinel {
    pub(crate) cx: Context,
    /// By their numbers, which their links have too.
    pub(crate) watches: BTreeMap<u64, Watch>,
    pub(crate) tilts: u64,
    /// Whether it has had an event or a command. The time before the first is no gap.
    pub(crate) has_begun: bool,
}

impl Sentinel {
    /// Takes an event. `now` is of a clock that runs on while the process is halted.
    pub fn handle(&mut self, now: Millis, event: Event) {
        self.advance(now);
        match event {
            Event::Tick => {
                self.cx.names.forget_unused(now);
                self.step_all();
            }
            Event::Saved => {
                self.cx.is_unsaved = false;
                self.step_all();
            }
            Event::Connected { link, local } => {
                self.at_link(link, |watch, cx| watch.connected(cx, link, local));
            }
            Event::Closed(link, end) => {
                self.at_link(link, |watch, cx| watch.closed(cx, link, &end));
            }
            Event::Reply(link, reply) => {
                let message = self.at_link(link, |watch, cx| watch.take_reply(cx, link, reply));
                if let Some(message) = message.flatten() {
                    self.take_hello(&message, Origin::Server);
                }
            }
            Event::Resolved(host, ips) => self.resolved(&host, &ips),
            Event::ScriptStarted(job, pid) => scripts::started(&mut self.cx, job, pid),
            Event::ScriptEnded { job, code, signal } => {
                scripts::ended(&mut self.cx, job, code, signal);
            }
        }
    }

    /// The password with which Sentinels log in to each other; empty if there is none.
    pub fn peer_password(&self) -> &[u8] {
        self.cx.peer_password()
    }

    /// Notes whether the client of the next command has logged in as Sentinels do: as a user with
    /// that password, or in any way if there is none. Its hello then proves its address.
    pub fn set_client_trusted(&mut self, is_trusted: bool) {
        self.cx.is_client_trusted = is_trusted;
    }

    /// The effects since the last call, in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.cx.effects)
    }

    /// Whether the file lacks a change. This Sentinel asks for no votes until it is saved.
    pub fn is_unsaved(&self) -> bool {
        self.cx.is_unsaved
    }

    /// The id that other Sentinels know this one by.
    pub fn id(&self) -> &str {
        &self.cx.id
    }

    /// The figures of INFO.
    pub fn status(&self) -> Status {
        let cx = &self.cx;
        Status {
            primaries: self.watches.values().map(|watch| watch.status(cx)).collect(),
            tilt_seconds: cx.tilt_since.map(|since| cx.since(since) / 1000),
            tilts: self.tilts,
            running_scripts: cx.scripts.running(),
            queued_scripts: cx.scripts.jobs.len(),
            simulated_failures: u8::from(cx.crashes.after_election)
                | u8::from(cx.crashes.after_promotion) << 1,
        }
    }

    /// Sets the time. After a gap, silence says nothing of the others: that is TILT mode.
    pub(crate) fn advance(&mut self, now: Millis) {
        let cx = &mut self.cx;
        let has_jumped = now < cx.now || now.since(cx.now) > cx.periods.tilt_trigger;
        cx.now = now;
        if std::mem::replace(&mut self.has_begun, true) && has_jumped {
            (cx.tilt_since, self.tilts) = (Some(now), self.tilts + 1);
            cx.announce(Level::Warning, "+tilt", "#tilt mode entered".to_owned());
        } else if cx.tilt_since.is_some_and(|since| now.since(since) >= cx.periods.tilt) {
            cx.tilt_since = None;
            cx.announce(Level::Warning, "-tilt", "#tilt mode exited".to_owned());
        }
    }

    fn step_all(&mut self) {
        self.watches.values_mut().for_each(|watch| watch.step(&mut self.cx));
        scripts::run(&mut self.cx);
    }

    fn at_link<T>(
        &mut self,
        link: LinkId,
        take: impl FnOnce(&mut Watch, &mut Context) -> T,
    ) -> Option<T> {
        let watch = self.watches.get_mut(&link.watch)?;
        let result = take(watch, &mut self.cx);
        watch.step(&mut self.cx);
        Some(result)
    }

    pub(crate) fn named(&mut self, name: &[u8]) -> Option<(&mut Watch, &mut Context)> {
        let watch = self.watches.values_mut().find(|watch| watch.name.as_bytes() == name)?;
        Some((watch, &mut self.cx))
    }

    pub(crate) fn take_hello(&mut self, message: &[u8], origin: Origin) {
        if let Some(voucher) = Voucher::parse(message)
            && let Some((watch, cx)) = self.named(voucher.name.as_bytes())
        {
            return watch.take_voucher(cx, voucher);
        }
        let Some(hello) = Hello::parse(message).filter(|it| it.id != self.cx.id) else { return };
        let Some((watch, cx)) = self.named(hello.name.as_bytes()) else { return };
        let change = watch.take_hello(cx, &hello, origin);
        watch.step(cx);
        let (cx, watches) = (&mut self.cx, self.watches.values_mut());
        match change {
            None => {}
            Some(PeerChange::Replaced(id)) => watches.for_each(|watch| watch.forget_peer(cx, &id)),
            Some(PeerChange::Moved(address)) => {
                let moved = watches.filter_map(|watch| watch.move_peer(cx, &hello.id, &address));
                let count = moved.count();
                if let Some((watch, cx)) = self.named(hello.name.as_bytes()) {
                    watch.note_moves(cx, &hello.id, count);
                }
            }
        }
    }

    fn resolved(&mut self, host: &str, ips: &[IpAddr]) {
        let ip = self.cx.names.take(host, ips, self.cx.now);
        self.watches.values_mut().for_each(|watch| watch.resolved(&mut self.cx, host, ip));
    }
}
