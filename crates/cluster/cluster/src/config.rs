//! The operator's configuration, as far as the cluster core needs it.

use crate::{AutopilotConfig, ClientAddress, SettingsKey};

/// The address of a node that is shown to clients (`cluster-preferred-endpoint-type`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PreferredEndpoint {
    /// The IP address.
    #[default]
    Ip,
    /// The announced hostname, `?` where there is none.
    Hostname,
    /// No address: clients keep the one that they are connected to.
    Unknown,
}

/// The voters that a node asks for (`cluster-voters`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum WantedVoters {
    /// Named voters if its writes are durable.
    #[default]
    Auto,
    /// Named voters.
    Named,
    /// The primaries, as in Redis. This outranks what other nodes ask for.
    Primaries,
}

/// The cluster directives of redis.conf. Times are in milliseconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// `cluster-node-timeout`.
    pub node_timeout: u64,
    /// `port`: the clients' plain TCP port; 0 where there is none.
    pub port: u16,
    /// `tls-port`; 0 where there is none.
    pub tls_port: u16,
    /// `proxy-port` or `tls-proxy-port` is set.
    pub has_proxy_port: bool,
    /// `cluster-port`; 0 means base port + 10000.
    pub cluster_port: u16,
    /// `tls-cluster`: the base port is then `tls_port`.
    pub tls_cluster: bool,
    /// `tls-replication`: replicas connect to their primary's TLS port.
    pub tls_replication: bool,
    /// `cluster-announce-ip`, empty to learn it from peers.
    pub announce_ip: String,
    /// `cluster-announce-port`; 0 announces `port`.
    pub announce_port: u16,
    /// `cluster-announce-tls-port`; 0 announces `tls_port`.
    pub announce_tls_port: u16,
    /// `cluster-announce-bus-port`; 0 announces the real one.
    pub announce_bus_port: u16,
    /// `cluster-announce-hostname`, empty for none.
    pub announce_hostname: String,
    /// `cluster-announce-human-nodename`, empty for none.
    pub announce_human_nodename: String,
    /// `availability-zone`; empty: unknown.
    pub availability_zone: String,
    /// `cluster-host-id`, without spaces; empty: the IP address tells the host.
    pub host_id: String,
    /// `cluster-voters`.
    pub voters: WantedVoters,
    /// `cluster-arbiter`: the node takes neither slots nor replicas.
    pub is_arbiter: bool,
    /// The key for shared settings, if `cluster-shared-settings` is on.
    pub settings_key: Option<SettingsKey>,
    /// Autopilot's directives, if `cluster-autopilot` is on.
    pub autopilot: Option<AutopilotConfig>,
    /// `cluster-announce-client-ipv4`, `-ipv6`, `-port` and `-tls-port`.
    pub announce_client: ClientAddress,
    /// `cluster-seeds`: host and bus port of each.
    pub seeds: Vec<(String, u16)>,
    /// `cluster-preferred-endpoint-type`.
    pub preferred_endpoint: PreferredEndpoint,
    /// `cluster-require-full-coverage`: the cluster is down while a slot has no owner.
    pub require_full_coverage: bool,
    /// `cluster-allow-reads-when-down`.
    pub allow_reads_when_down: bool,
    /// `cluster-replica-validity-factor`; 0 lets a replica of any data age stand for election.
    pub replica_validity_factor: u64,
    /// `cluster-replica-no-failover`.
    pub replica_no_failover: bool,
    /// The value `if-empty` of that directive: a replica at offset 0 does not stand.
    pub no_failover_if_empty: bool,
    /// `cluster-migration-barrier`: replicas which a primary keeps when one of them migrates.
    pub migration_barrier: u32,
    /// `cluster-allow-replica-migration`.
    pub allow_replica_migration: bool,
    /// `repl-ping-replica-period`, in milliseconds.
    pub repl_ping_period: u64,
    /// `cluster-manual-failover-timeout`: a manual failover is given up after this long.
    pub manual_failover_timeout: u64,
    /// `cluster-blacklist-ttl`, in milliseconds: how long gossip may not bring a forgotten node
    /// back.
    pub blacklist_ttl: u64,
    /// `cluster-fast-failover`: a process that its host reports as gone is failed at once.
    pub fast_failover: bool,
    /// `target-sync-replicas` is not 0: as a primary, this node makes its shard durable if it can.
    pub is_durable: bool,
    /// `target-sync-replicas auto`: it does so only where that helps, and accepts a loss where
    /// waiting cannot prevent it.
    pub is_automatic: bool,
    /// `maxmemory-policy` may evict any key.
    pub is_cache: bool,
    /// The node has an append-only file, or saves snapshots.
    pub has_data_files: bool,
    /// `sync-eligible`.
    pub is_sync_eligible: bool,
    /// `min-sync-replicas`: in-sync replicas that a shard keeps when a replica migrates.
    pub min_sync_replicas: u32,
    /// Whether the node offers compact packets. Without them it speaks as Redis does, so that the
    /// simulator can mix both kinds.
    pub compact_bus: bool,
    /// Whether the node knows slot versions and named voters. The simulator turns them off to test
    /// mixed clusters.
    pub slot_versions: bool,
    /// Whether the node knows durable writes. The simulator turns this off, with the slot versions,
    /// to play Redis or Valkey.
    pub durable_writes: bool,
    /// Whether the node knows `target-sync-replicas auto`. The simulator turns this off to play
    /// release 0.4.0.
    pub automatic_mode: bool,
    /// Tells this start of the machine from any other; 0 if it is unknown.
    pub boot_id: u64,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        ClusterConfig {
            node_timeout: 15_000,
            port: 6379,
            tls_port: 0,
            has_proxy_port: false,
            cluster_port: 0,
            tls_cluster: false,
            tls_replication: false,
            announce_ip: String::new(),
            announce_port: 0,
            announce_tls_port: 0,
            announce_bus_port: 0,
            announce_hostname: String::new(),
            announce_human_nodename: String::new(),
            availability_zone: String::new(),
            host_id: String::new(),
            voters: WantedVoters::Auto,
            is_arbiter: false,
            settings_key: None,
            autopilot: None,
            announce_client: ClientAddress::default(),
            seeds: Vec::new(),
            preferred_endpoint: PreferredEndpoint::Ip,
            require_full_coverage: true,
            allow_reads_when_down: false,
            replica_validity_factor: 10,
            replica_no_failover: false,
            no_failover_if_empty: false,
            migration_barrier: 1,
            allow_replica_migration: true,
            repl_ping_period: 10_000,
            manual_failover_timeout: 5000,
            blacklist_ttl: 60_000,
            fast_failover: true,
            is_durable: false,
            is_automatic: false,
            is_cache: false,
            has_data_files: false,
            is_sync_eligible: true,
            min_sync_replicas: 0,
            compact_bus: true,
            slot_versions: true,
            durable_writes: true,
            automatic_mode: true,
            boot_id: 0,
        }
    }
}

impl ClusterConfig {
    /// The bus port is the base port plus this, where none is configured.
    pub(crate) const BUS_PORT_OFFSET: u16 = 10_000;

    /// The port on which the bus listens; 0 if the sum does not fit a port number.
    pub fn bus_port(&self) -> u16 {
        if self.cluster_port != 0 {
            return self.cluster_port;
        }
        let base = if self.tls_cluster { self.tls_port } else { self.port };
        base.checked_add(Self::BUS_PORT_OFFSET).unwrap_or(0)
    }

    /// Whether this node changes its shard by itself. Autopilot decides that if it is on.
    pub(crate) fn migrates(&self) -> bool {
        self.allow_replica_migration && self.autopilot.is_none()
    }

    /// Whether peers and replicas get the TLS port as the first one.
    pub(crate) fn base_port_is_tls(&self) -> bool {
        self.tls_cluster
    }

    pub(crate) fn announced_port(&self) -> u16 {
        if self.announce_port != 0 { self.announce_port } else { self.port }
    }

    pub(crate) fn announced_tls_port(&self) -> u16 {
        if self.announce_tls_port != 0 { self.announce_tls_port } else { self.tls_port }
    }

    pub(crate) fn announced_bus_port(&self) -> u16 {
        if self.announce_bus_port != 0 { self.announce_bus_port } else { self.bus_port() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bus_port_follows_the_base_port() {
        let config = ClusterConfig { port: 7000, ..ClusterConfig::default() };
        assert_eq!(config.bus_port(), 17_000);
        let tls = ClusterConfig { tls_cluster: true, tls_port: 7100, ..config.clone() };
        assert_eq!(tls.bus_port(), 17_100);
        assert_eq!(ClusterConfig { port: 60_000, ..config.clone() }.bus_port(), 0);
        assert_eq!(ClusterConfig { cluster_port: 9, ..config }.bus_port(), 9);
    }
}
