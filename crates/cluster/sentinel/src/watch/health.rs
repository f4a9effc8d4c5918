//! An instance is down in this Sentinel's own view (SDOWN), or by a quorum of Sentinels (ODOWN).

use super::{Watch, Who};
use crate::Level;
use crate::context::Context;
use crate::info::Role;
use crate::link::Awaited;
use tessera_resp::Value;

/// For how many periods of asking another Sentinel's opinion counts.
const OPINION_PERIODS: u64 = 5;

impl Watch {
    pub(super) fn take_pong(&mut self, cx: &mut Context, who: Who, reply: &Value) {
        let (Value::Simple(text) | Value::Error(text)) = reply else { return };
        let instance = self.at_mut(who);
        let health = &mut instance.health;
        health.any_reply_at = cx.now;
        if ["PONG", "LOADING", "MASTERDOWN"].iter().any(|word| text.starts_with(word)) {
            (health.good_reply_at, health.unanswered_since) = (cx.now, None);
            health.hung_up_at = None;
            health.rebooted_at.take_if(|_| text.starts_with("PONG"));
            instance.has_login_warning &= who.is_server() && !instance.is_subscribed;
            if who == Who::Primary && !self.primary.is_down() {
                self.shorten_hold(cx);
            }
        } else if text.starts_with("BUSY")
            && health.down_since.is_some()
            && !std::mem::replace(&mut health.was_told_to_kill_script, true)
        {
            self.send(cx, who, Awaited::Nothing, &["SCRIPT", "KILL"]);
        }
    }

    /// Whether an instance is down by the timers, as it would be without fast failover.
    pub(super) fn has_timed_out(&self, cx: &Context, who: Who) -> bool {
        let (instance, settings) = (self.at(who), &self.settings);
        let (health, report) = (&instance.health, &instance.report);
        let lost_at = (!instance.commands.is_up()).then_some(health.good_reply_at);
        let silent_since = health.unanswered_since.or(lost_at);
        if silent_since.is_some_and(|since| cx.since(since) > settings.down_after) {
            return true;
        }
        if who != Who::Primary {
            return false;
        }
        let as_replica = settings.down_after.saturating_add(cx.periods.info.saturating_mul(2));
        let loads_too_long =
            |since| settings.reboot_down_after != 0 && cx.since(since) > settings.reboot_down_after;
        report.role == Role::Replica && cx.since(report.role_since) > as_replica
            || health.rebooted_at.is_some_and(loads_too_long)
    }

    pub(super) fn judge(&mut self, cx: &mut Context, who: Who) {
        let is_gone = who == Who::Primary && cx.globals.fast_failover && self.primary.is_gone();
        let is_down = is_gone || self.has_timed_out(cx, who);
        let instance = self.at_mut(who);
        if is_down == instance.is_down() {
            return;
        }
        instance.health.down_since = is_down.then_some(cx.now);
        instance.health.was_told_to_kill_script = false;
        instance.report.settled_since = cx.now;
        self.event(cx, Level::Warning, if is_down { "+sdown" } else { "-sdown" }, who);
        if is_gone && self.awaits_restart(cx) {
            let text = format!(
                "No replica of {} is known to have been connected until its primary ended. Without \
                 one, a failover waits for down-after-milliseconds.",
                self.name
            );
            cx.log(Level::Notice, text);
        }
        if who == Who::Primary {
            for peer in &mut self.peers {
                (peer.opinion.asked_at, peer.opinion.down_at) = (None, None);
            }
        }
    }

    pub(super) fn count_opinions(&mut self, cx: &mut Context) {
        let valid_for = cx.periods.ask.saturating_mul(OPINION_PERIODS);
        for peer in &mut self.peers {
            peer.opinion.down_at.take_if(|at| cx.since(*at) > valid_for);
        }
        let count = 1 + self.peers.iter().filter(|peer| peer.opinion.down_at.is_some()).count();
        let quorum = self.settings.quorum;
        let is_agreed = self.primary.is_down() && count as u64 >= quorum;
        if is_agreed == self.agreed_down_since.is_some() {
            return;
        }
        self.agreed_down_since = is_agreed.then_some(cx.now);
        if is_agreed {
            let more = format!("#quorum {count}/{quorum}");
            self.event_with(cx, (Level::Warning, "+odown"), Who::Primary, &more);
        } else {
            self.event(cx, Level::Warning, "-odown", Who::Primary);
        }
    }
}
