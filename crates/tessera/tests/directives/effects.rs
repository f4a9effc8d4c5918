//! The directives that have an effect, and which test sees it.

use super::seen::*;
use tessera_testkit::Wire;

/// Where the effect of a directive is seen.
pub(crate) enum Seen {
    /// On a server that runs, by CONFIG SET.
    Running(fn(&mut Wire)),
    /// On servers that the test starts.
    Started(fn()),
    /// By another test: its file, and its name.
    By(&'static str, &'static str),
    /// By no test, for this reason.
    Unseen(&'static str),
}
use Seen::{By, Running, Started, Unseen};

const IN_SYSLOG: &str = "crates/node/server/src/system/syslog.rs";
const SYSLOG: &str = "lines_reach_the_daemon_also_after_its_restart";
const IN_SERVER: &str = "crates/tessera/tests/servers/process/server.rs";
const IN_START: &str = "crates/tessera/tests/servers/process/start.rs";
const IN_PERSISTENCE: &str = "crates/tessera/tests/servers/persistence/restarts.rs";
const IN_REPLICATION: &str = "crates/tessera/tests/servers/replication/stream.rs";
const IN_SPILL: &str = "crates/tessera/tests/servers/spill/mod.rs";
const IN_DURABLE: &str = "crates/tessera/tests/servers/durable/rules.rs";
const SILENT_REPLICA: &str = "a_silent_replica_leaves_the_set_and_rejoins_by_itself";
const IN_PROXY: &str = "crates/tessera/tests/servers/proxy/transactions.rs";
const IN_PROXY_LIMITS: &str = "crates/tessera/tests/servers/proxy/limits.rs";
const IN_PROXY_SECURITY: &str = "crates/tessera/tests/servers/proxy/security.rs";
const BEYOND_A_LIMIT: &str = "a_transaction_beyond_a_limit_changes_nothing";
const IN_FULL_SYNC: &str = "crates/tessera/tests/servers/replication/full_sync.rs";
const IN_MIGRATIONS: &str = "crates/tessera/tests/servers/slots/migrations.rs";
const IN_SLOT_STATS: &str = "crates/tessera/tests/servers/slots/stats.rs";
const IN_ADDRESSES: &str = "crates/tessera/tests/servers/cluster/addresses.rs";
const IN_OBSERVING: &str = "crates/tessera/tests/servers/observability/observing.rs";
const IN_MODULES: &str = "crates/tessera/tests/servers/types/modules.rs";
const DEFAULTS: &str = "a_replica_with_other_defaults_has_the_same_values";
const IN_CUCKOO: &str = "crates/data/sketch/tests/sketch/cuckoo.rs";
const CUCKOO_DEFAULTS: &str = "directives_do_not_make_a_replica_differ";
const IN_SERIES: &str = "crates/data/timeseries/tests/series/directives.rs";
const SERIES_DEFAULTS: &str = "directives_give_defaults_to_new_series";
const POLICY: &str = "a_compaction_policy_gives_rules_to_a_series_that_a_sample_creates";
const IN_SEARCH: &str = "crates/node/commands/tests/commands/search_clients.rs";
const SEARCH_DEFAULTS: &str = "directives_are_the_defaults_of_the_options";
const IN_NEWER: &str = "crates/node/commands/tests/commands/newer.rs";
const DUPLICATES: &str = "a_message_is_a_duplicate_until_it_is_forgotten";
const SLOW: &str = "single_slow_commands_are_logged_among_quick_ones";
const LARGE: &str = "large_requests_and_answers_are_logged";
const IN_EVICTION: &str = "crates/node/commands/tests/eviction.rs";
const IN_CACHE: &str = "crates/tessera/tests/servers/memory/full_cache.rs";
const IN_DEFRAG: &str = "crates/node/server/src/background/defrag.rs";
const IN_CORE: &str = "crates/cluster/cluster/tests/core/commands.rs";
const IN_TLS: &str = "crates/tessera/tests/servers/security/tls.rs";
const IN_TLS_NODES: &str = "crates/tessera/tests/servers/security/tls_nodes.rs";
const IN_CONNECTIONS: &str = "crates/base/tls/tests/connections/main.rs";
const IN_BUS_SECRET: &str = "crates/tessera/tests/peers/bus_secret.rs";
const IN_AUTOPILOT: &str = "crates/dev/sim/tests/scenarios/autopilot/shape.rs";
const IN_OUTAGES: &str = "crates/dev/sim/tests/scenarios/voters/outages.rs";
const IN_SIM: &str = "crates/dev/sim/tests/scenarios/failover.rs";

/// The directives that have an effect, and where it is seen.
pub(crate) const EFFECTS: &[(&str, Seen)] = &[
    // general
    ("daemonize", By("crates/tessera/tests/peers/redis_cli.rs", "a_cluster_by_hand")),
    ("pidfile", By(IN_SERVER, "sigterm_ends_it_in_good_order")),
    ("databases", Started(databases)),
    ("dir", Started(dir)),
    ("availability-zone", Running(availability_zone)),
    (
        "busy-reply-threshold",
        By(
            "crates/tessera/tests/servers/scripting/scripts.rs",
            "a_slow_script_holds_its_own_keys_and_nobody_else",
        ),
    ),
    (
        "propagation-error-behavior",
        By(
            "crates/tessera/tests/peers/redis8.rs",
            "a_replica_halts_before_a_write_that_it_cannot_apply",
        ),
    ),
    ("hz", Started(hz)),
    ("supervised", Started(supervised)),
    ("loglevel", Started(loglevel)),
    ("log-format", Started(log_lines)),
    ("log-timestamp-format", Started(log_lines)),
    ("syslog-enabled", By(IN_SYSLOG, SYSLOG)),
    ("syslog-ident", By(IN_SYSLOG, SYSLOG)),
    ("syslog-facility", By(IN_SYSLOG, SYSLOG)),
    ("crash-log-enabled", Started(crash_log_enabled)),
    ("set-proc-title", Started(process_title)),
    ("proc-title-template", Started(process_title)),
    ("oom-score-adj", Started(oom_scores)),
    ("oom-score-adj-values", Started(oom_scores)),
    ("logfile", Started(logfile)),
    ("disable-thp", Started(disable_thp)),
    ("shutdown-timeout", Started(shutdown_timeout)),
    ("shutdown-on-sigint", By(IN_PERSISTENCE, "save_points_write_a_snapshot_by_themselves")),
    ("shutdown-on-sigterm", By(IN_PERSISTENCE, "save_points_write_a_snapshot_by_themselves")),
    ("requirepass", By(IN_SERVER, "a_password_is_asked_for")),
    ("aclfile", By("crates/tessera/tests/servers/security/users.rs", "users_are_kept_in_a_file")),
    (
        "acllog-max-len",
        By(
            "crates/node/commands/tests/commands/acl.rs",
            "what_was_denied_is_logged_once_for_all_alike",
        ),
    ),
    ("acl-pubsub-default", Running(acl_pubsub_default)),
    ("enable-protected-configs", By("crates/base/config/src/set.rs", "protected_and_loading")),
    (
        "enable-debug-command",
        By("crates/node/commands/tests/commands/server.rs", "debugging_must_be_allowed"),
    ),
    (
        "import-mode",
        By(
            "crates/node/commands/tests/commands/importing.rs",
            "an_import_source_sees_what_has_expired",
        ),
    ),
    // network
    ("port", By(IN_SERVER, "a_unix_socket_serves_like_a_port")),
    ("bind", Started(bind)),
    ("bind-source-addr", Started(bind_source_addr)),
    ("unixsocket", By(IN_SERVER, "a_unix_socket_serves_like_a_port")),
    ("unixsocketperm", By(IN_SERVER, "a_unix_socket_serves_like_a_port")),
    ("unixsocketgroup", By(IN_START, "a_unix_socket_belongs_to_the_group_that_is_named")),
    ("protected-mode", Started(protected_mode)),
    ("tcp-backlog", Started(tcp_backlog)),
    ("timeout", By(IN_SERVER, "an_idle_client_is_disconnected")),
    ("tcp-keepalive", Started(tcp_keepalive)),
    ("maxclients", By(IN_SERVER, "more_clients_than_allowed_are_refused")),
    ("io-threads", Started(io_threads)),
    ("proto-max-bulk-len", Running(proto_max_bulk_len)),
    ("client-query-buffer-limit", By(IN_SERVER, "a_client_that_sends_no_end_is_disconnected")),
    ("client-output-buffer-limit", By(IN_SERVER, "a_client_that_does_not_read_is_disconnected")),
    (
        "max-new-tls-connections-per-cycle",
        Unseen("how soon other clients are served again, in microseconds"),
    ),
    // TLS
    ("tls-port", By(IN_TLS, "clients_show_certificates_as_they_are_asked_to")),
    ("tls-cert-file", By(IN_TLS, "certificates_are_exchanged_and_nobody_loses_a_connection")),
    ("tls-key-file", By(IN_TLS, "certificates_are_exchanged_and_nobody_loses_a_connection")),
    ("tls-key-file-pass", By(IN_TLS, "redis_cli_speaks_to_it_with_any_key")),
    (
        "tls-client-cert-file",
        By(IN_TLS_NODES, "a_node_may_be_another_to_those_that_it_connects_to"),
    ),
    ("tls-client-key-file", By(IN_TLS_NODES, "a_node_may_be_another_to_those_that_it_connects_to")),
    ("tls-client-key-file-pass", By(IN_CONNECTIONS, "a_key_is_opened_by_its_password")),
    ("tls-ca-cert-file", By(IN_TLS, "clients_show_certificates_as_they_are_asked_to")),
    ("tls-ca-cert-dir", By(IN_CONNECTIONS, "authorities_may_be_a_directory_of_files")),
    ("tls-auth-clients", By(IN_TLS, "clients_show_certificates_as_they_are_asked_to")),
    ("tls-auth-clients-user", By(IN_TLS, "a_client_is_the_user_that_its_certificate_names")),
    (
        "tls-replication",
        By(IN_TLS_NODES, "a_replica_over_tls_has_all_data_in_every_way_of_getting_it"),
    ),
    ("tls-cluster", By(IN_TLS_NODES, "a_cluster_over_tls_survives_the_loss_of_a_primary")),
    ("tls-protocols", By(IN_TLS, "openssl_gets_the_cipher_that_the_directives_choose")),
    ("tls-ciphers", By(IN_TLS, "openssl_gets_the_cipher_that_the_directives_choose")),
    ("tls-ciphersuites", By(IN_TLS, "openssl_gets_the_cipher_that_the_directives_choose")),
    ("tls-groups", By(IN_TLS, "openssl_gets_only_the_key_exchanges_that_are_allowed")),
    ("tls-prefer-server-ciphers", By(IN_TLS, "openssl_gets_the_cipher_that_the_directives_choose")),
    ("tls-session-caching", By(IN_TLS, "sessions_are_resumed_for_a_while")),
    (
        "tls-auto-reload-interval",
        By(IN_TLS, "certificates_are_exchanged_and_nobody_loses_a_connection"),
    ),
    ("tls-session-cache-timeout", By(IN_TLS, "sessions_are_resumed_for_a_while")),
    // memory
    ("maxmemory", By(IN_EVICTION, "without_eviction_only_what_may_take_memory_is_refused")),
    (
        "maxmemory-auto-percent",
        By(IN_EVICTION, "the_automatic_limit_refuses_writes_and_evicts_nothing"),
    ),
    ("maxmemory-policy", By(IN_EVICTION, "every_policy_keeps_the_limit_and_its_word")),
    ("maxmemory-samples", Unseen("how good the choice of keys is, which only statistics show")),
    ("maxmemory-eviction-tenacity", Unseen("how long an eviction may take, in microseconds")),
    (
        "maxmemory-clients",
        By("crates/tessera/tests/servers/memory/client_memory.rs", "a_lower_limit_counts_at_once"),
    ),
    (
        "active-expire-effort",
        By("crates/node/server/src/background/expire.rs", "hz_and_effort_set_the_pace"),
    ),
    ("collapse-huge-pages", Started(collapse_huge_pages)),
    ("activedefrag", By(IN_CACHE, "memory_of_all_types_comes_back_during_a_snapshot")),
    ("active-defrag-ignore-bytes", By(IN_DEFRAG, "the_effort_rises_between_the_thresholds")),
    ("active-defrag-threshold-lower", By(IN_DEFRAG, "the_effort_rises_between_the_thresholds")),
    ("active-defrag-threshold-upper", By(IN_DEFRAG, "the_effort_rises_between_the_thresholds")),
    ("active-defrag-cycle-min", By(IN_DEFRAG, "the_effort_rises_between_the_thresholds")),
    ("active-defrag-cycle-max", By(IN_DEFRAG, "the_effort_rises_between_the_thresholds")),
    ("active-defrag-cycle-us", Unseen("how long a cycle takes, in microseconds")),
    ("active-defrag-max-scan-fields", Unseen("how long a slot is locked, in microseconds")),
    ("lfu-log-factor", Running(lfu_log_factor)),
    ("lfu-decay-time", By(IN_EVICTION, "frequencies_are_shown_under_lfu_and_idle_times_otherwise")),
    ("lazyfree-lazy-eviction", By(IN_EVICTION, "replicas_and_listeners_are_told")),
    (
        "lazyfree-lazy-user-flush",
        By(
            "crates/node/commands/tests/commands/keys.rs",
            "a_flushed_slot_is_propagated_as_the_directive_says",
        ),
    ),
    (
        "lazyfree-lazy-expire",
        By(
            "crates/node/commands/tests/commands/propagation.rs",
            "how_expired_keys_are_deleted_is_configured",
        ),
    ),
    (
        "lazyfree-lazy-server-del",
        By("crates/node/commands/tests/commands/sets.rs", "replicas_do_what_was_done"),
    ),
    // persistence
    ("rdbcompression", Running(rdbcompression)),
    ("rdbchecksum", Started(rdbchecksum)),
    ("save", By(IN_PERSISTENCE, "save_points_write_a_snapshot_by_themselves")),
    ("dbfilename", By(IN_PERSISTENCE, "a_snapshot_that_fails_stops_writes_until_one_succeeds")),
    ("rdb-save-incremental-fsync", Unseen("how steadily the disk works")),
    ("rdb-version-check", Started(rdb_version_check)),
    (
        "rdb-save-version",
        By(
            IN_PERSISTENCE,
            "a_snapshot_of_a_fixed_version_is_refused_where_it_would_lose_something",
        ),
    ),
    (
        "stop-writes-on-bgsave-error",
        By(IN_PERSISTENCE, "a_snapshot_that_fails_stops_writes_until_one_succeeds"),
    ),
    ("rdb-key-save-delay", By(IN_PERSISTENCE, "snapshots_bring_everything_back")),
    ("key-load-delay", By(IN_PERSISTENCE, "loading_takes_as_long_as_a_test_wants")),
    (
        "rdb-del-sync-files",
        By(
            "crates/node/server/src/persistence/snapshots/spool.rs",
            "every_reader_gets_the_whole_payload_and_no_file_stays",
        ),
    ),
    (
        "aof-use-rdb-preamble",
        By(IN_PERSISTENCE, "a_base_in_the_form_of_commands_brings_everything_back"),
    ),
    (
        "sanitize-dump-payload",
        By("crates/node/commands/tests/commands/payloads.rs", "what_is_corrupt_is_refused"),
    ),
    ("appendonly", By(IN_PERSISTENCE, "the_append_only_file_brings_everything_back")),
    ("appendfilename", By(IN_PERSISTENCE, "the_files_have_the_names_that_are_wanted")),
    ("appenddirname", By(IN_PERSISTENCE, "the_files_have_the_names_that_are_wanted")),
    ("appendfsync", By(IN_PERSISTENCE, "a_sync_is_waited_for_as_appendfsync_says")),
    ("no-appendfsync-on-rewrite", By(IN_PERSISTENCE, "a_sync_is_waited_for_as_appendfsync_says")),
    ("auto-aof-rewrite-percentage", By(IN_PERSISTENCE, "a_file_that_has_grown_is_rewritten")),
    ("auto-aof-rewrite-min-size", By(IN_PERSISTENCE, "a_file_that_has_grown_is_rewritten")),
    ("aof-load-truncated", By(IN_PERSISTENCE, "a_file_that_is_cut_short_or_damaged")),
    ("aof-timestamp-enabled", By(IN_PERSISTENCE, "annotations_say_when_something_was_written")),
    ("aof-manifest-offsets", By(IN_PERSISTENCE, "the_manifest_can_name_offsets")),
    ("aof-rewrite-incremental-fsync", Unseen("how steadily the disk works")),
    ("aof-disable-auto-gc", By(IN_PERSISTENCE, "a_file_that_has_grown_is_rewritten")),
    // replication
    ("replicaof", Started(replicaof)),
    ("masterauth", Started(masterauth)),
    ("masteruser", Started(masterauth)),
    ("replica-read-only", Started(as_a_replica)),
    ("replica-serve-stale-data", Started(as_a_replica)),
    ("replica-announced", Running(replica_announced)),
    ("replica-priority", Started(as_a_replica)),
    ("replica-ignore-maxmemory", By(IN_EVICTION, "a_replica_leaves_eviction_to_its_primary")),
    ("replica-announce-ip", Started(replicaof)),
    ("replica-announce-port", Started(replicaof)),
    ("repl-backlog-size", Running(repl_backlog_size)),
    ("repl-spill", By(IN_SPILL, "only_nodes_with_files_and_a_promise_spill_by_default")),
    ("repl-spill-limit", By(IN_SPILL, "a_slow_replica_is_reported_and_ends_at_the_limit")),
    ("repl-backlog-ttl", By(IN_REPLICATION, "a_log_that_nobody_reads_is_freed")),
    (
        "repl-diskless-sync",
        By(IN_FULL_SYNC, "replicas_that_come_within_the_delay_share_a_snapshot"),
    ),
    (
        "repl-diskless-sync-delay",
        By(IN_FULL_SYNC, "replicas_that_come_within_the_delay_share_a_snapshot"),
    ),
    (
        "repl-diskless-sync-max-replicas",
        By(IN_FULL_SYNC, "replicas_that_come_within_the_delay_share_a_snapshot"),
    ),
    ("repl-diskless-load", By(IN_REPLICATION, "a_replica_keeps_its_data_until_the_new_is_whole")),
    ("repl-timeout", Started(repl_timeout)),
    ("repl-ping-replica-period", Started(repl_ping_replica_period)),
    ("min-replicas-to-write", Running(min_replicas_to_write)),
    ("min-replicas-max-lag", Started(min_replicas_max_lag)),
    ("target-sync-replicas", By(IN_DURABLE, "all_that_tells_of_a_write_waits_for_the_replica")),
    ("min-sync-replicas", By(IN_DURABLE, SILENT_REPLICA)),
    (
        "min-sync-replicas-auto",
        By(
            "crates/tessera/tests/servers/autopilot/minimum.rs",
            "the_minimum_rises_only_with_the_third_copy_and_outlasts_its_loss",
        ),
    ),
    ("sync-eligible", By(IN_DURABLE, SILENT_REPLICA)),
    ("sync-replica-timeout", By(IN_DURABLE, SILENT_REPLICA)),
    // proxy
    ("proxy-port", By(IN_PROXY, "a_node_looks_like_one_server_with_all_keys")),
    ("tls-proxy-port", By(IN_PROXY_SECURITY, "the_proxy_port_and_the_links_speak_tls")),
    ("proxy-order", By(IN_PROXY, "a_pipeline_keeps_its_order_unless_that_is_relaxed")),
    ("proxy-timeout", By(IN_PROXY_LIMITS, "a_halted_shard_holds_up_only_its_own_clients")),
    ("proxy-max-copy-bytes", By(IN_PROXY_LIMITS, BEYOND_A_LIMIT)),
    ("proxy-max-keys", By(IN_PROXY_LIMITS, BEYOND_A_LIMIT)),
    ("proxy-max-hold-time", By(IN_PROXY_LIMITS, BEYOND_A_LIMIT)),
    // cluster
    ("cluster-databases", By(IN_MIGRATIONS, "databases_move_with_their_slots")),
    ("cluster-slot-stats-enabled", By(IN_SLOT_STATS, "slots_are_charged_for_what_clients_do")),
    ("cluster-announce-client-ipv4", Started(cluster)),
    ("cluster-announce-client-ipv6", Started(cluster)),
    ("cluster-announce-client-port", Started(cluster)),
    ("cluster-announce-client-tls-port", Started(cluster)),
    ("cluster-seeds", By(IN_ADDRESSES, "a_cluster_with_new_addresses_finds_itself_at_the_seeds")),
    (
        "cluster-link-sendbuf-limit",
        By("crates/node/server/src/bus/link.rs", "a_link_takes_no_more_than_it_is_allowed_to"),
    ),
    (
        "cluster-config-save-behavior",
        By(
            "crates/node/server/src/bus/control/saving/tests.rs",
            "a_node_that_does_its_best_goes_on_without_its_file",
        ),
    ),
    ("cluster-enabled", Started(cluster)),
    ("cluster-config-file", Started(cluster)),
    ("cluster-port", Started(cluster)),
    ("cluster-voters", By(IN_OUTAGES, "each_of_three_machines_or_zones_is_lost_again_and_again")),
    ("cluster-host-id", By(IN_OUTAGES, "two_machines_and_an_arbiter_survive_the_loss_of_any_one")),
    ("cluster-autopilot", By(IN_AUTOPILOT, "an_existing_cluster_keeps_its_shape_and_heals")),
    ("cluster-shards", By(IN_AUTOPILOT, "the_cluster_follows_the_wanted_shape")),
    ("cluster-replicas", By(IN_AUTOPILOT, "the_cluster_follows_the_wanted_shape")),
    ("cluster-replace-after", By(IN_AUTOPILOT, "a_dead_node_is_replaced_in_time_and_may_return")),
    (
        "cluster-balance",
        By(
            "crates/dev/sim/tests/scenarios/autopilot/skew.rs",
            "a_full_shard_and_a_busy_shard_are_relieved_once",
        ),
    ),
    ("cluster-arbiter", By(IN_OUTAGES, "two_machines_and_an_arbiter_survive_the_loss_of_any_one")),
    (
        "cluster-shared-settings",
        By(
            "crates/tessera/tests/servers/proxy/settings.rs",
            "shared_settings_outrank_the_files_until_they_are_unset",
        ),
    ),
    ("cluster-bus-secret", By(IN_BUS_SECRET, "who_does_not_know_the_secret_stays_outside")),
    (
        "cluster-bus-trusted",
        By(IN_BUS_SECRET, "nodes_of_other_makes_are_spoken_to_if_they_are_trusted"),
    ),
    ("cluster-announce-ip", Started(cluster)),
    ("cluster-announce-port", Started(cluster)),
    ("cluster-announce-tls-port", Started(cluster)),
    ("cluster-announce-bus-port", Started(cluster)),
    ("cluster-announce-hostname", Started(cluster)),
    ("cluster-announce-human-nodename", By(IN_CORE, "the_name_for_people_is_sent_to_other_nodes")),
    ("cluster-preferred-endpoint-type", Started(cluster)),
    ("cluster-require-full-coverage", Started(cluster)),
    ("cluster-allow-reads-when-down", Started(cluster)),
    (
        "cluster-allow-pubsubshard-when-down",
        By("crates/cluster/cluster/src/view.rs", "refusals_by_state_and_kind_of_command"),
    ),
    (
        "cluster-node-timeout",
        By(IN_SIM, "a_stopped_primary_is_replaced_within_3300_ms_at_a_timeout_of_2000"),
    ),
    (
        "cluster-fast-failover",
        By(IN_SIM, "without_fast_failover_a_killed_primary_is_judged_by_the_timeout"),
    ),
    (
        "cluster-replica-validity-factor",
        By(
            "crates/cluster/cluster/tests/core/validity.rs",
            "the_silence_of_a_link_that_is_up_counts",
        ),
    ),
    (
        "cluster-replica-no-failover",
        By(
            "crates/dev/sim/tests/scenarios/lost_data.rs",
            "a_replica_that_may_not_take_over_keeps_its_data_until_the_operator_decides",
        ),
    ),
    (
        "cluster-allow-replica-migration",
        By(
            "crates/dev/sim/tests/scenarios/migration.rs",
            "a_spare_replica_goes_to_a_primary_without_one_if_it_may",
        ),
    ),
    (
        "cluster-migration-barrier",
        By(
            "crates/dev/sim/tests/scenarios/migration.rs",
            "a_spare_replica_goes_to_a_primary_without_one_if_it_may",
        ),
    ),
    (
        "cluster-manual-failover-timeout",
        By(IN_CORE, "a_manual_failover_is_given_up_after_as_long_as_is_configured"),
    ),
    (
        "cluster-blacklist-ttl",
        By(IN_CORE, "a_forgotten_node_is_banned_for_as_long_as_is_configured"),
    ),
    (
        "cluster-slot-migration-log-max-len",
        By(IN_MIGRATIONS, "what_came_is_deleted_when_a_migration_ends_early"),
    ),
    (
        "slot-migration-max-failover-repl-bytes",
        By(
            "crates/node/transfer/src/source/tests.rs",
            "a_target_may_lack_as_much_as_is_configured_and_always_a_little",
        ),
    ),
    // seeing into the server
    (
        "admin-port",
        By(
            "crates/tessera/tests/servers/process/admin.rs",
            "the_admin_port_takes_commands_of_administration_only",
        ),
    ),
    (
        "admin-socket",
        By(
            "crates/tessera/tests/servers/process/admin.rs",
            "the_admin_port_takes_commands_of_administration_only",
        ),
    ),
    (
        "metrics-port",
        By(
            "crates/tessera/tests/servers/observability/monitoring.rs",
            "metrics_are_served_where_the_directive_says",
        ),
    ),
    (
        "hide-user-data-from-log",
        By(IN_OBSERVING, "a_malformed_request_is_logged_only_if_user_data_is_not_hidden"),
    ),
    ("slowlog-log-slower-than", By(IN_OBSERVING, SLOW)),
    ("slowlog-max-len", By(IN_OBSERVING, SLOW)),
    ("slowlog-entry-max-argc", Running(slowlog_entries)),
    ("slowlog-entry-max-string-len", Running(slowlog_entries)),
    ("commandlog-request-larger-than", By(IN_OBSERVING, LARGE)),
    ("commandlog-large-request-max-len", By(IN_OBSERVING, LARGE)),
    ("commandlog-reply-larger-than", By(IN_OBSERVING, LARGE)),
    ("commandlog-large-reply-max-len", By(IN_OBSERVING, LARGE)),
    ("latency-monitor-threshold", By(IN_OBSERVING, "delays_are_kept_by_what_was_done")),
    ("latency-tracking", By(IN_OBSERVING, "times_are_counted_by_their_length")),
    ("latency-tracking-info-percentiles", By(IN_OBSERVING, "times_are_counted_by_their_length")),
    // publish/subscribe
    (
        "notify-keyspace-events",
        By("crates/tessera/tests/servers/clients/pubsub.rs", "events_of_keys_reach_subscribers"),
    ),
    (
        "tracking-table-max-keys",
        By(
            "crates/node/commands/tests/commands/tracking.rs",
            "expiry_eviction_and_flushing_are_changes",
        ),
    ),
    // data
    ("hash-seed", Started(hash_seed)),
    ("hash-max-listpack-entries", Running(encodings)),
    ("hash-max-listpack-value", Running(encodings)),
    ("list-max-listpack-size", Running(encodings)),
    ("list-compress-depth", Running(list_compress_depth)),
    ("set-max-intset-entries", Running(encodings)),
    ("set-max-listpack-entries", Running(encodings)),
    ("set-max-listpack-value", Running(encodings)),
    ("zset-max-listpack-entries", Running(encodings)),
    ("zset-max-listpack-value", Running(encodings)),
    ("stream-node-max-bytes", Running(stream_nodes)),
    ("stream-node-max-entries", Running(stream_nodes)),
    ("stream-idmp-duration", By(IN_NEWER, DUPLICATES)),
    ("stream-idmp-maxsize", By(IN_NEWER, DUPLICATES)),
    ("hll-sparse-max-bytes", Running(hll_sparse_max_bytes)),
    ("bf-error-rate", By(IN_MODULES, DEFAULTS)),
    ("bf-initial-size", By(IN_MODULES, DEFAULTS)),
    ("bf-expansion-factor", By(IN_MODULES, DEFAULTS)),
    ("cf-bucket-size", By(IN_CUCKOO, CUCKOO_DEFAULTS)),
    ("cf-initial-size", By(IN_CUCKOO, CUCKOO_DEFAULTS)),
    ("cf-max-iterations", By(IN_CUCKOO, CUCKOO_DEFAULTS)),
    ("cf-expansion-factor", By(IN_CUCKOO, CUCKOO_DEFAULTS)),
    ("cf-max-expansions", By(IN_CUCKOO, CUCKOO_DEFAULTS)),
    ("ts-retention-policy", By(IN_SERIES, SERIES_DEFAULTS)),
    ("ts-chunk-size-bytes", By(IN_SERIES, SERIES_DEFAULTS)),
    ("ts-duplicate-policy", By(IN_SERIES, SERIES_DEFAULTS)),
    ("ts-ignore-max-time-diff", By(IN_SERIES, SERIES_DEFAULTS)),
    ("ts-ignore-max-val-diff", By(IN_SERIES, SERIES_DEFAULTS)),
    ("ts-compaction-policy", By(IN_SERIES, POLICY)),
    ("ts-encoding", By(IN_SERIES, POLICY)),
    ("search-bm25std-tanh-factor", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-cursor-max-idle", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-default-dialect", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-default-scorer", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-index-cursor-limit", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-max-aggregate-results", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-max-search-results", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-min-prefix", By(IN_SEARCH, SEARCH_DEFAULTS)),
    ("search-timeout", By(IN_SEARCH, SEARCH_DEFAULTS)),
    (
        "replicas-have-modules",
        By(IN_MODULES, "a_replica_without_the_types_never_diverges_in_silence"),
    ),
];
