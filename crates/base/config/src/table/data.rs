//! How data is kept: thresholds between encodings of data types, and the seed of tables.

use super::{
    COUNT, FLAG, INT_MAX, LONG_COUNT, RATE, SIZE_MAX, Spec, TEXT, bytes, choice, family, integer,
};
use crate::series::{
    CHUNK_SIZES, ChunkEncoding, ChunkSize, CompactionPolicy, DuplicatePolicy, Tolerance,
};
use crate::value::{Bytes, Kind};

const NO_TEMPLATES: &str = "hashes do not share their field names";

const NO_LIBMR: &str = "label queries use the server's own threads and connections";

family! {
    /// How data is kept.
    Data in data {
        /// Secret seed for hashing keys and members; empty: random. Nodes with the same seed accept
        /// each other's SCAN cursors.
        hash_seed: String = String::new(),
            "hash-seed", TEXT.recently_immutable().sensitive().effective();
        /// Fields up to which a hash is a listpack.
        hash_max_listpack_entries: u64 = 512, "hash-max-listpack-entries",
            LONG_COUNT.also(&["hash-max-ziplist-entries"]).effective();
        /// Bytes of a field or value up to which a hash is a listpack.
        hash_max_listpack_value: Bytes = Bytes(64), "hash-max-listpack-value",
            bytes(0, SIZE_MAX).also(&["hash-max-ziplist-value"]).effective();
        /// Size of a list's nodes: entries if positive; -1 to -5: 4 to 64 KiB.
        list_max_listpack_size: i32 = -2, "list-max-listpack-size",
            integer(-INT_MAX - 1, INT_MAX).also(&["list-max-ziplist-size"]).effective();
        /// Nodes at either end of a list that are not compressed; 0: compress none.
        list_compress_depth: u32 = 0, "list-compress-depth", COUNT.effective();
        /// Members up to which a set of integers is an intset.
        set_max_intset_entries: u64 = 512, "set-max-intset-entries", LONG_COUNT.effective();
        /// Members up to which a set is a listpack.
        set_max_listpack_entries: u64 = 128, "set-max-listpack-entries", LONG_COUNT.effective();
        /// Bytes of a member up to which a set is a listpack.
        set_max_listpack_value: u64 = 64, "set-max-listpack-value", LONG_COUNT.effective();
        /// Members up to which a sorted set is a listpack.
        zset_max_listpack_entries: u64 = 128, "zset-max-listpack-entries",
            LONG_COUNT.also(&["zset-max-ziplist-entries"]).effective();
        /// Bytes of a member up to which a sorted set is a listpack.
        zset_max_listpack_value: Bytes = Bytes(64), "zset-max-listpack-value",
            bytes(0, SIZE_MAX).also(&["zset-max-ziplist-value"]).effective();
        /// Maximum bytes of a stream's node; 0: without limit.
        stream_node_max_bytes: Bytes = Bytes(4096),
            "stream-node-max-bytes", bytes(0, SIZE_MAX).effective();
        /// Maximum entries in a stream node; 0: without limit.
        stream_node_max_entries: u64 = 100, "stream-node-max-entries", LONG_COUNT.effective();
        /// Seconds for which a stream remembers a message of XADD IDMP; XCFGSET overrides it.
        stream_idmp_duration: u64 = 100, "stream-idmp-duration", integer(1, 86_400).effective();
        /// Maximum messages that a stream remembers per producer; XCFGSET overrides it.
        stream_idmp_maxsize: u64 = 100, "stream-idmp-maxsize", integer(1, 10_000).effective();
        /// Bytes up to which a HyperLogLog is sparse.
        hll_sparse_max_bytes: Bytes = Bytes(3000),
            "hll-sparse-max-bytes", bytes(0, SIZE_MAX).effective();
        /// Default false positive rate of a Bloom filter.
        bf_error_rate: String = "0.01".to_owned(), "bf-error-rate", RATE.effective();
        /// Default capacity of a Bloom filter's first layer.
        bf_initial_size: u64 = 100, "bf-initial-size", integer(1, 1 << 30).effective();
        /// Default growth factor for each new layer of a Bloom filter; 0: no scaling.
        bf_expansion_factor: u32 = 2, "bf-expansion-factor", integer(0, 32_768).effective();
        /// Default number of items in a bucket of a cuckoo filter.
        cf_bucket_size: u16 = 2, "cf-bucket-size", integer(1, 255).effective();
        /// Default capacity of a cuckoo filter.
        cf_initial_size: u64 = 1024, "cf-initial-size", integer(4, 1 << 30).effective();
        /// Default number of items that a cuckoo filter displaces before it grows.
        cf_max_iterations: u16 = 20, "cf-max-iterations", integer(1, 65_535).effective();
        /// Default growth factor for each new layer of a cuckoo filter; 0: no scaling.
        cf_expansion_factor: u16 = 1, "cf-expansion-factor", integer(0, 32_768).effective();
        /// Maximum layers of a cuckoo filter.
        cf_max_expansions: u32 = 32, "cf-max-expansions", integer(1, 65_536).effective();
        /// Default retention of a time series in ms; 0: forever.
        ts_retention_policy: u64 = 0, "ts-retention-policy", LONG_COUNT.effective();
        /// Default bytes of a chunk of a time series; a multiple of 8.
        ts_chunk_size_bytes: ChunkSize = ChunkSize(4096), "ts-chunk-size-bytes",
            integer(*CHUNK_SIZES.start() as i64, *CHUNK_SIZES.end() as i64).effective();
        /// Default handling of a sample whose timestamp is taken.
        ts_duplicate_policy: DuplicatePolicy = DuplicatePolicy::Block,
            "ts-duplicate-policy", choice(DuplicatePolicy::WORDS).effective();
        /// Default distance in ms up to which a time series with the policy `last` ignores a sample
        /// that is close to its last value.
        ts_ignore_max_time_diff: u64 = 0, "ts-ignore-max-time-diff", LONG_COUNT.effective();
        /// Default difference up to which such a value counts as close.
        ts_ignore_max_val_diff: Tolerance = Tolerance(0.0),
            "ts-ignore-max-val-diff", Spec::new(Kind::Special).effective();
        /// Compaction rules for each time series that TS.ADD, TS.INCRBY or TS.DECRBY creates, such
        /// as "avg:1M:7d;max:1h:0". Each is aggregator:bucket:retention[:alignment]. The units are
        /// m (milliseconds), s, M (minutes), h and d. In a cluster, the key needs a hash tag.
        ts_compaction_policy: CompactionPolicy = CompactionPolicy::default(),
            "ts-compaction-policy", Spec::new(Kind::Special).effective();
        /// Encoding of the destinations that `ts-compaction-policy` creates.
        ts_encoding: ChunkEncoding = ChunkEncoding::Compressed,
            "ts-encoding", choice(ChunkEncoding::WORDS).effective();
        /// Threads for label queries across shards.
        ts_num_threads: u8 = 3, "ts-num-threads", integer(1, 16).ignored(NO_LIBMR);
        /// Protocol of label queries across shards.
        ts_libmr_protocol: String = "INTERNAL".to_owned(),
            "ts-libmr-protocol", TEXT.immutable().ignored(NO_LIBMR);
        /// Keep new bitmaps compressed.
        bitmap_default_roaring: bool = false,
            "bitmap-default-roaring", FLAG.ignored("bitmaps are strings");
        /// Fields from which a hash shares its field names when it is written; 0: never.
        hash_min_template_entries: u64 = 0,
            "hash-min-template-entries", LONG_COUNT.ignored(NO_TEMPLATES);
        /// Fields up to which it does; 0: without limit.
        hash_max_template_entries: u64 = 0,
            "hash-max-template-entries", LONG_COUNT.ignored(NO_TEMPLATES);
        /// Fields from which a hash shares its field names when it is loaded; 0: never.
        hash_load_min_template_entries: u64 = 0,
            "hash-rdb-load-min-template-entries", LONG_COUNT.ignored(NO_TEMPLATES);
        /// Fields up to which it does; 0: without limit.
        hash_load_max_template_entries: u64 = 0,
            "hash-rdb-load-max-template-entries", LONG_COUNT.ignored(NO_TEMPLATES);
        /// Hashes that must have the same field names to keep sharing them after a load.
        hash_load_template_threshold: u64 = 0,
            "hash-rdb-load-template-disassembly-threshold", LONG_COUNT.ignored(NO_TEMPLATES);
        /// Elements of a slice of an array.
        array_slice_size: u32 = 4096,
            "array-slice-size", integer(256, 65_536).ignored("arrays choose their own layout");
        /// Elements up to which a slice of an array is sparse.
        array_sparse_kmax: u32 = 10,
            "array-sparse-kmax", integer(0, 256).ignored("arrays choose their own layout");
        /// Elements at which a slice of an array becomes sparse again.
        array_sparse_kmin: u32 = 5,
            "array-sparse-kmin", integer(0, 256).ignored("arrays choose their own layout");
        /// Run the commands of vector sets without further threads.
        vset_single_threaded: bool = false,
            "vset-force-single-threaded-execution", FLAG.ignored("these commands use no further threads");
    }
}
