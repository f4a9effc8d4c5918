//! The state of one server or one other Sentinel, as this Sentinel sees it.

use crate::address::Address;
use crate::context::Context;
use crate::info::{Info, Role};
use crate::link::Link;
use tessera_slot::{Epoch, Millis};

/// A process has died if it has hung up, and connections are refused so often in a row...
const GONE_REFUSALS: u32 = 3;
/// ...and for this long, in milliseconds. One that is restarted at once is not failed over.
const GONE_AFTER: u64 = 300;

/// Refused connections in a row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refusals {
    pub(crate) count: u32,
    pub(crate) first_at: Millis,
    pub(crate) last_at: Millis,
}

/// How an instance replies to pings.
#[derive(Debug)]
pub(crate) struct Health {
    /// When the first ping was sent that has had no good reply.
    pub(crate) unanswered_since: Option<Millis>,
    pub(crate) pinged_at: Option<Millis>,
    pub(crate) good_reply_at: Millis,
    pub(crate) any_reply_at: Millis,
    /// When it last closed a link in good order, unless it has replied since.
    pub(crate) hung_up_at: Option<Millis>,
    pub(crate) refusals: Option<Refusals>,
    /// Since when it is down in this Sentinel's own view (SDOWN).
    pub(crate) down_since: Option<Millis>,
    /// Since when it loads its data after a restart.
    pub(crate) rebooted_at: Option<Millis>,
    pub(crate) was_told_to_kill_script: bool,
}

/// A server's last word of itself.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) info: Info,
    /// For SENTINEL INFO-CACHE.
    pub(crate) text: Option<Vec<u8>>,
    /// When the INFO was sent that was last answered, and when its reply came.
    pub(crate) times: Option<(Millis, Millis)>,
    /// When INFO was last sent; `None`: it is due at once.
    pub(crate) asked_at: Option<Millis>,
    pub(crate) role: Role,
    pub(crate) role_since: Millis,
    /// Since when neither its configuration has changed, nor the one that it should have.
    pub(crate) settled_since: Millis,
    /// The latest time at which a replica can have lost its link; `None`: it is up, or never was.
    pub(crate) link_lost_at: Option<Millis>,
}

impl Report {
    /// Updates `link_lost_at` by an INFO that was sent at this time. INFO has whole seconds only.
    pub(crate) fn note_link(&mut self, info: &Info, asked: Millis) {
        self.link_lost_at = match u64::try_from(info.link_down_seconds) {
            Ok(seconds) if info.role == Some(Role::Replica) && !info.is_link_up => {
                let lost_at = Millis(asked.0.saturating_sub(seconds.saturating_mul(1000)));
                self.link_lost_at.max(Some(lost_at))
            }
            _ => None,
        };
    }
}

/// A primary was replaced, and has not been seen as a replica since.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demotion {
    pub(crate) sent_at: Option<Millis>,
}

/// A Sentinel's vote: for whom, and in which epoch.
pub(crate) type Vote = (String, Epoch);

/// Another Sentinel's last word of the primary.
#[derive(Debug, Default)]
pub(crate) struct Opinion {
    pub(crate) asked_at: Option<Millis>,
    /// The same, if that question asked for its vote.
    pub(crate) asked_for_vote_at: Option<Millis>,
    /// When it last said that the primary is down, unless it has said otherwise since.
    pub(crate) down_at: Option<Millis>,
    pub(crate) vote: Option<Vote>,
    /// The epoch of the last request for its vote that it has answered.
    pub(crate) answered_epoch: Epoch,
}

/// A hello has said that this replica is the primary. Its own INFO must confirm that.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) epoch: Epoch,
    /// The id of the Sentinel that has said it.
    pub(crate) by: String,
    pub(crate) at: Millis,
}

/// A hello has said that an unknown server is the primary.
#[derive(Debug)]
pub(crate) struct Referral {
    pub(crate) address: Address,
    pub(crate) claim: Claim,
    /// Whether its sender is in the operator's file, or has logged in with the servers' password.
    pub(crate) is_trusted: bool,
}

/// How far a replica has come in a failover that this Sentinel leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Reconf {
    #[default]
    NotSent,
    Sent(Millis),
    InProgress,
    Done,
}

/// A server or another Sentinel.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) address: Address,
    /// Its IP address may be another host's by now. It is left alone until its name is looked up.
    pub(crate) awaits_lookup: bool,
    /// A Sentinel's id, or a server's run id; empty: unknown.
    pub(crate) id: String,
    pub(crate) commands: Link,
    /// A server's link for hello messages.
    pub(crate) hellos: Link,
    pub(crate) is_subscribed: bool,
    /// When the last hello came: over a server's link, or from a Sentinel.
    pub(crate) hello_heard_at: Millis,
    /// `None`: a hello is due at once.
    pub(crate) hello_sent_at: Option<Millis>,
    /// Whether another Sentinel has shown that it has the Sentinels' password. No file keeps this.
    pub(crate) is_proven: bool,
    /// Whether the log has said why it takes no commands.
    pub(crate) has_login_warning: bool,
    pub(crate) health: Health,
    pub(crate) report: Report,
    pub(crate) opinion: Opinion,
    pub(crate) claim: Option<Claim>,
    /// The referral that a Sentinel has been asked to confirm.
    pub(crate) referral: Option<Referral>,
    pub(crate) reconf: Reconf,
    pub(crate) demotion: Option<Demotion>,
}

impl Instance {
    pub(crate) fn new(address: Address, role: Role, now: Millis) -> Instance {
        Instance {
            address,
            awaits_lookup: false,
            id: String::new(),
            commands: Link::default(),
            hellos: Link::default(),
            is_subscribed: false,
            hello_heard_at: now,
            hello_sent_at: None,
            is_proven: false,
            has_login_warning: false,
            health: Health {
                unanswered_since: Some(now),
                pinged_at: None,
                good_reply_at: now,
                any_reply_at: now,
                hung_up_at: None,
                refusals: None,
                down_since: None,
                rebooted_at: None,
                was_told_to_kill_script: false,
            },
            report: Report {
                info: Info::default(),
                text: None,
                times: None,
                asked_at: None,
                role,
                role_since: now,
                settled_since: now,
                link_lost_at: None,
            },
            opinion: Opinion::default(),
            claim: None,
            referral: None,
            reconf: Reconf::NotSent,
            demotion: None,
        }
    }

    pub(crate) fn sentinel(address: Address, id: String, now: Millis) -> Instance {
        Instance { id, ..Instance::new(address, Role::Replica, now) }
    }

    pub(crate) fn is_down(&self) -> bool {
        self.health.down_since.is_some()
    }

    /// Whether both links to a server work.
    pub(crate) fn is_connected(&self) -> bool {
        self.commands.is_up() && self.hellos.is_up() && self.is_subscribed
    }

    /// Whether its host says that its process has died. This is the evidence that counts in a
    /// cluster. A reset or a refusal alone may come from a firewall.
    pub(crate) fn is_gone(&self) -> bool {
        let is_refused =
            self.health.refusals.is_some_and(|Refusals { count, first_at, last_at }| {
                count >= GONE_REFUSALS && last_at.since(first_at) >= GONE_AFTER
            });
        is_refused && self.health.hung_up_at.is_some() && !self.hellos.is_up()
    }

    /// How long ago its last INFO came, in milliseconds; `None`: none has.
    pub(crate) fn info_age(&self, cx: &Context) -> Option<u64> {
        self.report.times.map(|(_, received)| cx.since(received))
    }

    /// Closes its links. They are opened again at once, if it is still watched.
    pub(crate) fn disconnect(&mut self, cx: &mut Context) {
        for link in [&mut self.commands, &mut self.hellos] {
            link.close(cx);
            link.tried_at = None;
        }
    }
}
