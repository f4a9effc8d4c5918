//! The node's state and the calls of its contract.
//!
//! Each concern keeps its own state in a type of its own, and changes it itself. Where that takes
//! more than one of them, its handler borrows those that it changes: [`Membership`], [`Ownership`],
//! [`Candidacy`], [`Voter`] and [`FailureDetection`]. None of them sends a packet or calls another.
//! They give what follows as a value, and `consequences.rs` acts on that. Only the modules below
//! this one see the whole node.

mod admission;
mod autopilot;
mod client_ports;
mod command;
mod compact;
mod consequences;
mod figures;
mod handover;
mod health;
mod hearsay;
mod identity;
mod in_sync;
mod inspect;
mod outdated;
mod receive;
mod send;
mod settings;
mod succession;
#[cfg(test)]
mod testing;
mod tick;
mod voters;

use crate::admission::Admission;
use crate::attention::Attention;
use crate::autopilot::Autopilot;
use crate::context::{Context, Step};
use crate::describe::Register;
use crate::digest::Digest;
use crate::election::{Candidacy, Election};
use crate::epochs::Epochs;
use crate::failure::{FailureDetection, News};
use crate::fitness::Fitness;
use crate::forgotten::Forgotten;
use crate::in_sync::InSync;
use crate::links::Links;
use crate::lost_data::LostData;
use crate::manual_failover::ManualFailover;
use crate::membership::Membership;
use crate::node::ShardId;
use crate::nodes::Nodes;
use crate::nodes_conf::{self, Loaded, NodesConfError};
use crate::only_copy::OnlyCopy;
use crate::outbox::Save;
use crate::ownership::Ownership;
use crate::ownership::open_slots::OpenSlots;
use crate::ownership::orphaned_keys::OrphanedKeys;
use crate::progress::Progress;
use crate::rediscovery::{self, Rediscovery};
use crate::rng::Rng;
use crate::routing::Published;
use crate::settings::Settings;
use crate::state::StateTracker;
use crate::vote::{Voter, Voting};
use crate::voters::Voters;
use crate::{Batch, ClusterConfig, Event, LogLevel, NodesConf, Now, PrimaryLink, SaveWay};
pub use command::{CommandContext, CommandError, Keyspace};
pub use figures::ClusterFigures;
use handover::Handovers;
pub use handover::{CannotTake, Release, ReleaseProgress, SlotCheck, SlotContent};
pub use inspect::{Claims, Member, Snapshot};
pub use outdated::OUTDATED;
use std::net::SocketAddr;
use succession::Succession;
use tessera_slot::{Millis, NodeId, Slot};

/// A cluster node.
#[derive(Clone, Debug)]
pub struct Cluster {
    context: Context,
    nodes: Nodes,
    links: Links,
    admission: Admission,
    digest: Digest,
    /// The shards of the nodes that this voter has begun to suspect.
    suspicions: News<ShardId>,
    /// The nodes on whose failure this node has seen a majority agree.
    failures: News<NodeId>,
    forgotten: Forgotten,
    attention: Attention,
    epochs: Epochs,
    open: OpenSlots,
    handovers: Handovers,
    state: StateTracker,
    progress: Progress,
    election: Election,
    manual: ManualFailover,
    voting: Voting,
    lost_data: LostData,
    in_sync: InSync,
    voters: Voters,
    /// The Unix time in seconds of the last complete backup, or 0.
    last_backup: u64,
    settings: Settings,
    autopilot: Autopilot,
    /// The nodes that this shard was last logged to wait for.
    awaited_copies: Option<Vec<NodeId>>,
    orphans: OrphanedKeys,
    only_copy: OnlyCopy,
    fitness: Fitness,
    succession: Succession,
    /// Since when this node has not reached all primaries.
    misses_slots_since: Option<Millis>,
    /// The nodes whose client ports did not accept the last probe.
    closed_ports: Vec<NodeId>,
    /// When a node that does not know this one last said that all slots are served.
    served_without_me_at: Option<Millis>,
    published: Published,
    rediscovery: Rediscovery,
    /// Until when a replica of this node may win the election that it has asked for.
    contested_until: Millis,
    /// When a node chosen at random was pinged last. `None`: a test has switched that off.
    last_random_ping: Option<Millis>,
    /// When others were last told at once of a change by command.
    last_announcement: Option<Millis>,
    /// When nodes.conf was last given to the driver.
    saved_at: Millis,
}

impl Cluster {
    /// A node that continues from the content of its nodes.conf, or a new one with a random name.
    /// The first batch is ready at once. The seed must be unpredictable in production: names come
    /// from it.
    ///
    /// # Errors
    /// If the file is malformed, or not whole; the error names the line.
    pub fn new(
        config: ClusterConfig,
        nodes_conf: Option<&str>,
        now: Now,
        seed: u64,
    ) -> Result<Cluster, NodesConfError> {
        let mut rng = Rng::new(seed);
        let loaded = match nodes_conf {
            Some(text) if !text.is_empty() => nodes_conf::parse(text, &config, now, &mut rng)?,
            _ => Loaded::fresh(&mut rng, now.mono),
        };
        let mut cluster = Cluster {
            context: Context::new(config, now, rng),
            in_sync: InSync::new(loaded.in_sync, loaded.nodes.me(), now.mono, seed),
            awaited_copies: None,
            voters: loaded.voters,
            last_backup: loaded.last_backup,
            settings: Settings::default(),
            autopilot: Autopilot::new(now.mono),
            nodes: loaded.nodes,
            links: Links::default(),
            admission: loaded.admission,
            digest: Digest::default(),
            suspicions: News::default(),
            failures: News::default(),
            forgotten: Forgotten::default(),
            attention: Attention::new(now.mono),
            epochs: loaded.epochs,
            open: loaded.open,
            handovers: Handovers::default(),
            state: StateTracker::new(now.mono, loaded.fresh),
            progress: Progress::none(),
            election: Election::default(),
            manual: ManualFailover::default(),
            succession: Succession::default(),
            voting: loaded.voting,
            lost_data: LostData::default(),
            orphans: loaded.orphans,
            only_copy: loaded.only_copy,
            fitness: Fitness::default(),
            misses_slots_since: None,
            closed_ports: Vec::new(),
            served_without_me_at: None,
            published: Published::default(),
            rediscovery: Rediscovery::default(),
            contested_until: Millis(0),
            last_random_ping: Some(now.mono),
            last_announcement: None,
            saved_at: now.mono,
        };
        cluster.apply_own_config();
        cluster.in_sync.withdraw_acquire(cluster.nodes.me(), cluster.open.versions.table());
        cluster.note_undecided();
        let found = if loaded.fresh {
            "No cluster configuration found"
        } else {
            "Node configuration loaded"
        };
        let text = format!("{found}, I'm {}", cluster.id());
        cluster.context.log(LogLevel::Notice, text);
        cluster.context.changed_durably();
        cluster.settings.hold_logins(&cluster.nodes, &mut cluster.context);
        cluster.settle();
        Ok(cluster)
    }

    /// This node's name.
    pub fn id(&self) -> NodeId {
        self.nodes.my_id()
    }

    /// Takes an event. Drain [`Cluster::poll_batch`] afterward.
    pub fn handle(&mut self, now: Now, event: Event) {
        self.context.set_now(now);
        match event {
            Event::LinkOpening { link } => self.links.note_opening(link),
            Event::LinkConnected { link, local } => self.link_connected(link, local),
            Event::LinkAccepted { link, peer, local } => {
                self.links.accepted(link, peer, local, now);
            }
            Event::Packet { link, bytes } => self.receive(link, &bytes),
            Event::LinkDown { link, reason } => self.link_down(link, reason),
            Event::Tick => self.tick(),
            Event::ReplicationOffset(offset) => self.offset_moved(offset),
            Event::PrimaryLink(state) => {
                if let PrimaryLink::Up { .. } = state {
                    self.published.note_in_sync(&self.nodes);
                }
                self.take_primary_link(state);
            }
            Event::Loading => self.loading(),
            Event::Replayed => self.in_sync.copy.note_replayed(),
            Event::Loaded { offset } => self.loaded(offset),
            Event::InSync(request) => self.take_sync_request(request),
            Event::Damaged => self.damaged(),
            Event::SetAside => self.only_copy.note_saved(&mut self.context),
            Event::Stopping(is_stopping) => self.announce_stop(is_stopping),
            Event::ShuttingDown(offset) => self.shutting_down(offset),
            Event::Synchronised { open_slots, claimants, retained } => {
                self.take_primary_state(&open_slots, &claimants, retained.as_deref());
            }
            Event::WritesPaused { offset, stamp } => self.writes_paused(offset, stamp),
            Event::RoleDelayed => self.note_role_delayed(),
            Event::SlotChecked(check) => self.take_check(check),
            Event::ChangeSettings { ticket, edits } => {
                self.settings.request(ticket, edits, &mut self.context)
            }
            Event::SettingsApplied(revision) => {
                self.settings.note_applied(revision);
                self.context.want(Step::Settings);
            }
            Event::ConfigChanged(config) => self.reconfigure(*config),
            Event::Guard(guard) => self.admission.set_guard(*guard, &mut self.context),
            Event::Data(status) => self.take_data_status(status),
            Event::ClosedPorts(nodes) => self.take_closed_ports(nodes),
            Event::Resolved { host, addresses } => self.try_addresses(host, &addresses),
            Event::RandomPings(on) => self.last_random_ping = on.then_some(now.mono),
            Event::CloseLinks { node, to, from } => self.close_links(node, to, from),
            Event::Publish { channel, message, sharded } => {
                self.publish(channel, message, sharded);
            }
        }
        self.settle();
    }

    /// Takes the state of slot moves that has come with a full resync.
    fn take_primary_state(&mut self, open_slots: &str, claimants: &str, retained: Option<&str>) {
        if !self.nodes.me().is_replica() {
            return;
        }
        self.open.take_field(open_slots);
        if let Err(why) = self.open.take_claimants_field(claimants) {
            let text = format!("Cannot read cluster-slot-rivals in the primary's snapshot: {why}.");
            self.context.log(LogLevel::Warning, text);
        }
        self.orphans.adopt(retained);
        self.context.changed();
    }

    fn reconfigure(&mut self, config: ClusterConfig) {
        if config != *self.context.config() {
            // Clients of other nodes are to get a new name or address soon.
            self.context.want(Step::Announce);
            // Directives change rarely, so the limit of announcements does not apply.
            self.last_announcement = None;
        }
        self.context.set_config(config);
        self.context.want(Step::Voters);
        self.apply_own_config();
        self.context.changed();
    }

    /// Stops sparing the slots that have no keys left from a move key by key. The driver calls this
    /// about once a second, unless it is loading. The change is saved with the next tick.
    pub fn forget_empty_slots(&mut self, is_empty: impl Fn(Slot) -> bool) {
        if self.orphans.forget_empty(&self.nodes, &self.open, is_empty) {
            self.context.save_lazily();
        }
    }

    /// The next batch of effects; `None` when there is no more.
    ///
    /// Its nodes.conf has the current state, so a durable one serves the waiting batches too. A
    /// voter of 1,000 nodes takes milliseconds for that text, and should get events in bursts.
    pub fn poll_batch(&mut self) -> Option<Batch> {
        let mut batch = self.context.next_batch()?;
        if let Some(save) = &mut batch.save {
            save.text = self.nodes_conf();
        }
        Some(batch)
    }

    /// When [`Event::Tick`] is due at the latest, by the monotonic clock.
    pub fn next_timeout(&self) -> Millis {
        if self.is_duplicate() {
            return self.attention.next_tick();
        }
        let retry = self.links.next_retry(&self.nodes);
        let timers = [
            self.election.due(),
            retry,
            self.suspicions.due(),
            self.failures.due(),
            self.next_check(),
        ];
        let next = timers.into_iter().flatten().fold(self.attention.next_tick(), Millis::min);
        next.max(self.context.now().plus(1))
    }

    /// Takes the steps that a call has made necessary, then closes the batch. Every call but
    /// [`Cluster::command_unsettled`] ends so by itself.
    pub fn settle(&mut self) {
        self.tell_findings();
        if self.context.take_wanted(Step::Voters) {
            self.run_voters();
        }
        if self.context.take_wanted(Step::Settings) {
            self.run_settings();
        }
        self.settings.publish(&mut self.context);
        self.catch_up();
        // A ballot and an election each take a step when the other has.
        loop {
            if self.context.take_wanted(Step::InSync) {
                self.run_in_sync();
                self.run_handovers();
            } else if self.context.take_wanted(Step::Election) {
                self.run_election();
            } else {
                break;
            }
        }
        self.publish_duty();
        self.doubt_data_status();
        if self.context.take_wanted(Step::State) {
            self.update_state();
        }
        self.confirm_claim();
        self.announce_if_due();
        let changed = self.context.take_wanted(Step::View);
        if changed {
            self.open.match_owned(&self.nodes);
            self.orphans.note_imports(&self.nodes, &self.open);
            let state = self.state.get();
            self.published.publish(&self.nodes, &self.open, state, &mut self.context);
        }
        let way = match [Step::WriteFile, Step::Hurry].map(|step| self.context.take_wanted(step)) {
            [true, _] => SaveWay::File,
            [false, true] => SaveWay::Journal,
            [false, false] => SaveWay::Either,
        };
        let durable = self.context.take_save().map(|save| save == Save::Durable);
        let save = durable.map(|durable| NodesConf { text: String::new(), durable, way });
        if save.is_some() {
            self.saved_at = self.context.now();
        }
        self.context.close_batch(save);
        if cfg!(debug_assertions) {
            self.in_sync.validate(self.nodes.me());
            self.validate_ownership();
            self.settings.validate();
        }
        if cfg!(debug_assertions) && changed {
            self.validate();
        }
    }

    /// The port on which this node's bus listens, by its configuration.
    pub fn bus_port(&self) -> u16 {
        self.context.config().bus_port()
    }

    /// nodes.conf, if it says something that was not given yet to be written at leisure. To be
    /// asked for at the end; before that it comes with a batch.
    pub fn last_save(&mut self) -> Option<NodesConf> {
        let text = self.context.take_unsaved().then(|| self.nodes_conf())?;
        Some(NodesConf { text, durable: false, way: SaveWay::Either })
    }

    fn nodes_conf(&self) -> String {
        nodes_conf::write(self.register(), &self.epochs, &self.own_vars())
    }

    /// Tessera's own variables of nodes.conf, each after a blank.
    fn own_vars(&self) -> String {
        let var = |name: &str, value: String| match value.is_empty() {
            true => value,
            false => format!(" {name} {value}"),
        };
        let last_backup = (self.last_backup > 0).then(|| self.last_backup.to_string());
        [
            var("openVotes", self.voting.to_text(&self.nodes, self.context.now())),
            self.open.claim_vars(),
            var("sparedSlots", self.orphans.to_text(&self.open)),
            var("slotVersions", self.open.versions.table().to_text()),
            var("lastBackup", last_backup.unwrap_or_default()),
            self.only_copy.to_vars(),
            self.in_sync.to_vars(),
            self.voters.to_vars(),
            self.admission.to_var(&self.nodes),
        ]
        .concat()
    }

    /// Puts what the operator announces into this node's own record.
    fn apply_own_config(&mut self) {
        let config = self.context.config().clone();
        let me = self.nodes.me_mut();
        me.address.port = config.announced_port();
        me.address.tls_port = config.announced_tls_port();
        me.address.bus_port = config.announced_bus_port();
        if let Ok(ip) = config.announce_ip.parse() {
            me.address.ip = Some(ip);
        }
        me.announced.for_clients = config.announce_client;
        me.announced.hostname = config.announce_hostname;
        if me.announced.hostname.is_empty() {
            crate::node::host_name(&config.announce_ip)
                .unwrap_or_default()
                .clone_into(&mut me.announced.hostname);
        }
        me.announced.human_name = config.announce_human_nodename;
        me.announced.zone = config.availability_zone;
        me.announced.is_arbiter = config.is_arbiter;
        me.dialect.named_voters = config.slot_versions.into();
        me.dialect.slot_versions = config.slot_versions.into();
        // Nobody is to wait for a replica of which it is not known yet what it has.
        me.failover.no_failover = config.replica_no_failover || self.lost_data.awaits_files();
        self.in_sync.choose_mode(&self.nodes, &mut self.context);
        self.update_announcement();
    }

    /// A name stands for these addresses of the bus: nodes that are lost may be there.
    fn try_addresses(&mut self, host: String, addresses: &[SocketAddr]) {
        let addresses = &addresses[..addresses.len().min(rediscovery::ADDRESSES)];
        self.autopilot.seeds.note_addresses(host, addresses, &self.context);
        for &address in addresses {
            let seed = self.autopilot.seeds.member_at(address, &self.nodes, &self.context);
            if let Some(member) = seed {
                self.autopilot.seeds.note_member(address, member);
            } else if !rediscovery::is_known(&self.nodes, address) {
                self.membership().look_at(address);
            }
        }
    }

    /// The nodes as lines of text.
    fn register(&self) -> Register<'_> {
        let now = self.context.clocks();
        Register { nodes: &self.nodes, links: &self.links, open: &self.open, now }
    }

    fn membership(&mut self) -> Membership<'_> {
        Membership {
            nodes: &mut self.nodes,
            links: &mut self.links,
            forgotten: &mut self.forgotten,
            context: &mut self.context,
        }
    }

    fn ownership(&mut self) -> Ownership<'_> {
        if self.has_overslept() || self.is_contested() {
            self.open.outdo_nobody();
        }
        Ownership {
            is_behind: self.may_be_replaced()
                || self.open.has_provisional_claim()
                || self.attention.is_waking(self.context.now()),
            is_contested: self.is_contested(),
            nodes: &mut self.nodes,
            open: &mut self.open,
            epochs: &mut self.epochs,
            context: &mut self.context,
        }
    }

    fn candidacy(&mut self) -> Candidacy<'_> {
        Candidacy {
            eligibility: self.in_sync.eligibility(self.nodes.my_id()),
            backs_sibling: self.voting.backs_sibling(&self.nodes, &self.context),
            election: &mut self.election,
            epochs: &mut self.epochs,
            context: &mut self.context,
            nodes: &self.nodes,
            progress: &self.progress,
            manual: &self.manual,
        }
    }

    fn voter(&mut self) -> Voter<'_> {
        let me = self.nodes.me_mut();
        me.reported.offset = self.progress.offset();
        me.failover.is_candidate = !self.progress.is_incomplete();
        Voter {
            voting: &mut self.voting,
            epochs: &mut self.epochs,
            nodes: &mut self.nodes,
            context: &mut self.context,
            disowned: self.open.disowned(),
            gives_way_since: self.lost_data.gives_way_since(),
        }
    }

    fn detection(&mut self) -> FailureDetection<'_> {
        FailureDetection { nodes: &mut self.nodes, context: &mut self.context }
    }

    /// Checks what must hold between any two calls.
    ///
    /// # Panics
    /// If it does not: a defect of this crate.
    pub fn validate(&self) {
        let mut owned: Vec<_> = self.nodes.iter().flat_map(|node| node.slots.ranges()).collect();
        owned.sort_unstable();
        let disjoint = owned.windows(2).all(|pair| pair[0].end < pair[1].start);
        assert!(disjoint, "a slot has two owners");
        for node in self.nodes.iter() {
            assert!(node.slots.is_empty() || !node.is_replica(), "a replica owns slots: {node:?}");
            assert!(node.config_epoch <= self.epochs.current(), "an epoch beyond the current one");
            for link in [node.links.outbound, node.links.inbound].into_iter().flatten() {
                let owner = self.links.node_of(link);
                assert_eq!(owner, Some(node.id), "link {link:?} does not know its node");
            }
        }
        assert!(self.epochs.last_vote() <= self.epochs.current(), "a vote in a future epoch");
        let me = self.nodes.me();
        assert_ne!(me.primary(), Some(me.id), "a node replicates itself");
        assert!(me.is_primary() || me.is_replica(), "this node has no role");
    }
}
