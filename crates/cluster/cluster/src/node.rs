//! A member of the cluster, this node included, as this node knows it.

use crate::admission::Credential;
use crate::backoff::Backoff;
use crate::bus::{Header, MessageFlags, NodeFlags};
use crate::context::Context;
use crate::distance::Distance;
use crate::progress::OffsetSamples;
use crate::slot_sets::OwnedSlots;
use crate::status::Status;
use crate::voters::Announcement;
use crate::{ClientAddress, ClientWay, ClusterConfig, LinkId};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tessera_slot::{Epoch, Millis, NodeId, Offset, RunToken};

/// The name of a shard: a primary and its replicas share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ShardId(pub(crate) NodeId);

/// The role that a node announces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// Nothing heard yet (`noflags`).
    Unknown,
    Primary,
    /// `of` is `None` while its primary is not in our table.
    Replica {
        of: Option<NodeId>,
    },
}

impl Role {
    /// The role according to a packet's flags. They do not say whose replica a replica is.
    pub(crate) fn from_flags(flags: NodeFlags) -> Role {
        if flags.contains(NodeFlags::PRIMARY) {
            Role::Primary
        } else if flags.contains(NodeFlags::REPLICA) {
            Role::Replica { of: None }
        } else {
            Role::Unknown
        }
    }
}

/// How reachable a node is, to us and to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Ok,
    /// `fail?`: we cannot reach it. `gone` if its host says that the process is not there.
    Suspected {
        gone: bool,
    },
    /// `fail`: a majority cannot reach it.
    Failed {
        since: Millis,
        gone: bool,
    },
}

/// How far the acquaintance has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// Its name is made up by us until its first pong.
    Handshake,
    Known,
}

/// The source of a node that is not proven yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// It has introduced itself, from this address.
    Unverified(IpAddr),
    /// This node has told of it.
    Gossip(NodeId),
    /// This node looks for one that it knows, and that may be there.
    Probe,
}

impl Source {
    /// Whether both are of the same kind.
    pub(crate) fn is_like(self, other: Source) -> bool {
        matches!(
            (self, other),
            (Source::Unverified(_), Source::Unverified(_))
                | (Source::Gossip(_), Source::Gossip(_))
                | (Source::Probe, Source::Probe)
        )
    }
}

/// The address of a node. A port is 0 where there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Address {
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
    pub(crate) tls_port: u16,
    pub(crate) bus_port: u16,
}

impl Address {
    /// From the two ports of a packet, whose first is the TLS port under `tls-cluster`.
    pub(crate) fn from_wire(
        ip: Option<IpAddr>,
        (base, secondary): (u16, u16),
        bus_port: u16,
        base_is_tls: bool,
    ) -> Address {
        let (port, tls_port) = if base_is_tls { (secondary, base) } else { (base, secondary) };
        Address { ip, port, tls_port, bus_port }
    }

    /// The two ports as packets carry them: base, secondary.
    pub(crate) fn wire_ports(&self, base_is_tls: bool) -> (u16, u16) {
        if base_is_tls { (self.tls_port, self.port) } else { (self.port, self.tls_port) }
    }

    /// The port that clients of this kind are told; the other one where the node has only that.
    pub(crate) fn client_port(&self, tls: bool) -> u16 {
        let (first, second) = self.wire_ports(tls);
        if first != 0 { first } else { second }
    }

    pub(crate) fn bus(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.ip?, self.bus_port))
    }
}

/// The text, if it is a host name and no IP address.
pub(crate) fn host_name(text: &str) -> Option<&str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let has_letter = text.bytes().any(|byte| byte.is_ascii_alphabetic());
    (has_letter && text.len() < 256 && text.bytes().all(is_allowed)).then_some(text)
}

/// A process counts as gone when connections were refused for this long, in milliseconds...
const GONE_AFTER: u64 = 300;
/// ...and at least this often: one that is restarted at once is not failed over.
const GONE_REFUSALS: u32 = 3;

/// Refused connections in a row at a node that was reachable before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Refusals {
    pub(crate) since: Millis,
    pub(crate) count: u32,
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) shard: ShardId,
    pub(crate) handshake: Handshake,
    pub(crate) credential: Credential,
    pub(crate) role: Role,
    pub(crate) health: Health,
    pub(crate) address: Address,
    pub(crate) announced: Announced,
    pub(crate) config_epoch: Epoch,
    pub(crate) failover: Failover,
    pub(crate) slots: OwnedSlots,
    pub(crate) reported: Reported,
    /// Its process, as that last described itself.
    pub(crate) status: Status,
    pub(crate) dialect: Dialect,
    pub(crate) links: Links,
    pub(crate) heartbeat: Heartbeat,
    /// The nodes that report it as unreachable, and when they did last.
    pub(crate) reports: BTreeMap<NodeId, Millis>,
}

/// How this node came to know the member, and how far the handshake is.
#[derive(Clone, Debug)]
pub(crate) struct Handshake {
    pub(crate) stage: Stage,
    /// Its source, until it has replied; `None` too if that is the operator or the file.
    pub(crate) source: Option<Source>,
    /// Whether the link to it begins with MEET.
    pub(crate) send_meet: bool,
    pub(crate) created: Millis,
    /// When it last got a MEET, as long as it has not opened a link in return.
    pub(crate) met_at: Option<Millis>,
    /// When it opened that link, as long as it has sent only one packet over it. Its side of the
    /// handshake may not have ended yet.
    pub(crate) returned_at: Option<Millis>,
    /// This process has met it, and has not seen yet that it knows this node in turn.
    pub(crate) is_unconfirmed: bool,
}

/// The names and addresses that the member announces for clients and operators.
#[derive(Clone, Debug, Default)]
pub(crate) struct Announced {
    pub(crate) for_clients: ClientAddress,
    pub(crate) hostname: String,
    pub(crate) human_name: String,
    /// Its `availability-zone`. Each ping tells it, so nodes.conf does not keep it.
    pub(crate) zone: String,
    pub(crate) is_arbiter: bool,
    /// Its part in the choice of voters, while its pings tell that.
    pub(crate) voting: Option<Announcement>,
}

/// The member's own state, as it last reported it.
#[derive(Clone, Debug)]
pub(crate) struct Reported {
    /// Whether the node was loading its files when it sent its last ping or pong.
    pub(crate) is_loading: bool,
    /// Whether it served commands when it sent its last packet.
    pub(crate) is_serving: bool,
    /// Whether its claim was provisional when it sent its last ping or pong.
    pub(crate) is_provisional: bool,
    /// Whether its last ping or pong named no shard. The first one after a restart names none.
    pub(crate) omits_shard: bool,
    /// Whether the node may lack durable writes of its shard, by its own word.
    pub(crate) is_out_of_sync: bool,
    /// Whether some node may have a failure report from it.
    pub(crate) has_reported_failures: bool,
    /// The current epoch in its last packet.
    pub(crate) current_epoch: Epoch,
    /// The digest of its slot entries in its last ping or pong.
    pub(crate) entries_digest: u64,
    /// The two tables still differed after that packet.
    pub(crate) entries_differ: bool,
    pub(crate) offset: Offset,
    /// Earlier offsets, from before its failure.
    pub(crate) samples: OffsetSamples,
}

/// Whether a member has a feature.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Support {
    /// No header of the member has arrived since this process started.
    #[default]
    Unknown,
    Yes,
    No,
}

impl From<bool> for Support {
    fn from(is_announced: bool) -> Support {
        if is_announced { Support::Yes } else { Support::No }
    }
}

/// The parts of the bus protocol that the member speaks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialect {
    pub(crate) extensions: bool,
    /// Whether the node understands light headers.
    pub(crate) light_headers: Support,
    /// The node's pings name no shard, as those of Redis 7.0. Every node then makes up an id of its
    /// own for that shard.
    pub(crate) names_no_shard: bool,
    /// Whether the node knows durable writes.
    pub(crate) durable_writes: Support,
    /// Whether the node knows `target-sync-replicas auto`, as its status says.
    pub(crate) automatic_mode: Support,
    /// Whether the node knows slot versions.
    pub(crate) slot_versions: Support,
    /// Whether the node knows named voters.
    pub(crate) named_voters: Support,
    /// Whether the node has shared settings turned on.
    pub(crate) shared_settings: Support,
    /// Whether the node knows autopilot.
    pub(crate) autopilot: Support,
    /// The node is refused for its release (`core/outdated.rs`).
    pub(crate) is_outdated: bool,
}

/// Why this process has no part in its cluster, until CLUSTER RESET.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exclusion {
    /// Another process runs under its name.
    Duplicate,
    /// The cluster has been recovered without it.
    Retired,
}

/// The member's part in failovers and in replica migration.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failover {
    /// In this node's own record: the epoch of the last election that this process has won.
    pub(crate) elected_in: Option<Epoch>,
    /// In this node's own record: its shard has durable writes.
    pub(crate) is_durable: bool,
    /// In this node's own record: its shard has durable writes, or is about to.
    pub(crate) needs_voters: bool,
    /// In this node's own record: it has the highest ballot and the newest record of its shard.
    pub(crate) is_latest_primary: bool,
    /// In this node's own record: a node of an older term has claimed its slots.
    pub(crate) is_challenged: bool,
    /// In this node's own record: its data is whole, so as a voter it prefers itself to a replica
    /// with less.
    pub(crate) is_candidate: bool,
    /// In this node's own record: its cluster has run autopilot, and keeps its named voters.
    pub(crate) has_cluster_id: bool,
    /// In this node's own record: why it has no part in the cluster.
    pub(crate) exclusion: Option<Exclusion>,
    pub(crate) no_failover: bool,
    /// It is about to leave the cluster, so another node should vote in its place.
    pub(crate) is_leaving: bool,
    /// When the node last announced its own failure, because it had lost data.
    pub(crate) gave_way_at: Option<Millis>,
    /// When this node has voted about it last, and its config epoch then.
    pub(crate) voted: Option<(Millis, Epoch)>,
    /// The epoch of its last request for a vote that this node has deferred.
    pub(crate) deferred_in: Option<Epoch>,
    /// Whether it has, or had, replicas as a primary.
    pub(crate) had_replicas: bool,
    pub(crate) orphaned_since: Option<Millis>,
}

/// The bus links to and from the member.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) outbound: Option<LinkId>,
    /// The outbound link is connected.
    pub(crate) is_outbound_up: bool,
    pub(crate) inbound: Option<LinkId>,
    /// When to try to connect again, while there is no link.
    pub(crate) retry_at: Millis,
    pub(crate) backoff: Backoff,
    pub(crate) refusals: Option<Refusals>,
    /// A link of it has ended by end-of-file, and it has not spoken over a new one since. Its own
    /// host says that, for a firewall that refuses can only reset. (A new link may still come about
    /// while the process is being torn down.)
    pub(crate) hung_up: bool,
    /// When a link of it last ended by end-of-file. Its return does not clear this.
    pub(crate) hung_up_at: Option<Millis>,
    /// Whether it has answered a ping since this process began; of this node, whether somebody has
    /// reached it, and so shown its address.
    pub(crate) reached: bool,
    /// Its IP address is the one that its headers name, and not that of a connection.
    pub(crate) is_ip_announced: bool,
}

/// When the member was last pinged and heard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heartbeat {
    /// When the oldest unanswered ping was sent.
    pub(crate) ping_sent: Option<Millis>,
    pub(crate) pong_received: Option<Millis>,
    pub(crate) data_received: Option<Millis>,
    /// The same, but it stalls while the member is failed.
    pub(crate) heard_before_failure: Option<Millis>,
    pub(crate) distance: Distance,
}

impl Node {
    pub(crate) fn new(id: NodeId, shard: ShardId, now: Millis) -> Node {
        Node {
            id,
            shard,
            handshake: Handshake {
                stage: Stage::Known,
                source: None,
                send_meet: false,
                created: now,
                met_at: None,
                returned_at: None,
                is_unconfirmed: false,
            },
            credential: Credential::default(),
            role: Role::Unknown,
            health: Health::Ok,
            address: Address::default(),
            announced: Announced::default(),
            config_epoch: Epoch(0),
            failover: Failover::default(),
            slots: OwnedSlots::none(),
            reported: Reported {
                is_loading: false,
                is_serving: false,
                is_provisional: false,
                omits_shard: false,
                is_out_of_sync: false,
                has_reported_failures: false,
                current_epoch: Epoch(0),
                entries_digest: 0,
                entries_differ: false,
                offset: Offset(0),
                samples: OffsetSamples::default(),
            },
            status: Status::default(),
            dialect: Dialect::default(),
            links: Links {
                outbound: None,
                is_outbound_up: false,
                inbound: None,
                retry_at: now,
                backoff: Backoff::default(),
                refusals: None,
                hung_up: false,
                hung_up_at: None,
                reached: false,
                is_ip_announced: false,
            },
            heartbeat: Heartbeat::default(),
            reports: BTreeMap::new(),
        }
    }

    /// It has spoken, at this time.
    pub(crate) fn heard(&mut self, at: Millis) {
        self.heartbeat.data_received = self.heartbeat.data_received.max(Some(at));
        if !self.has_failed() {
            self.heartbeat.heard_before_failure = self.heartbeat.data_received;
        }
    }

    /// Takes what a header says about the member's features and data.
    pub(crate) fn note_header(&mut self, header: &Header) {
        let flags = header.message_flags;
        self.dialect.extensions |= flags.contains(MessageFlags::EXT_DATA);
        self.dialect.light_headers = header.flags.contains(NodeFlags::LIGHT_HEADERS).into();
        self.dialect.durable_writes = flags.contains(MessageFlags::DURABLE_WRITES).into();
        self.reported.is_out_of_sync = flags.contains(MessageFlags::OUT_OF_SYNC);
        self.dialect.slot_versions = flags.contains(MessageFlags::SLOT_VERSIONS).into();
        self.dialect.named_voters = flags.contains(MessageFlags::NAMED_VOTERS).into();
        self.dialect.shared_settings = flags.contains(MessageFlags::SHARED_SETTINGS).into();
        self.dialect.autopilot = flags.contains(MessageFlags::AUTOPILOT).into();
        self.announced.is_arbiter = flags.contains(MessageFlags::ARBITER);
        self.reported.offset = header.offset;
        self.reported.is_serving = header.cluster_ok;
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    pub(crate) fn is_replica(&self) -> bool {
        matches!(self.role, Role::Replica { .. })
    }

    pub(crate) fn is_replica_of(&self, primary: NodeId) -> bool {
        self.role == Role::Replica { of: Some(primary) }
    }

    pub(crate) fn primary(&self) -> Option<NodeId> {
        match self.role {
            Role::Replica { of } => of,
            Role::Primary | Role::Unknown => None,
        }
    }

    /// Whether the node tells its replicas of CLUSTER SETSLOT. Valkey began to do so in
    /// version 8, together with light headers. Redis has neither.
    pub(crate) fn replicates_open_slots(&self) -> Support {
        self.dialect.light_headers
    }

    /// Whether the node has shown that it understands light headers.
    pub(crate) fn has_light_headers(&self) -> bool {
        self.dialect.light_headers == Support::Yes
    }

    /// Whether the node has shown that it knows durable writes.
    pub(crate) fn has_durable_writes(&self) -> bool {
        self.dialect.durable_writes == Support::Yes
    }

    /// Whether the node has shown that it does not know durable writes.
    pub(crate) fn lacks_durable_writes(&self) -> bool {
        self.dialect.durable_writes == Support::No
    }

    /// Whether the node runs Tessera 0.5.0 or later.
    pub(crate) fn knows_automatic_mode(&self) -> Support {
        if self.lacks_durable_writes() { Support::No } else { self.dialect.automatic_mode }
    }

    /// Whether a replica is far away or may not be elected, so that `auto` prefers other replicas.
    pub(crate) fn is_second_choice(&self) -> bool {
        self.heartbeat.distance.is_far() || self.failover.no_failover
    }

    /// Whether the node has shown that it knows slot versions.
    pub(crate) fn has_slot_versions(&self) -> bool {
        self.dialect.slot_versions == Support::Yes
    }

    /// Whether the node has shown that it knows only Redis' rule.
    pub(crate) fn lacks_named_voters(&self) -> bool {
        self.dialect.named_voters == Support::No
    }

    /// Whether the node stands for election when its primary fails.
    pub(crate) fn may_stand(&self) -> bool {
        !self.failover.no_failover && !self.reported.is_out_of_sync
    }

    /// Whether the node has sent nothing since this process started.
    pub(crate) fn is_unheard(&self) -> bool {
        self.heartbeat.data_received.is_none()
    }

    /// Whether the node could take up that primary's offer of its role, as far as is known. Redis
    /// and Valkey send no status, and ignore offers.
    pub(crate) fn can_replace(&self, primary: &Node) -> bool {
        primary.serves_slots()
            && self.is_replica_of(primary.id)
            && self.may_stand()
            && !self.has_failed()
            && (self.status.run.is_some() || self.is_unheard())
            && (!self.status.is_unfit || self.status.is_resting)
            && !self.status.is_stopping
    }

    /// Whether the node is a primary with slots. Under Redis' rule these are the voters.
    pub(crate) fn serves_slots(&self) -> bool {
        self.is_primary() && !self.slots.is_empty()
    }

    pub(crate) fn in_handshake(&self) -> bool {
        self.handshake.stage == Stage::Handshake
    }

    /// Whether it only stands for an address at which this node looks for others.
    pub(crate) fn is_probe(&self) -> bool {
        self.handshake.source == Some(Source::Probe)
    }

    /// Whether it has not yet answered to the name by which it is known here.
    pub(crate) fn is_unproven(&self) -> bool {
        self.in_handshake() || self.handshake.source.is_some()
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.health, Health::Failed { .. })
    }

    pub(crate) fn failed_since(&self) -> Option<Millis> {
        match self.health {
            Health::Failed { since, .. } => Some(since),
            Health::Ok | Health::Suspected { .. } => None,
        }
    }

    pub(crate) fn is_suspected(&self) -> bool {
        matches!(self.health, Health::Suspected { .. })
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.health == Health::Ok
    }

    /// Whether the node's host says that its process is not there: a link has ended by end-of-file,
    /// connections have been refused since, for long enough, and the node has no link to this one
    /// either.
    ///
    /// A reset or a refusal alone may come from a firewall, and then the process is alive, serves
    /// its own side's clients and may see nothing but silence. It is judged by the timeout, by
    /// which it judges itself too.
    pub(crate) fn is_gone(&self, now: Millis) -> bool {
        let refused = self.links.refusals.is_some_and(|refusals| {
            refusals.count >= GONE_REFUSALS && now.since(refusals.since) >= GONE_AFTER
        });
        refused && self.links.hung_up && self.links.inbound.is_none()
    }

    /// Whether a ping has waited for the node timeout, and nothing else has come either.
    pub(crate) fn is_silent(&self, context: &Context) -> bool {
        let last_sign = self
            .heartbeat
            .ping_sent
            .map(|at| self.heartbeat.data_received.map_or(at, |heard| heard.max(at)));
        last_sign.is_some_and(|at| context.now().since(at) > context.config().node_timeout)
    }

    /// The node's process, unless that has stopped replying or has no link left.
    pub(crate) fn running_process(&self, context: &Context) -> Option<RunToken> {
        let has_link = self.links.inbound.is_some() || self.links.is_outbound_up;
        self.status.run.filter(|_| has_link && !self.is_silent(context))
    }

    /// As [`Node::is_gone`], if a new node has taken its address before any connection was refused.
    pub(crate) fn is_superseded(&self, now: Millis) -> bool {
        let has_ended = self.links.hung_up
            && self.links.hung_up_at.is_some_and(|at| now.since(at) >= GONE_AFTER);
        has_ended && self.address.ip.is_none() && self.links.inbound.is_none()
    }

    /// The flags as they stand in packets; `myself` for the node's own record.
    pub(crate) fn flags(&self, myself: bool) -> NodeFlags {
        let mut flags = NodeFlags::default();
        let table = [
            (self.is_primary(), NodeFlags::PRIMARY),
            (self.is_replica(), NodeFlags::REPLICA),
            (self.is_suspected(), NodeFlags::PFAIL),
            (self.has_failed(), NodeFlags::FAIL),
            (myself, NodeFlags::MYSELF),
            (self.in_handshake(), NodeFlags::HANDSHAKE),
            (!myself && self.address.ip.is_none(), NodeFlags::NOADDR),
            (self.handshake.send_meet, NodeFlags::MEET),
            (self.is_primary() && self.failover.had_replicas, NodeFlags::MIGRATE_TO),
            (self.failover.no_failover, NodeFlags::NOFAILOVER),
            (self.dialect.extensions || myself, NodeFlags::EXTENSIONS),
            (self.has_light_headers() || myself, NodeFlags::LIGHT_HEADERS),
        ];
        for (set, flag) in table {
            if set {
                flags |= flag;
            }
        }
        flags
    }

    /// The flags as they stand in CLUSTER NODES and nodes.conf.
    pub(crate) fn flag_names(&self, myself: bool) -> String {
        let flags = self.flags(myself);
        let names: Vec<&str> = FLAG_NAMES
            .iter()
            .filter(|(flag, _)| flags.contains(*flag))
            .map(|(_, name)| *name)
            .collect();
        if names.is_empty() { "noflags".to_owned() } else { names.join(",") }
    }

    /// The address that redirections name: `cluster-preferred-endpoint-type` applied.
    pub(crate) fn endpoint(&self, config: &ClusterConfig, way: ClientWay) -> String {
        use crate::PreferredEndpoint;
        match config.preferred_endpoint {
            PreferredEndpoint::Ip => self.client_ip_text(way),
            PreferredEndpoint::Hostname if self.announced.hostname.is_empty() => "?".to_owned(),
            PreferredEndpoint::Hostname => self.announced.hostname.clone(),
            PreferredEndpoint::Unknown => String::new(),
        }
    }

    /// The IP address that is announced to clients.
    pub(crate) fn client_ip_text(&self, way: ClientWay) -> String {
        self.announced.for_clients.ip(way).map_or_else(|| self.ip_text(), str::to_owned)
    }

    /// The port that is announced to clients.
    pub(crate) fn client_port(&self, way: ClientWay) -> u16 {
        self.announced
            .for_clients
            .port(way.tls)
            .unwrap_or_else(|| self.address.client_port(way.tls))
    }

    /// The name of its machine: its `cluster-host-id`, or else its IP address.
    pub(crate) fn host(&self) -> String {
        let host_id = self.announced.voting.as_ref().map(|it| it.host.clone());
        host_id.filter(|host| !host.is_empty()).unwrap_or_else(|| self.ip_text())
    }

    pub(crate) fn ip_text(&self) -> String {
        self.address.ip.map_or_else(String::new, |ip| ip.to_string())
    }
}

/// The names of flags, in the order in which they are printed.
pub(crate) const FLAG_NAMES: [(NodeFlags, &str); 8] = [
    (NodeFlags::MYSELF, "myself"),
    (NodeFlags::PRIMARY, "master"),
    (NodeFlags::REPLICA, "slave"),
    (NodeFlags::PFAIL, "fail?"),
    (NodeFlags::FAIL, "fail"),
    (NodeFlags::HANDSHAKE, "handshake"),
    (NodeFlags::NOADDR, "noaddr"),
    (NodeFlags::NOFAILOVER, "nofailover"),
];
