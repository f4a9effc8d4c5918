//! One primary, with its replicas and the other Sentinels that watch it.
//!
//! `links.rs` keeps the connections and asks. `health.rs` decides who is down. `servers.rs` reads
//! INFO and corrects replicas. `peers.rs` takes hello messages. `election.rs` finds the leader of a
//! failover, and `failover.rs` carries it out. `restart.rs` guards against a primary that returns.
//! `names.rs` follows host names to new addresses, and `referrals.rs` learns an unknown primary.
//! `trust.rs` decides which other Sentinels get a password.

mod election;
mod failover;
mod health;
mod links;
mod names;
mod peers;
mod referrals;
mod restart;
mod servers;
mod trust;

pub(crate) use failover::{Failover, Kind, Phase};
pub(crate) use peers::PeerChange;

use crate::address::{Address, joined};
use crate::context::Context;
use crate::info::{REPLICAS_MAX, Role};
use crate::instance::{Instance, Opinion, Reconf, Referral};
use crate::settings::WatchSettings;
use crate::{Level, PrimaryStatus, scripts};
use tessera_slot::{Epoch, Millis};

/// An instance of a watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Who {
    Primary,
    Replica(usize),
    Peer(usize),
}

impl Who {
    pub(crate) fn is_server(self) -> bool {
        !matches!(self, Who::Peer(_))
    }

    pub(crate) fn kind(self) -> &'static str {
        match self {
            Who::Primary => "master",
            Who::Replica(_) => "slave",
            Who::Peer(_) => "sentinel",
        }
    }
}

#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) number: u64,
    pub(crate) name: String,
    pub(crate) settings: WatchSettings,
    pub(crate) primary: Instance,
    pub(crate) replicas: Vec<Instance>,
    /// The other Sentinels.
    pub(crate) peers: Vec<Instance>,
    /// The Sentinels that the file named at the start, unless a Sentinel had saved that file.
    pub(crate) configured_peers: Vec<Address>,
    /// The address in the last voucher for the servers' password.
    vouched: Option<Address>,
    /// The last confirmed referral to an address that may not get the credentials.
    unvouched: Option<Referral>,
    /// The epoch of the failover that has made the primary.
    pub(crate) config_epoch: Epoch,
    /// The last epoch in which this Sentinel has voted.
    pub(crate) vote_epoch: Epoch,
    /// For whom. A restart forgets that.
    voted_for: Option<String>,
    /// Since when a quorum says that the primary is down (ODOWN).
    pub(crate) agreed_down_since: Option<Millis>,
    /// No failover begins by itself before this.
    holds_until: Millis,
    pub(crate) failover: Option<Failover>,
    /// Whether the log has said that a hello names an unknown primary.
    has_stranger_warning: bool,
}

impl Watch {
    pub(crate) fn new(cx: &mut Context, name: String, address: Address, quorum: u64) -> Watch {
        Watch {
            number: cx.serial(),
            name,
            settings: WatchSettings::new(quorum, &cx.periods),
            primary: Instance::new(address, Role::Primary, cx.now),
            replicas: Vec::new(),
            peers: Vec::new(),
            configured_peers: Vec::new(),
            vouched: None,
            unvouched: None,
            config_epoch: Epoch(0),
            vote_epoch: Epoch(0),
            voted_for: None,
            agreed_down_since: None,
            holds_until: Millis(0),
            failover: None,
            has_stranger_warning: false,
        }
    }

    /// Does what is due.
    pub(crate) fn step(&mut self, cx: &mut Context) {
        if cx.tilt_since.is_none() {
            self.all().for_each(|who| self.judge(cx, who));
            self.count_opinions(cx);
            self.stand_if_due(cx);
            self.lead(cx);
            self.ask_peers(cx);
        }
        self.all().for_each(|who| self.keep_in_touch(cx, who));
        self.all().for_each(|who| self.demote_if_deposed(cx, who));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Who> + use<> {
        let replicas = (0..self.replicas.len()).map(Who::Replica);
        [Who::Primary].into_iter().chain(replicas).chain((0..self.peers.len()).map(Who::Peer))
    }

    pub(crate) fn at(&self, who: Who) -> &Instance {
        match who {
            Who::Primary => &self.primary,
            Who::Replica(at) => &self.replicas[at],
            Who::Peer(at) => &self.peers[at],
        }
    }

    pub(crate) fn at_mut(&mut self, who: Who) -> &mut Instance {
        match who {
            Who::Primary => &mut self.primary,
            Who::Replica(at) => &mut self.replicas[at],
            Who::Peer(at) => &mut self.peers[at],
        }
    }

    /// The server that clients are sent to. Towards the end of a failover it is the promoted one.
    pub(crate) fn serving(&self) -> Who {
        match self.failover.as_ref().map(|failover| failover.phase) {
            Some(Phase::Reconfiguring(promoted)) => Who::Replica(promoted),
            _ => Who::Primary,
        }
    }

    pub(crate) fn name_of(&self, cx: &Context, who: Who) -> String {
        let Instance { address, id, .. } = self.at(who);
        match who {
            Who::Primary => self.name.clone(),
            Who::Replica(_) => joined(&cx.host_of(address), address.port),
            Who::Peer(_) => id.clone(),
        }
    }

    /// `kind name ip port`, and `@ name ip port` of the primary behind any other instance.
    fn describe(&self, cx: &Context, who: Who) -> String {
        let own =
            format!("{} {} {}", who.kind(), self.name_of(cx, who), cx.shown(&self.at(who).address));
        match who {
            Who::Primary => own,
            _ => format!("{own} @ {} {}", self.name, cx.shown(&self.primary.address)),
        }
    }

    /// Announces an event about an instance.
    pub(crate) fn event(&self, cx: &mut Context, level: Level, kind: &'static str, who: Who) {
        self.announce(cx, level, kind, self.describe(cx, who));
    }

    /// The same, with more words.
    pub(crate) fn event_with(
        &self,
        cx: &mut Context,
        (level, kind): (Level, &'static str),
        who: Who,
        more: &str,
    ) {
        self.announce(cx, level, kind, format!("{} {more}", self.describe(cx, who)));
    }

    fn announce(&self, cx: &mut Context, level: Level, kind: &'static str, message: String) {
        if level == Level::Warning {
            let args = vec![kind.to_owned(), message.clone()];
            scripts::schedule(cx, &self.settings.notification_script, args);
        }
        cx.announce(level, kind, message);
    }

    pub(crate) fn announce_monitoring(&self, cx: &mut Context) {
        let quorum = format!("quorum {}", self.settings.quorum);
        self.event_with(cx, (Level::Warning, "+monitor"), Who::Primary, &quorum);
    }

    /// Calls the reconfiguration script for a replica that takes the primary's place.
    fn call_reconfig_script(&self, cx: &mut Context, role: &str, promoted: usize) {
        let mut args = vec![self.name.clone(), role.to_owned(), "start".to_owned()];
        for address in [&self.primary.address, &self.replicas[promoted].address] {
            args.extend([cx.host_of(address), address.port.to_string()]);
        }
        scripts::schedule(cx, &self.settings.reconfig_script, args);
    }

    fn replica_at(&self, address: &Address) -> Option<usize> {
        self.replicas.iter().position(|replica| replica.address.is(address))
    }

    pub(crate) fn has_server(&self, address: &Address) -> bool {
        self.primary.address.is(address) || self.replica_at(address).is_some()
    }

    /// Watches a further replica; `None`: it is known, or there are too many live ones.
    fn add_replica(&mut self, cx: &mut Context, address: Address) -> Option<usize> {
        if self.has_server(&address) {
            return None;
        }
        let replica = Instance::new(address, Role::Replica, cx.now);
        let at = if self.replicas.len() < REPLICAS_MAX {
            self.replicas.push(replica);
            self.replicas.len() - 1
        } else {
            let at = self.longest_dead_replica()?;
            let dead = self.describe(cx, Who::Replica(at));
            cx.log(Level::Notice, format!("Forgetting unreachable {dead} to make room."));
            std::mem::replace(&mut self.replicas[at], replica).disconnect(cx);
            at
        };
        cx.is_unsaved = true;
        self.event(cx, Level::Notice, "+slave", Who::Replica(at));
        Some(at)
    }

    /// The unreachable replica that has been silent longest, of those that nothing refers to.
    fn longest_dead_replica(&self) -> Option<usize> {
        let selected = self.failover.and_then(|failover| failover.selected());
        let is_dead = |at: &usize| {
            let replica = &self.replicas[*at];
            let mut listed = self.primary.report.info.replicas.iter();
            (replica.is_down() || !replica.commands.is_up())
                && selected != Some(*at)
                && !listed.any(|(host, port)| replica.address.is(&Address::new(host, *port)))
        };
        let dead = (0..self.replicas.len()).filter(is_dead);
        dead.min_by_key(|at| self.replicas[*at].health.good_reply_at)
    }

    /// A replica is the primary from now on, and the primary a replica.
    fn switch_to(&mut self, cx: &mut Context, promoted: usize) {
        let (old, new) = (&self.primary.address, &self.replicas[promoted].address);
        let message = format!("{} {} {}", self.name, cx.shown(old), cx.shown(new));
        self.announce(cx, Level::Warning, "+switch-master", message);
        std::mem::swap(&mut self.primary, &mut self.replicas[promoted]);
        // It is announced again, as a replica that is down.
        self.replicas[promoted].health.down_since = None;
        self.primary.claim = None;
        (self.failover, self.agreed_down_since, self.holds_until) = (None, None, Millis(0));
        (self.has_stranger_warning, cx.is_unsaved) = (false, true);
        for who in self.all() {
            let instance = self.at_mut(who);
            (instance.hello_sent_at, instance.report.asked_at) = (None, None);
            (instance.reconf, instance.report.settled_since) = (Reconf::NotSent, cx.now);
            instance.opinion = Opinion::default();
            if let Who::Replica(_) = who {
                self.event(cx, Level::Notice, "+slave", who);
            }
        }
    }

    pub(crate) fn disconnect(&mut self, cx: &mut Context, is_it: impl Fn(Who) -> bool) {
        self.all().filter(|who| is_it(*who)).for_each(|who| self.at_mut(who).disconnect(cx));
    }

    /// SENTINEL RESET: forgets replicas, Sentinels and a failover, but no epoch.
    pub(crate) fn reset(&mut self, cx: &mut Context) {
        self.disconnect(cx, |_| true);
        self.primary =
            Instance::new(self.at(self.serving()).address.clone(), Role::Primary, cx.now);
        (self.replicas, self.peers) = (Vec::new(), Vec::new());
        (self.failover, self.agreed_down_since, self.holds_until) = (None, None, Millis(0));
        cx.is_unsaved = true;
        self.event(cx, Level::Warning, "+reset-master", Who::Primary);
    }

    pub(crate) fn status(&self, cx: &Context) -> PrimaryStatus {
        let address = &self.primary.address;
        PrimaryStatus {
            name: self.name.clone(),
            state: match (self.agreed_down_since, self.primary.is_down()) {
                (Some(_), _) => "odown",
                (None, true) => "sdown",
                (None, false) => "ok",
            },
            address: format!("{}:{}", cx.host_of(address), address.port),
            replicas: self.replicas.len(),
            sentinels: self.peers.len() + 1,
        }
    }
}
