//! Translates the directives for the cluster core.

use tessera_cluster::{
    AutopilotConfig, ClientAddress, ClusterConfig, PreferredEndpoint, SettingsKey, WantedVoters,
};
use tessera_config::Config;
use tessera_config::table::cluster::{ClusterEndpointType, ClusterVoters, NoFailover};
use tessera_config::table::replication::SyncTarget;

/// The cluster directives as the core wants them.
pub(crate) fn cluster_config(config: &Config) -> ClusterConfig {
    let cluster = &config.cluster;
    ClusterConfig {
        node_timeout: cluster.node_timeout,
        port: config.network.port,
        tls_port: config.tls.port,
        has_proxy_port: config.proxy.port != 0 || config.proxy.tls_port != 0,
        cluster_port: cluster.port,
        tls_cluster: config.tls.cluster,
        tls_replication: config.tls.replication,
        announce_ip: cluster.announce_ip.clone(),
        announce_port: cluster.announce_port,
        announce_tls_port: cluster.announce_tls_port,
        announce_bus_port: cluster.announce_bus_port,
        announce_hostname: cluster.announce_hostname.clone(),
        announce_human_nodename: cluster.announce_human_nodename.clone(),
        availability_zone: config.general.availability_zone.clone(),
        host_id: cluster.host_id.clone(),
        voters: match cluster.voters {
            ClusterVoters::Auto => WantedVoters::Auto,
            ClusterVoters::Named => WantedVoters::Named,
            ClusterVoters::Primaries => WantedVoters::Primaries,
        },
        is_arbiter: cluster.arbiter,
        settings_key: match cluster.shared_settings {
            true => cluster.bus_secret.reveal().map(SettingsKey::derive),
            false => None,
        },
        autopilot: cluster.autopilot.then(|| autopilot_config(config)),
        announce_client: ClientAddress {
            ipv4: cluster.announce_client_ipv4.clone(),
            ipv6: cluster.announce_client_ipv6.clone(),
            port: cluster.announce_client_port,
            tls_port: cluster.announce_client_tls_port,
        },
        seeds: cluster.seeds.places().collect(),
        preferred_endpoint: match cluster.preferred_endpoint_type {
            ClusterEndpointType::Ip => PreferredEndpoint::Ip,
            ClusterEndpointType::Hostname => PreferredEndpoint::Hostname,
            ClusterEndpointType::UnknownEndpoint => PreferredEndpoint::Unknown,
        },
        require_full_coverage: cluster.require_full_coverage,
        allow_reads_when_down: cluster.allow_reads_when_down,
        replica_validity_factor: u64::from(cluster.replica_validity_factor),
        replica_no_failover: cluster.replica_no_failover == NoFailover::Yes,
        no_failover_if_empty: cluster.replica_no_failover == NoFailover::IfEmpty,
        migration_barrier: cluster.migration_barrier,
        allow_replica_migration: cluster.allow_replica_migration,
        repl_ping_period: u64::from(config.replication.repl_ping_replica_period) * 1000,
        manual_failover_timeout: u64::from(cluster.manual_failover_timeout),
        blacklist_ttl: cluster.blacklist_ttl.saturating_mul(1000),
        fast_failover: cluster.fast_failover,
        is_durable: config.replication.target_sync_replicas != SyncTarget::OFF,
        is_automatic: config.replication.target_sync_replicas == SyncTarget::Auto,
        is_cache: config.memory.maxmemory_policy.evicts_any_key(),
        has_data_files: config.has_data_files(),
        is_sync_eligible: config.replication.sync_eligible,
        min_sync_replicas: config.replication.min_sync_replicas,
        compact_bus: true,
        slot_versions: true,
        durable_writes: true,
        automatic_mode: true,
        boot_id: tessera_platform::os::boot_id(),
    }
}

fn autopilot_config(config: &Config) -> AutopilotConfig {
    let replication = &config.replication;
    let is_durable = match replication.target_sync_replicas {
        SyncTarget::Auto => !config.memory.maxmemory_policy.evicts_any_key(),
        target => target.is_explicit(),
    };
    let in_sync = if is_durable { replication.min_sync_replicas } else { 0 };
    AutopilotConfig {
        shards: Some(config.cluster.shards).filter(|shards| *shards > 0),
        replicas: config.cluster.replicas.try_into().ok(),
        replace_after: u64::from(config.cluster.replace_after) * 1000,
        balances: config.cluster.balance,
        least_replicas: in_sync
            .max(replication.min_replicas_to_write)
            .try_into()
            .unwrap_or(u8::MAX),
        most_in_sync: replication.target_sync_replicas.most_replicas(),
        is_sync_eligible: replication.sync_eligible || !is_durable,
    }
}
