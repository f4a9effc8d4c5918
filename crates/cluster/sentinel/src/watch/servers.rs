//! The replies of servers to INFO, and the commands that change their roles.

use super::{Phase, Watch, Who};
use crate::Level;
use crate::address::Address;
use crate::context::Context;
use crate::info::{Info, Role};
use crate::link::Awaited;
use tessera_resp::Value;
use tessera_slot::Millis;

/// How often INFO is asked for while something is amiss, in milliseconds.
const INFO_IN_DOUBT: u64 = 1000;
/// The same while a failover of this Sentinel waits for that server.
const INFO_IN_FAILOVER: u64 = 100;
/// For how many periods of hellos a second primary is left alone. A hello may say that it is right.
const HELLOS_BEFORE_DEMOTION: u64 = 4;

impl Watch {
    pub(super) fn is_info_due(&self, cx: &Context, who: Who) -> bool {
        let instance = self.at(who);
        let (report, phase) = (&instance.report, self.failover.as_ref().map(|it| it.phase));
        let is_amiss = self.primary.is_down()
            || phase.is_some()
            || report.role == Role::Primary
            || !report.info.is_link_up
            || self.has_claim(cx, instance);
        let period = match (who, phase) {
            (Who::Replica(at), Some(Phase::AwaitingPromotion(promoted))) if at == promoted => {
                INFO_IN_FAILOVER
            }
            (Who::Replica(_), Some(Phase::Reconfiguring(_))) if instance.is_being_told() => {
                INFO_IN_FAILOVER
            }
            (Who::Replica(_), _) if self.awaits_link_reports(cx) => INFO_IN_FAILOVER,
            (Who::Replica(_), _) if is_amiss => INFO_IN_DOUBT,
            // Replicas that start with their primary are found soon.
            (Who::Primary, _) if cx.since(report.role_since) < cx.periods.info => INFO_IN_DOUBT,
            _ => cx.periods.info,
        };
        let is_awaited = instance.commands.awaits(|it| matches!(it, Awaited::Info(_)));
        report.asked_at.is_none()
            || !is_awaited && cx.is_due(report.asked_at, period.min(cx.periods.info))
    }

    pub(super) fn take_info(&mut self, cx: &mut Context, who: Who, asked: Millis, text: Vec<u8>) {
        let info = Info::parse(&text);
        let Some(role) = info.role else { return };
        if let Some(id) = info.run_id.clone() {
            let instance = self.at_mut(who);
            let before = std::mem::replace(&mut instance.id, id);
            if !before.is_empty() && before != instance.id {
                instance.health.rebooted_at = Some(cx.now);
                instance.report.info.offset = 0;
                instance.doubt_address(cx);
                self.event(cx, Level::Notice, "+reboot", who);
            }
        }
        if self.at(who).awaits_lookup {
            return;
        }
        if role == Role::Replica {
            self.at_mut(who).demotion = None;
        }
        let report = &mut self.at_mut(who).report;
        report.note_link(&info, asked);
        let has_new_role = report.role != role;
        let has_changed = report.info.primary != info.primary
            || report.info.is_failing_over != info.is_failing_over;
        if has_new_role || has_changed {
            report.settled_since = cx.now;
        }
        // A primary's INFO has no priority and no offset of a replica. The last ones still hold.
        let Info { priority, offset, .. } =
            if role == Role::Replica { &info } else { &report.info };
        report.info = Info { priority: *priority, offset: *offset, ..info };
        (report.text, report.times) = (Some(text), Some((asked, cx.now)));
        if has_new_role {
            (report.role, report.role_since) = (role, cx.now);
            let is_expected = (who == Who::Primary) == (role == Role::Primary);
            let kind = if is_expected { "+role-change" } else { "-role-change" };
            let more = format!("new reported role is {}", role.name());
            self.event_with(cx, (Level::Verbose, kind), who, &more);
        }
        if who == Who::Primary {
            for (host, port) in self.primary.report.info.replicas.clone() {
                if let Some(address) = cx.resolve(&host, port) {
                    self.add_replica(cx, address);
                }
            }
        }
        if let Who::Replica(at) = who
            && !self.confirm_claim(cx, at)
            && cx.tilt_since.is_none()
        {
            self.correct(cx, at);
        }
    }

    /// Whether a server's INFO names this address as its primary; `None`: a name is not resolved.
    pub(super) fn follows(&self, cx: &mut Context, who: Who, primary: &Address) -> Option<bool> {
        let report = &self.at(who).report;
        let (host, port) = &report.info.primary;
        let named = Address::new(host, *port);
        if report.role == Role::Primary || *port != primary.port {
            Some(false)
        } else if named.is(primary) || !named.has_name() || !cx.globals.resolves_hostnames {
            Some(named.is(primary))
        } else {
            cx.resolve(host, *port).map(|named| named.is(primary))
        }
    }

    /// Points a replica to the primary, if it has followed none or another one for a while.
    fn correct(&mut self, cx: &mut Context, at: usize) {
        let (who, primary) = (Who::Replica(at), &self.primary);
        let is_sure = self.failover.is_none()
            && self.unwatched_primary(cx).is_none()
            && !primary.is_down()
            && primary.commands.is_up()
            && primary.report.role == Role::Primary
            && primary.info_age(cx).is_some_and(|age| age < cx.periods.info.saturating_mul(2))
            && !self.replicas.iter().any(|replica| self.has_claim(cx, replica));
        let (report, address) = (&self.at(who).report, primary.address.clone());
        let (kind, wait) = match report.role {
            Role::Primary => {
                ("+convert-to-slave", cx.periods.publish.saturating_mul(HELLOS_BEFORE_DEMOTION))
            }
            // The leader of a failover may take this long to tell all replicas.
            Role::Replica => ("+fix-slave-config", self.settings.failover_timeout),
        };
        let is_settled = cx.since(report.settled_since.max(primary.report.settled_since)) > wait;
        if is_sure
            && is_settled
            && !self.at(who).is_down()
            && (report.info.is_failing_over == Some(true)
                || self.follows(cx, who, &address) == Some(false))
            && self.set_primary(cx, who, Some(&address))
        {
            self.at_mut(who).report.settled_since = cx.now;
            self.event(cx, Level::Notice, kind, who);
        }
    }

    /// Has a server follow an address, or nobody. False if its link takes no commands now.
    pub(super) fn set_primary(&mut self, cx: &mut Context, who: Who, to: Option<&Address>) -> bool {
        let (host, port) = match to {
            Some(address) => (cx.host_of(address), address.port.to_string()),
            None => ("NO".to_owned(), "ONE".to_owned()),
        };
        let is_failing_over = self.at(who).report.info.is_failing_over == Some(true);
        let abort = is_failing_over.then_some(&["FAILOVER", "ABORT"][..]);
        let follow = ["SLAVEOF", &host, &port];
        let commands = abort.into_iter().chain([&follow[..]]).chain(AFTER_NEW_ROLE);
        self.transact(cx, who, &commands.collect::<Vec<_>>())
    }

    /// Sends a transaction, with INFO soon behind it. False if the link takes no commands now.
    pub(super) fn transact(&mut self, cx: &mut Context, who: Who, commands: &[&[&str]]) -> bool {
        if !self.at(who).commands.has_room() || self.at(who).awaits_lookup {
            return false;
        }
        for words in [&["MULTI"][..]].iter().chain(commands).chain(&[&["EXEC"][..]]) {
            self.send(cx, who, Awaited::Reconfiguration, words);
        }
        self.at_mut(who).report.asked_at = None;
        true
    }

    /// Logs the errors in a reply to a transaction's command, such as a missing right.
    pub(super) fn log_refusal(&self, cx: &mut Context, who: Who, reply: &Value) {
        let (level, replies) = match reply {
            // A server without a file cannot rewrite it.
            Value::Array(replies) => (Level::Notice, &replies[..]),
            reply => (Level::Warning, std::slice::from_ref(reply)),
        };
        for reply in replies.iter().take(AFTER_NEW_ROLE.len() + 2) {
            if let Value::Error(error) = reply {
                // A demotion is repeated until the server has loaded its data.
                let is_expected = error.starts_with("LOADING") || error.starts_with("EXECABORT");
                let level = if is_expected { Level::Verbose } else { level };
                cx.log(level, format!("A command to {} failed: {error}", self.describe(cx, who)));
            }
        }
    }
}

/// A new role outlasts a restart, and clients must ask a Sentinel again.
pub(super) const AFTER_NEW_ROLE: [&[&str]; 3] = [
    &["CONFIG", "REWRITE"],
    &["CLIENT", "KILL", "TYPE", "normal"],
    &["CLIENT", "KILL", "TYPE", "pubsub"],
];
