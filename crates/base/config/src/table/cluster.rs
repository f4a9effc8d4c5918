//! Cluster mode.

use super::{
    COUNT, Effect, FLAG, INT_MAX, LIST, LONG_COUNT, PORT, SECRET, Spec, bytes, checked, checks,
    choice, family, integer,
};
use crate::special::{ClusterSeeds, Networks, SlotStats};
use crate::value::{Bytes, Kind, Secret, choices};

choices! {
    /// The kind of node address announced to clients.
    ClusterEndpointType {
        /// Its address.
        Ip = "ip",
        /// Its announced host name.
        Hostname = "hostname",
        /// No address: they use the one they know.
        UnknownEndpoint = "unknown-endpoint",
    }
}

choices! {
    /// When a replica does not take over by itself.
    NoFailover {
        /// It takes over.
        No = "no",
        /// It never does.
        Yes = "yes",
        /// It does not while it has received no data.
        IfEmpty = "if-empty",
    }
}

choices! {
    /// A node's reaction when it cannot save the state of the cluster.
    ClusterConfigSave {
        /// It halts until there is room again.
        Sync = "sync",
        /// It goes on. After a restart it may have forgotten votes, and give them twice.
        BestEffort = "best-effort",
    }
}

choices! {
    /// The nodes that decide failures and elections.
    ClusterVoters {
        /// Named voters with durable writes, and otherwise the primaries.
        Auto = "auto",
        /// Nodes that the cluster chooses by zone and host.
        Named = "named",
        /// The primaries with slots, as in Redis.
        Primaries = "primaries",
    }
}

family! {
    /// Cluster mode.
    Cluster in cluster {
        /// Run as a node of a cluster.
        enabled: bool = false, "cluster-enabled", FLAG.immutable().effective();
        /// Number of databases in cluster mode, chosen by SELECT.
        databases: u32 = 1,
            "cluster-databases", integer(1, INT_MAX).recently_immutable().effective();
        /// File in which the node keeps the state of the cluster; not for editing.
        config_file: String = "nodes.conf".to_owned(),
            "cluster-config-file", checked(checks::cluster_config_file).immutable().effective();
        /// Reaction of the node when it cannot write that file.
        config_save_behavior: ClusterConfigSave = ClusterConfigSave::Sync,
            "cluster-config-save-behavior", choice(ClusterConfigSave::WORDS).effective();
        /// Milliseconds of silence after which a node is considered failed.
        node_timeout: u64 = 15_000, "cluster-node-timeout", LONG_COUNT.takes(Effect::Cluster);
        /// Fail over without waiting for `cluster-node-timeout` when a primary's host reports that
        /// the process is gone.
        fast_failover: bool = true, "cluster-fast-failover", FLAG.takes(Effect::Cluster);
        /// Nodes that decide failures and elections. `auto` means `named` with durable writes.
        /// `primaries` on any node brings Redis' rule back.
        voters: ClusterVoters = ClusterVoters::Auto,
            "cluster-voters", choice(ClusterVoters::WORDS).takes(Effect::Cluster);
        /// Only vote, and refuse slots and replicas.
        arbiter: bool = false, "cluster-arbiter", FLAG.immutable().effective();
        /// Name of the machine, where several IP addresses share one; empty: the IP address.
        host_id: String = String::new(),
            "cluster-host-id", checked(checks::host_id).takes(Effect::Cluster);
        /// Share users and directives with the other nodes. Needs `cluster-bus-secret`.
        shared_settings: bool = false, "cluster-shared-settings", FLAG.takes(Effect::Cluster);
        /// Let the cluster form, heal and resize itself. Needs `cluster-bus-secret`, and turns on
        /// shared settings and named voters.
        autopilot: bool = false, "cluster-autopilot", FLAG.takes(Effect::Cluster);
        /// Shards that autopilot maintains; 0: the current number, or 3 in a new cluster.
        shards: u16 = 0, "cluster-shards", integer(0, 16_384).takes(Effect::Cluster);
        /// Replicas that autopilot gives each shard; -1: the current number, or 1 in a new cluster.
        replicas: i64 = -1, "cluster-replicas", integer(-1, 30).takes(Effect::Cluster);
        /// Seconds after which autopilot replaces a failed node by a spare.
        replace_after: u32 = 300, "cluster-replace-after", COUNT.takes(Effect::Cluster);
        /// Lets autopilot move slots away from a shard that nears its memory limit, or has much
        /// more load than the others.
        balance: bool = false, "cluster-balance", FLAG.takes(Effect::Cluster);
        /// Port of the cluster bus; 0: the port plus 10,000.
        port: u16 = 0, "cluster-port", PORT.immutable().effective();
        /// Shared secret that authenticates cluster nodes. Empty: a new node proves that it has
        /// the password, if there is one and `protected-mode` is on.
        bus_secret: Secret = Secret::default(), "cluster-bus-secret", SECRET.takes(Effect::Cluster);
        /// Addresses and networks of Redis or Valkey nodes that need no secret or password.
        bus_trusted: Networks = Networks::default(), "cluster-bus-trusted", LIST.effective();
        /// Address that the node gives as its own; empty: the one others see. A host name here is
        /// the default of `cluster-announce-hostname`.
        announce_ip: String = String::new(),
            "cluster-announce-ip", super::TEXT.takes(Effect::Cluster);
        /// IPv4 address announced to clients; empty: the node's.
        announce_client_ipv4: String = String::new(),
            "cluster-announce-client-ipv4", checked(checks::ipv4).takes(Effect::Cluster);
        /// IPv6 address announced to clients; empty: the node's.
        announce_client_ipv6: String = String::new(),
            "cluster-announce-client-ipv6", checked(checks::ipv6).takes(Effect::Cluster);
        /// Port announced to clients but not to other nodes; 0: the node's own.
        announce_client_port: u16 = 0,
            "cluster-announce-client-port", PORT.takes(Effect::Cluster);
        /// TLS port announced to clients but not to other nodes; 0: the node's own.
        announce_client_tls_port: u16 = 0,
            "cluster-announce-client-tls-port", PORT.takes(Effect::Cluster);
        /// Port announced to clients; 0: `port`.
        announce_port: u16 = 0, "cluster-announce-port", PORT.takes(Effect::Cluster);
        /// TLS port announced to clients; 0: `tls-port`.
        announce_tls_port: u16 = 0,
            "cluster-announce-tls-port", PORT.takes(Effect::Cluster);
        /// Bus port announced to nodes; 0: the one it listens on.
        announce_bus_port: u16 = 0, "cluster-announce-bus-port", PORT.takes(Effect::Cluster);
        /// Host name announced to clients; empty: none.
        announce_hostname: String = String::new(),
            "cluster-announce-hostname", checked(checks::host_name).takes(Effect::Cluster);
        /// Human-readable name, shown in logs; empty: none.
        announce_human_nodename: String = String::new(),
            "cluster-announce-human-nodename", checked(checks::node_name).takes(Effect::Cluster);
        /// Where to look for nodes whose address has changed, each as host:port or
        /// host:port@bus-port. A host name may resolve to many nodes. With `cluster-autopilot`,
        /// empty nodes form or join a cluster through these.
        seeds: ClusterSeeds = ClusterSeeds::default(), "cluster-seeds", LIST.takes(Effect::Cluster);
        /// The kind of node address announced to clients.
        preferred_endpoint_type: ClusterEndpointType = ClusterEndpointType::Ip,
            "cluster-preferred-endpoint-type",
            choice(ClusterEndpointType::WORDS).takes(Effect::Cluster);
        /// Refuse everything while a slot is without an owner.
        require_full_coverage: bool = true,
            "cluster-require-full-coverage", FLAG.takes(Effect::Cluster);
        /// Serve reads even while the cluster is down.
        allow_reads_when_down: bool = false,
            "cluster-allow-reads-when-down", FLAG.takes(Effect::Cluster);
        /// Serve sharded pub/sub even while the cluster is down.
        allow_pubsubshard_when_down: bool = true, "cluster-allow-pubsubshard-when-down", FLAG.effective();
        /// Maximum age of a replica's data for a failover, in multiples of `cluster-node-timeout`;
        /// 0: no limit.
        replica_validity_factor: u32 = 10, "cluster-replica-validity-factor",
            COUNT.also(&["cluster-slave-validity-factor"]).takes(Effect::Cluster);
        /// Never fail over automatically; `if-empty`: not before it has received data.
        replica_no_failover: NoFailover = NoFailover::No, "cluster-replica-no-failover",
            choice(NoFailover::WORDS).also(&["cluster-slave-no-failover"]).takes(Effect::Cluster);
        /// The rank of a replica in the elections of Valkey 9.2; the lowest goes first.
        election_priority: u32 = 0, "cluster-replica-priority",
            integer(0, u32::MAX as i64).ignored("replicas are ranked by offset, then by node id");
        /// Let spare replicas go to primaries that have none.
        allow_replica_migration: bool = true, "cluster-allow-replica-migration",
            FLAG.takes(Effect::Cluster);
        /// Replicas that a primary keeps before one may go.
        migration_barrier: u32 = 1,
            "cluster-migration-barrier", COUNT.takes(Effect::Cluster);
        /// Milliseconds that a manual failover may take.
        manual_failover_timeout: u32 = 5000,
            "cluster-manual-failover-timeout", integer(1, INT_MAX).takes(Effect::Cluster);
        /// Maximum bytes waiting on a bus link before it is closed; 0: without limit.
        link_sendbuf_limit: Bytes = Bytes(0),
            "cluster-link-sendbuf-limit", bytes(0, u64::MAX).effective();
        /// Seconds for which a forgotten node may not come back by gossip.
        blacklist_ttl: u64 = 60, "cluster-blacklist-ttl", LONG_COUNT.takes(Effect::Cluster);
        /// Finished slot migrations that CLUSTER GETSLOTMIGRATIONS still shows.
        slot_migration_log_max_len: u64 = 1000,
            "cluster-slot-migration-log-max-len", LONG_COUNT.effective();
        /// Bytes of writes that the target of a migration may still lack when writes to its slots
        /// are held back; -1: any number.
        slot_migration_max_failover_repl_bytes: i64 = 0,
            "slot-migration-max-failover-repl-bytes", integer(-1, i64::MAX).effective();
        /// Bytes that the target of a migration may lack at the hand-over, in Redis 8.4.
        handoff_max_lag_bytes: Bytes = Bytes(1 << 20),
            "cluster-slot-migration-handoff-max-lag-bytes", bytes(0, u64::MAX)
                .ignored("set slot-migration-max-failover-repl-bytes");
        /// Milliseconds for which Redis 8.4 holds writes back at a hand-over of slots.
        write_pause_timeout: u64 = 10_000, "cluster-slot-migration-write-pause-timeout",
            LONG_COUNT.ignored("set cluster-manual-failover-timeout");
        /// Finished slot migrations that Redis 8 still shows.
        max_archived_tasks: u32 = 32, "cluster-slot-migration-max-archived-tasks",
            integer(1, INT_MAX).hidden().ignored("set cluster-slot-migration-log-max-len");
        /// Milliseconds for which Redis 8 waits until the target of a migration has caught up.
        sync_buffer_drain_timeout: u64 = 60_000,
            "cluster-slot-migration-sync-buffer-drain-timeout",
            LONG_COUNT.hidden().ignored("it tunes the migrations of Redis");
        /// Percentage of commands that Redis 8 checks for whether they would work in a cluster.
        compatibility_sample_ratio: u32 = 0, "cluster-compatibility-sample-ratio",
            integer(0, 100).ignored("commands are not sampled");
        /// Count use of CPU and network for each slot. Any value except `no` turns both on.
        slot_stats_enabled: SlotStats = SlotStats::default(), "cluster-slot-stats-enabled",
            Spec::new(Kind::Choices(SlotStats::WORDS)).effective();
        /// Percentage of the nodes that a packet gossips about.
        message_gossip_perc: u32 = 10,
            "cluster-message-gossip-perc", integer(1, 100).hidden()
                .ignored("the share of nodes in gossip is fixed");
        /// For tests: milliseconds between pings; 0: by the usual rule.
        ping_interval: u64 = 0,
            "cluster-ping-interval", LONG_COUNT.hidden().ignored("pings go by the node timeout");
    }
}
