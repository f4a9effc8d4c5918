//! Runs every target for about a second with random bytes; for `BOLERO_RANDOM_TEST_TIME_MS`
//! milliseconds where that is set. A failure shows the input and the seed that repeats it
//! (`BOLERO_RANDOM_SEED`).

use tessera_fuzz::{PeakAlloc, targets};

#[global_allocator]
static ALLOC: PeakAlloc = PeakAlloc;

/// Bytes of instructions that a target gets at most: a handful of changes, and where to cut.
const INSTRUCTIONS_MAX: usize = 256;

macro_rules! fuzz {
    ($($target:ident),+ $(,)?) => {$(
        #[test]
        fn $target() {
            bolero::check!()
                .with_max_len(INSTRUCTIONS_MAX)
                .for_each(|bytes: &[u8]| targets::$target(bytes));
        }
    )+};
}

fuzz!(
    requests,
    rdb_streams,
    compressed_files,
    dump_payloads,
    restored_values,
    bloom_headers,
    arrays,
    count_min_sketches,
    cuckoo_filters,
    label_query_parts,
    suggestions,
    t_digests,
    time_series,
    top_k_lists,
    vector_sets,
    vector_graphs,
    bus_packets,
    compact_bus_packets,
    search_catalogs,
    sealed_links,
    nodes_conf_text,
    voters_and_settings,
    commit_messages,
    peer_messages,
    peer_replies,
    config_text,
    cgroup_files,
    socket_tables,
    environment_variables,
    hyperloglogs,
    json_texts,
    json_cbor,
    json_paths,
    index_definitions,
    search_queries,
    foreign_indexes,
    search_requests,
    search_expressions,
    search_parts,
    aof_files,
    aof_manifests,
    journal_edits,
    backup_files,
    s3_replies,
    lua_sources,
    script_inputs,
    function_payloads,
    acl_files,
    tls_records,
    http_requests,
    dashboard_inputs,
    doctor_replies,
    sentinel_messages,
);
