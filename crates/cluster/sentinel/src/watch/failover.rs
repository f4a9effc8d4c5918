//! A failover that this Sentinel leads: it selects a replica, promotes it, and tells the others.

use super::election::Tally;
use super::servers::AFTER_NEW_ROLE;
use super::{Watch, Who};
use crate::context::Context;
use crate::info::Role;
use crate::instance::{Instance, Reconf, Report};
use crate::link::Awaited;
use crate::{Effect, Level};
use std::cmp::Reverse;
use tessera_slot::{Epoch, Millis};

/// A forced failover begins this long after its command, which is answered first; in milliseconds.
const FORCED_DELAY: u64 = 100;
/// How long the selection waits for a replica's offset, in milliseconds.
const OFFSET_TIMEOUT: u64 = 1000;
/// For how many periods of pings a replica's last reply counts.
const PING_PERIODS: u64 = 5;
/// A replica is too stale if it lost its primary so many times `down-after-milliseconds` earlier.
const STALE_FACTOR: u64 = 10;

/// The cause of a failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The primary is down.
    Automatic,
    /// The primary's process has ended, and `down-after-milliseconds` has not passed.
    Fast,
    /// SENTINEL FAILOVER, without an election.
    Forced,
    /// SENTINEL FAILOVER COORDINATED: the primary hands over, and no write is lost.
    Coordinated,
}

/// How far a failover has come. The number is the place of the selected replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Electing,
    Selecting,
    Promoting(usize),
    AwaitingPromotion(usize),
    Reconfiguring(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Failover {
    pub(crate) kind: Kind,
    pub(crate) epoch: Epoch,
    pub(crate) phase: Phase,
    /// When the phase began.
    since: Millis,
}

impl Failover {
    pub(crate) fn selected(&self) -> Option<usize> {
        match self.phase {
            Phase::Electing | Phase::Selecting => None,
            Phase::Promoting(at) | Phase::AwaitingPromotion(at) | Phase::Reconfiguring(at) => {
                Some(at)
            }
        }
    }
}

impl Instance {
    /// Whether it was told of the new primary, and has no link to it yet.
    pub(super) fn is_being_told(&self) -> bool {
        matches!(self.reconf, Reconf::Sent(_) | Reconf::InProgress)
    }

    /// Whether its last INFO was asked for at this moment or later.
    fn has_reported_since(&self, moment: Millis) -> bool {
        self.report.times.is_some_and(|(asked, _)| asked >= moment)
    }
}

impl Watch {
    pub(crate) fn begin_failover(&mut self, cx: &mut Context, kind: Kind) {
        let epoch = Epoch(cx.epoch.0 + 1);
        self.failover = Some(Failover { kind, epoch, phase: Phase::Electing, since: cx.now });
        self.raise_epoch(cx, epoch);
        self.event(cx, Level::Warning, "+try-failover", Who::Primary);
        self.vote(cx, &cx.id.clone(), epoch);
        self.hold(cx);
    }

    /// Takes the steps of a failover that are due.
    pub(super) fn lead(&mut self, cx: &mut Context) {
        while let Some(failover) = self.failover {
            if let Some(event) = self.reason_to_abort(cx, failover) {
                self.abort(cx, event);
                return;
            }
            let next = match failover.phase {
                Phase::Electing => self.await_election(cx, failover),
                Phase::Selecting => self.select(cx, failover),
                Phase::Promoting(at) => self.promote(cx, failover, at),
                Phase::AwaitingPromotion(at) => self.await_promotion(cx, failover, at),
                Phase::Reconfiguring(at) => return self.reconfigure(cx, failover, at),
            };
            let Some(phase) = next else { return };
            self.failover = Some(Failover { phase, since: cx.now, ..failover });
        }
    }

    /// The event that ends a failover early: the primary is back, or a fast promotion has failed.
    fn reason_to_abort(&self, cx: &Context, failover: Failover) -> Option<&'static str> {
        let is_committed = match failover.phase {
            Phase::Electing | Phase::Selecting | Phase::Promoting(_) => false,
            Phase::AwaitingPromotion(at) => {
                self.replicas[at].report.role == Role::Primary
                    || cx.since(failover.since) <= OFFSET_TIMEOUT
            }
            Phase::Reconfiguring(_) => true,
        };
        if is_committed || matches!(failover.kind, Kind::Forced | Kind::Coordinated) {
            return None;
        }
        if !self.primary.is_down() {
            return Some("-failover-abort-master-is-back");
        }
        let replica = &self.replicas[failover.selected()?];
        let has_failed = replica.is_gone()
            || replica.is_down()
            || replica.has_reported_since(failover.since.plus(OFFSET_TIMEOUT));
        (failover.kind == Kind::Fast && has_failed).then_some("-failover-abort-slave-timeout")
    }

    fn abort(&mut self, cx: &mut Context, event: &'static str) -> Option<Phase> {
        self.event(cx, Level::Warning, event, Who::Primary);
        self.failover = None;
        None
    }

    fn await_election(&mut self, cx: &mut Context, failover: Failover) -> Option<Phase> {
        let waited = cx.since(failover.since);
        let tally = match failover.kind {
            Kind::Forced if waited < FORCED_DELAY => return None,
            Kind::Forced => Tally::Won,
            _ => self.tally(cx, failover.epoch),
        };
        let timeout = cx.periods.election_timeout.min(self.settings.failover_timeout);
        // Votes from before a halt of this process are too old to act on.
        if tally != Tally::Won || waited > timeout && failover.kind != Kind::Forced {
            match tally {
                Tally::Open if waited <= timeout => return None,
                Tally::Split => self.retry_soon(cx),
                // Nobody has heard of this election.
                Tally::Open if cx.is_unsaved => self.retry_soon(cx),
                _ => {}
            }
            return self.abort(cx, "-failover-abort-not-elected");
        }
        self.event(cx, Level::Warning, "+elected-leader", Who::Primary);
        if cx.crashes.after_election {
            cx.effects.push(Effect::Crash);
        }
        self.event(cx, Level::Warning, "+failover-state-select-slave", Who::Primary);
        self.replicas.iter_mut().for_each(|replica| replica.report.asked_at = None);
        Some(Phase::Selecting)
    }

    fn select(&mut self, cx: &mut Context, failover: Failover) -> Option<Phase> {
        let is_awaited = |replica: &Instance| {
            replica.commands.is_up()
                && !replica.is_down()
                && !(replica.is_connected() && replica.has_reported_since(failover.since))
        };
        let best = self.best_replica(cx, failover.kind);
        // A better replica may still be reading the rest of its link.
        let skips_better =
            failover.kind == Kind::Fast && best != self.best_replica(cx, Kind::Automatic);
        let is_open = skips_better || self.replicas.iter().any(is_awaited);
        if is_open && cx.since(failover.since) < OFFSET_TIMEOUT {
            return None;
        }
        let Some(at) = best else {
            return self.abort(cx, "-failover-abort-no-good-slave");
        };
        self.event(cx, Level::Warning, "+selected-slave", Who::Replica(at));
        self.event(cx, Level::Notice, "+failover-state-send-slaveof-noone", Who::Replica(at));
        Some(Phase::Promoting(at))
    }

    /// The replica to promote: by priority, then by offset, then by run id.
    pub(crate) fn best_replica(&self, cx: &Context, kind: Kind) -> Option<usize> {
        let down_since = self.primary.health.down_since;
        let recent = cx.periods.ping.saturating_mul(PING_PERIODS);
        let info_limit = down_since.map_or(cx.periods.info.saturating_mul(3), |_| recent);
        let link_limit = (self.settings.down_after.saturating_mul(STALE_FACTOR))
            .saturating_add(down_since.map_or(0, |since| cx.since(since)));
        // An earlier leader has promoted it, and clients may have written to it.
        let is_promoted = |report: &Report| {
            report.role == Role::Primary
                && report.info.offset > 0
                && down_since.is_some_and(|since| report.role_since >= since)
        };
        let is_fit = |replica: &Instance| {
            let info = &replica.report.info;
            !replica.is_down()
                && replica.is_connected()
                && cx.since(replica.health.good_reply_at) <= recent
                && replica.info_age(cx).is_some_and(|age| age <= info_limit)
                && info.priority != 0
                && (info.link_down_seconds.max(0) as u64).saturating_mul(1000) <= link_limit
                && (kind != Kind::Coordinated || info.is_link_up)
                && (kind != Kind::Fast
                    || is_promoted(&replica.report)
                    || self.was_connected_until_end(replica))
        };
        let fit = self.replicas.iter().enumerate().filter(|(_, replica)| is_fit(replica));
        let best = fit.min_by_key(|(_, Instance { report, id, .. })| {
            let standing = match report.role {
                Role::Primary if is_promoted(report) => 0,
                Role::Replica if report.info.link_down_seconds >= 0 => 1,
                // It has restarted, or is a former primary. It may lack anything.
                _ => 2,
            };
            (standing, report.info.priority, Reverse(report.info.offset), id)
        });
        best.map(|(at, _)| at)
    }

    /// How long the primary pauses writes in a coordinated failover, in milliseconds.
    fn pause(&self) -> u64 {
        self.settings.down_after.min(self.settings.failover_timeout)
    }

    fn promote(&mut self, cx: &mut Context, failover: Failover, at: usize) -> Option<Phase> {
        if cx.since(failover.since) > self.settings.failover_timeout {
            return self.abort(cx, "-failover-abort-slave-timeout");
        }
        let is_sent = if failover.kind == Kind::Coordinated {
            let (address, time) = (self.replicas[at].address.clone(), self.pause().to_string());
            // The primary knows the replica by the host that its INFO lists.
            let listed = self.primary.report.info.replicas.iter().find(|(host, port)| {
                cx.resolve(host, *port).is_some_and(|listed| listed.is(&address))
            });
            let host = listed.map_or(address.host.clone(), |(host, _)| host.clone());
            let hand_over = ["FAILOVER", "TO", &host, &address.port.to_string(), "TIMEOUT", &time];
            self.transact(cx, Who::Primary, &[&["CLIENT", "PAUSE", &time, "WRITE"], &hand_over])
        } else {
            self.set_primary(cx, Who::Replica(at), None)
        };
        is_sent.then(|| {
            self.event(cx, Level::Notice, "+failover-state-wait-promotion", Who::Replica(at));
            Phase::AwaitingPromotion(at)
        })
    }

    fn await_promotion(
        &mut self,
        cx: &mut Context,
        failover: Failover,
        at: usize,
    ) -> Option<Phase> {
        let (replica, is_coordinated) = (&self.replicas[at], failover.kind == Kind::Coordinated);
        if replica.report.role != Role::Primary || !replica.has_reported_since(failover.since) {
            let timeout = match is_coordinated {
                true => self.pause().saturating_add(OFFSET_TIMEOUT),
                false => self.settings.failover_timeout,
            };
            if cx.since(failover.since) <= timeout {
                return None;
            }
            if is_coordinated && self.primary.commands.has_room() {
                self.send(cx, Who::Primary, Awaited::Nothing, &["FAILOVER", "ABORT"]);
            }
            return self.abort(cx, "-failover-abort-slave-timeout");
        }
        if self.config_epoch > failover.epoch {
            // A later failover has kept the primary.
            return self.abort(cx, "-failover-abort-not-elected");
        }
        (self.config_epoch, cx.is_unsaved) = (failover.epoch, true);
        self.event(cx, Level::Warning, "+promoted-slave", Who::Replica(at));
        if cx.crashes.after_promotion {
            cx.effects.push(Effect::Crash);
        }
        self.event(cx, Level::Warning, "+failover-state-reconf-slaves", Who::Primary);
        self.call_reconfig_script(cx, "leader", at);
        self.all().for_each(|who| self.at_mut(who).hello_sent_at = None);
        if is_coordinated {
            let commands = [&AFTER_NEW_ROLE[..], &[&["CLIENT", "UNPAUSE"]]].concat();
            self.transact(cx, Who::Primary, &commands);
            self.transact(cx, Who::Replica(at), &commands);
        }
        self.depose_primary(at);
        Some(Phase::Reconfiguring(at))
    }

    /// Points the other replicas to the promoted one, `parallel-syncs` at a time.
    fn reconfigure(&mut self, cx: &mut Context, failover: Failover, promoted: usize) {
        let address = self.replicas[promoted].address.clone();
        let others = (0..self.replicas.len()).filter(move |at| *at != promoted);
        others.clone().for_each(|at| self.note_progress(cx, at, promoted));
        let is_late = cx.since(failover.since) > self.settings.failover_timeout;
        if is_late {
            self.event(cx, Level::Warning, "+failover-end-for-timeout", Who::Primary);
        }
        let is_awaited = |replica: &Instance| !replica.is_down() && !replica.is_gone();
        for at in others.clone() {
            let busy = self.replicas.iter().filter(|it| it.is_being_told() && is_awaited(it));
            let has_turn = is_late || (busy.count() as u64) < self.settings.parallel_syncs;
            if has_turn
                && self.replicas[at].reconf == Reconf::NotSent
                && self.set_primary(cx, Who::Replica(at), Some(&address))
            {
                self.replicas[at].reconf = Reconf::Sent(cx.now);
                let kind = if is_late { "+slave-reconf-sent-be" } else { "+slave-reconf-sent" };
                self.event(cx, Level::Notice, kind, Who::Replica(at));
            }
        }
        let mut awaited = others.map(|at| &self.replicas[at]).filter(|it| is_awaited(it));
        let is_done = awaited.all(|replica| replica.reconf == Reconf::Done);
        // The next failover can begin only when this one has ended.
        if is_late || is_done || !is_awaited(&self.replicas[promoted]) {
            self.end_failover(cx);
        }
    }

    fn note_progress(&mut self, cx: &mut Context, at: usize, promoted: usize) {
        let who = Who::Replica(at);
        if let Reconf::Sent(since) = self.replicas[at].reconf {
            if self.follows(cx, who, &self.replicas[promoted].address) == Some(true) {
                self.replicas[at].reconf = Reconf::InProgress;
                self.event(cx, Level::Notice, "+slave-reconf-inprog", who);
            } else if cx.since(since) > cx.periods.replica_reconf_timeout {
                self.replicas[at].reconf = Reconf::Done;
                self.event(cx, Level::Notice, "-slave-reconf-sent-timeout", who);
            }
        }
        let replica = &mut self.replicas[at];
        if replica.reconf == Reconf::InProgress && replica.report.info.is_link_up {
            replica.reconf = Reconf::Done;
            self.event(cx, Level::Notice, "+slave-reconf-done", who);
        }
    }

    /// Ends a failover whose replica is promoted.
    pub(super) fn end_failover(&mut self, cx: &mut Context) {
        if let Who::Replica(promoted) = self.serving() {
            self.event(cx, Level::Warning, "+failover-end", Who::Primary);
            self.switch_to(cx, promoted);
        }
    }
}
