//! Finds the Sentinel that leads a failover.
//!
//! Each Sentinel has one vote for a primary in an epoch, and saves it before it tells it. The
//! leader needs a majority of all known Sentinels, and the quorum.

use super::{Kind, Phase, Watch, Who};
use crate::Level;
use crate::address::Address;
use crate::context::Context;
use crate::info::Role;
use crate::instance::{Instance, Vote};
use crate::link::Awaited;
use tessera_resp::Value;
use tessera_slot::Epoch;

/// Sentinels stand in the order of their ids, so many milliseconds apart. That avoids split votes.
const TURN: u64 = 250;
/// How often the others are asked just after the primary went down, in milliseconds.
const QUICK_ASK: u64 = 100;
/// The longest random pause after an election that nobody has won, in milliseconds.
const RETRY_WITHIN: u64 = 1000;
/// How long an attempt at a fast failover keeps others from beginning, in milliseconds.
const FAST_HOLD: u64 = 4000;

/// How an election stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tally {
    Open,
    Won,
    /// Another Sentinel may have won.
    Lost,
    /// Nobody can win.
    Split,
}

impl Watch {
    /// The votes that a leader needs.
    pub(crate) fn majority(&self) -> u64 {
        (self.peers.len() as u64).div_ceil(2) + 1
    }

    /// No failover begins here for as long as another one may take.
    pub(super) fn hold(&mut self, cx: &mut Context) {
        let mut wait = self.settings.failover_timeout.saturating_mul(2);
        if self.may_be_restarting(cx) {
            wait = wait.min(FAST_HOLD);
        }
        self.holds_until = cx.now.plus(wait).plus(cx.random_below(RETRY_WITHIN));
    }

    /// The primary is well, so the last attempt must not delay the response to its next failure.
    pub(super) fn shorten_hold(&mut self, cx: &Context) {
        self.holds_until = self.holds_until.min(cx.now.plus(RETRY_WITHIN));
    }

    pub(super) fn retry_soon(&mut self, cx: &mut Context) {
        self.holds_until = cx.now.plus(TURN + cx.random_below(RETRY_WITHIN));
    }

    pub(super) fn stand_if_due(&mut self, cx: &mut Context) {
        let Some(since) = self.agreed_down_since.filter(|_| self.failover.is_none()) else {
            return;
        };
        if self.unwatched_primary(cx).is_some() {
            // The primary has been replaced already. A failover would make a second one.
            return;
        }
        let is_ahead = |peer: &&Instance| peer.id < cx.id && peer.commands.is_up();
        let turn = self.peers.iter().filter(is_ahead).count() as u64 * TURN;
        if cx.since(since) >= turn && cx.now >= self.holds_until && !self.awaits_restart(cx) {
            let kind = if self.may_be_restarting(cx) { Kind::Fast } else { Kind::Automatic };
            self.begin_failover(cx, kind);
        }
    }

    /// Votes for a candidate, unless this Sentinel has voted in that epoch or a later one.
    pub(super) fn vote(&mut self, cx: &mut Context, candidate: &str, epoch: Epoch) {
        self.raise_epoch(cx, epoch);
        if epoch <= self.vote_epoch.max(self.config_epoch) || epoch > cx.epoch {
            return;
        }
        (self.vote_epoch, self.voted_for) = (epoch, Some(candidate.to_owned()));
        cx.is_unsaved = true;
        self.announce(cx, Level::Warning, "+vote-for-leader", format!("{candidate} {epoch}"));
        if candidate != cx.id {
            self.hold(cx);
        }
    }

    /// Whether the server that another Sentinel takes for the primary is down; `None`: this watch
    /// knows no such primary.
    ///
    /// A claim counts too. Else Sentinels that could not confirm it, and those that did, might each
    /// be too few to replace a primary that has died just after its promotion.
    pub(crate) fn opinion_of(&self, cx: &Context, address: &Address) -> Option<bool> {
        if self.primary.address.is(address) {
            // The Sentinel that asks may be of a version that would promote any replica.
            let is_too_early = !self.replicas.is_empty() && self.awaits_restart(cx);
            return Some(self.primary.is_down() && !is_too_early);
        }
        let claimed = &self.replicas[self.replica_at(address)?];
        let is_gone = cx.globals.fast_failover && claimed.is_gone();
        let is_demoted = claimed.report.role == Role::Replica
            && cx.since(claimed.report.settled_since) > self.settings.down_after
            && claimed.report.asked_at.is_some()
            && !claimed.commands.awaits(|it| matches!(it, Awaited::Info(_)));
        self.has_claim(cx, claimed).then(|| claimed.is_down() || is_gone || is_demoted)
    }

    /// Takes a request for a vote, and gives this Sentinel's last one.
    pub(crate) fn take_request(&mut self, cx: &mut Context, candidate: &str, epoch: Epoch) -> Vote {
        self.vote(cx, candidate, epoch);
        (self.voted_for.clone().unwrap_or_else(|| "*".to_owned()), self.vote_epoch)
    }

    /// Asks the other Sentinels whether the primary is down, and for their votes in an election.
    pub(super) fn ask_peers(&mut self, cx: &mut Context) {
        let failover = self.failover.as_ref().filter(|it| it.kind != Kind::Forced);
        let election = failover.filter(|it| it.phase == Phase::Electing).map(|it| it.epoch);
        let down_for = self.primary.health.down_since.map(|since| cx.since(since));
        // The request tells of this Sentinel's own vote.
        let election = election.filter(|_| !cx.is_unsaved);
        let period = match (down_for, election) {
            (None, None) => return,
            (Some(time), None) if time < cx.periods.ask && self.agreed_down_since.is_none() => {
                QUICK_ASK.min(cx.periods.ask)
            }
            _ => cx.periods.ask,
        };
        let host = cx.host_of(&self.primary.address);
        let port = self.primary.address.port.to_string();
        let epoch = election.unwrap_or(cx.epoch).to_string();
        let candidate = election.map_or("*".to_owned(), |_| cx.id.clone());
        let words = ["SENTINEL", "is-master-down-by-addr", &host, &port, &epoch, &candidate];
        let awaited = Awaited::Opinion(self.config_epoch, election);
        for at in 0..self.peers.len() {
            let Instance { commands, opinion, .. } = &mut self.peers[at];
            let is_unasked = election.is_some_and(|epoch| opinion.answered_epoch < epoch);
            let is_due = is_unasked && cx.is_due(opinion.asked_for_vote_at, QUICK_ASK)
                || cx.is_due(opinion.asked_at, period);
            if is_due && commands.has_room() && !commands.awaits(|it| *it == awaited) {
                opinion.asked_at = Some(cx.now);
                opinion.asked_for_vote_at = election.map(|_| cx.now);
                self.send(cx, Who::Peer(at), awaited, &words);
            }
        }
    }

    pub(super) fn take_opinion(
        &mut self,
        cx: &mut Context,
        who: Who,
        election: Option<Epoch>,
        reply: &Value,
    ) {
        let Value::Array(items) = reply else { return };
        let [Value::Integer(is_down), Value::Bulk(leader), Value::Integer(epoch)] = &items[..]
        else {
            return;
        };
        let epoch = Epoch(u64::try_from(*epoch).unwrap_or(0));
        let leader = std::str::from_utf8(leader).ok().filter(|id| crate::hello::is_id(id));
        let is_heeded = self.heeds(cx, who);
        let Instance { id, opinion, .. } = self.at_mut(who);
        opinion.down_at = (*is_down == 1 && is_heeded).then_some(cx.now);
        let Some(election) = election else { return };
        opinion.answered_epoch = opinion.answered_epoch.max(election);
        if !is_heeded {
            return;
        }
        let vote = Some((leader.unwrap_or("*").to_owned(), epoch));
        if let Some(leader) = leader.filter(|_| opinion.vote != vote) {
            cx.log(Level::Notice, format!("{id} voted for {leader} {epoch}"));
        }
        opinion.vote = vote;
    }

    pub(super) fn tally(&self, cx: &Context, epoch: Epoch) -> Tally {
        let votes = || self.peers.iter().filter_map(|peer| peer.opinion.vote.as_ref());
        let votes_for = |id: &str| votes().filter(|it| it.0 == id && it.1 == epoch).count() as u64;
        let open = self.peers.iter().filter(|peer| peer.opinion.answered_epoch < epoch);
        let (own, open) = (1 + votes_for(&cx.id), open.count() as u64);
        let needed = self.majority().max(self.settings.quorum);
        // A Sentinel that has restarted does not say whom it has voted for.
        let unknown = open + votes_for("*");
        let may_win = |(id, of): &Vote| {
            *of > epoch
                || *of == epoch && *id != cx.id && votes_for(id) + unknown >= self.majority()
        };
        if self.vote_epoch != epoch {
            Tally::Lost
        } else if own >= needed && !cx.is_unsaved {
            Tally::Won
        } else if own + open >= needed {
            Tally::Open
        } else if votes().any(may_win) || needed > self.peers.len() as u64 + 1 {
            Tally::Lost
        } else {
            Tally::Split
        }
    }
}
