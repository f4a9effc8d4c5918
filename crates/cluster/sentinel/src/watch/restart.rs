//! A primary whose process has ended may be back with its data a moment later.
//!
//! Before `down-after-milliseconds` has passed, only a replica that was connected until the end may
//! replace it. A primary that returns after it was replaced is demoted at once.

use super::{Kind, Watch, Who};
use crate::Level;
use crate::context::Context;
use crate::info::Role;
use crate::instance::{Demotion, Instance};
use crate::link::Awaited;

/// The connections of a process that ends are closed within this many milliseconds.
const CLOSED_WITHIN: u64 = 200;
/// A connected replica reports the loss of its link within this many milliseconds.
const REPORTED_WITHIN: u64 = 3000;
/// A demotion is repeated this often, in milliseconds. A server refuses it while it loads its data.
const DEMOTE_EVERY: u64 = 250;
/// After so many periods of pings without a reply, this Sentinel may have missed a failover.
const IN_TOUCH_PERIODS: u64 = 3;

impl Watch {
    /// Whether the primary has hung up, and its time to return is not over.
    pub(super) fn may_be_restarting(&self, cx: &Context) -> bool {
        cx.globals.fast_failover
            && self.primary.health.hung_up_at.is_some()
            && !self.has_timed_out(cx, Who::Primary)
    }

    /// Whether the replicas are about to show if their links have ended with the primary.
    pub(super) fn awaits_link_reports(&self, cx: &Context) -> bool {
        self.may_be_restarting(cx)
            && self.primary.health.hung_up_at.is_some_and(|at| cx.since(at) <= REPORTED_WITHIN)
    }

    pub(super) fn was_connected_until_end(&self, replica: &Instance) -> bool {
        let Some(end) = self.primary.health.hung_up_at else { return false };
        let ends_with_primary = replica.report.link_lost_at.is_some_and(|lost| {
            end.since(lost) <= CLOSED_WITHIN && lost.since(end) <= REPORTED_WITHIN
        });
        ends_with_primary && replica.report.info.primary.1 == self.primary.address.port
    }

    /// Whether a failover must wait for the timeout, since no replica may take the fast path.
    pub(super) fn awaits_restart(&self, cx: &Context) -> bool {
        self.may_be_restarting(cx) && self.best_replica(cx, Kind::Fast).is_none()
    }

    /// A replica has taken the primary's place.
    pub(super) fn depose_primary(&mut self, promoted: usize) {
        self.primary.demotion = Some(Demotion::default());
        self.primary.report.asked_at = None;
        self.replicas[promoted].demotion = None;
    }

    /// Demotes a replaced primary without the usual wait for hellos.
    pub(super) fn demote_if_deposed(&mut self, cx: &mut Context, who: Who) {
        let Some(demotion) = self.at(who).demotion else { return };
        if !self.is_in_touch(cx) {
            // It may have been promoted again meanwhile.
            self.at_mut(who).demotion = None;
            return;
        }
        let server = self.at(who);
        let successor = self.at(self.serving());
        let has_reported = server.report.times.is_some_and(|(asked, _)| {
            server.report.asked_at == Some(asked)
                && !server.commands.awaits(|it| matches!(it, Awaited::Info(_)))
        });
        let is_settled = successor.commands.is_up()
            && successor.report.role == Role::Primary
            && (self.failover.is_none() || self.serving() != Who::Primary)
            && !self.replicas.iter().any(|replica| self.has_claim(cx, replica));
        if !has_reported || !is_settled || !cx.is_due(demotion.sent_at, DEMOTE_EVERY) {
            return;
        }
        let address = successor.address.clone();
        if self.set_primary(cx, who, Some(&address)) {
            self.at_mut(who).demotion = Some(Demotion { sent_at: Some(cx.now) });
            if demotion.sent_at.is_none() {
                self.event(cx, Level::Notice, "+convert-to-slave", who);
            }
        }
    }

    /// Whether the serving primary and a majority of the Sentinels have replied recently.
    fn is_in_touch(&self, cx: &mut Context) -> bool {
        let (now, limit) = (cx.now, cx.periods.ping.saturating_mul(IN_TOUCH_PERIODS));
        let replies = |it: &Instance| !it.is_down() && now.since(it.health.good_reply_at) <= limit;
        let counts = |who: &Who| replies(self.at(*who)) && !self.awaits_proof(cx, *who);
        let sentinels = 1 + (0..self.peers.len()).map(Who::Peer).filter(counts).count() as u64;
        cx.tilt_since.is_none() && replies(self.at(self.serving())) && sentinels >= self.majority()
    }
}
