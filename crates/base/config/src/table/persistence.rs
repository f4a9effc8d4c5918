//! Snapshots and the append-only file.

use super::{
    COUNT, Effect, FLAG, INT_MAX, LIST, SIZE_MAX, bytes, checked, checks, choice, family, integer,
};
use crate::special::SavePoints;
use crate::value::{Bytes, choices};

choices! {
    /// When the append-only file is flushed to disk.
    AppendFsync {
        /// Every second.
        Everysec = "everysec",
        /// Before a write is answered.
        Always = "always",
        /// When the system likes.
        No = "no",
    }
}

choices! {
    /// How a payload of RESTORE or of a snapshot is to be checked at least. Here all are checked in
    /// full.
    SanitizeDumpPayload {
        /// As far as loading needs.
        No = "no",
        /// In full.
        Yes = "yes",
        /// In full if it comes from a client.
        Clients = "clients",
    }
}

choices! {
    /// Whether a snapshot of an unknown version is loaded.
    RdbVersionCheck {
        /// It is refused.
        Strict = "strict",
        /// It is tried.
        Relaxed = "relaxed",
    }
}

choices! {
    /// The version of the format that snapshots are written in.
    RdbSaveVersion {
        /// The oldest that holds the data.
        Auto = "auto",
        /// Redis 7.0 and everything later.
        Redis7_0 = "10",
        /// Redis 7.2, Valkey 7.2 and everything later.
        Redis7_2 = "11",
        /// Redis 7.4: fields of hashes may expire.
        Redis7_4 = "12",
        /// Valkey 9.0: fields of hashes may expire.
        Valkey9_0 = "80",
    }
}

family! {
    /// Snapshots and the append-only file.
    Persistence in persistence {
        /// When to write a snapshot.
        save: SavePoints = SavePoints::default(), "save", LIST.takes(Effect::Disk);
        /// Name of the snapshot file.
        dbfilename: String = "dump.rdb".to_owned(),
            "dbfilename", checked(checks::db_file_name).protected().effective();
        /// Compress strings in snapshots (LZF).
        rdbcompression: bool = true, "rdbcompression", FLAG.effective();
        /// Put a checksum at the end of snapshots.
        rdbchecksum: bool = true, "rdbchecksum", FLAG.immutable().effective();
        /// Snapshot files of a full sync are removed when no longer needed, regardless of this
        /// setting.
        rdb_del_sync_files: bool = false, "rdb-del-sync-files", FLAG.effective();
        /// Flush a snapshot to disk in portions while it is written.
        rdb_save_incremental_fsync: bool = true, "rdb-save-incremental-fsync", FLAG.effective();
        /// Version of RDB in which snapshots are written: `auto` is 10, which all servers since
        /// Redis 7.0 read. While fields of hashes expire it is 12 (Redis 7.4) if the data has come
        /// from Redis, else 80 (Valkey 9). 10, 11, 12 and 80 force that version. With 10 or 11 no
        /// snapshot is written while fields expire. DUMP of such a hash follows this directive.
        rdb_save_version: RdbSaveVersion = RdbSaveVersion::Auto,
            "rdb-save-version", choice(RdbSaveVersion::WORDS).effective();
        /// With relaxed, a snapshot or a payload of a newer version is read if all its types and
        /// opcodes are known. check-rdb and check-aof still refuse it.
        rdb_version_check: RdbVersionCheck = RdbVersionCheck::Strict,
            "rdb-version-check", choice(RdbVersionCheck::WORDS).effective();
        /// Refuse writes while snapshots fail.
        stop_writes_on_bgsave_error: bool = true,
            "stop-writes-on-bgsave-error", FLAG.takes(Effect::Disk);
        /// How a payload is checked before it is loaded.
        sanitize_dump_payload: SanitizeDumpPayload = SanitizeDumpPayload::No,
            "sanitize-dump-payload", choice(SanitizeDumpPayload::WORDS).effective();
        /// Log every write to a file. It is on by default, unless a line names `save`.
        appendonly: bool = false, "appendonly", FLAG.deny_loading().takes(Effect::AppendOnly);
        /// Base name of the append-only files.
        appendfilename: String = "appendonly.aof".to_owned(),
            "appendfilename", checked(checks::append_file_name).immutable().effective();
        /// Directory of the append-only files.
        appenddirname: String = "appendonlydir".to_owned(),
            "appenddirname", checked(checks::append_dir_name).immutable().effective();
        /// When the append-only file is flushed to disk.
        appendfsync: AppendFsync = AppendFsync::Everysec,
            "appendfsync", choice(AppendFsync::WORDS).takes(Effect::AppendFsync);
        /// Do not flush while a snapshot or a rewrite is written.
        no_appendfsync_on_rewrite: bool = false, "no-appendfsync-on-rewrite", FLAG.effective();
        /// Growth in percent that starts a rewrite of the append-only file; 0: never.
        auto_aof_rewrite_percentage: u32 = 100, "auto-aof-rewrite-percentage", COUNT.effective();
        /// Size in bytes below which there is no rewrite.
        auto_aof_rewrite_min_size: Bytes = Bytes::mib(64),
            "auto-aof-rewrite-min-size", bytes(0, SIZE_MAX).effective();
        /// Start with an append-only file that ends in the middle of a command.
        aof_load_truncated: bool = true, "aof-load-truncated", FLAG.effective();
        /// Damaged bytes at the end of the append-only file that Redis 8 cuts off at the start.
        aof_load_corrupt_tail_max_size: u64 = 0, "aof-load-corrupt-tail-max-size",
            integer(0, i64::MAX).ignored("damage stops the start; run tessera check-aof --fix");
        /// Begin a rewritten append-only file with a snapshot.
        aof_use_rdb_preamble: bool = true, "aof-use-rdb-preamble", FLAG.effective();
        /// Write timestamps to the append-only file.
        aof_timestamp_enabled: bool = false, "aof-timestamp-enabled", FLAG.effective();
        /// Name the replication offsets of increments in the manifest, as Redis 8 does.
        aof_manifest_offsets: bool = false, "aof-manifest-offsets", FLAG.effective();
        /// Flush a rewrite to disk in portions while it is written.
        aof_rewrite_incremental_fsync: bool = true, "aof-rewrite-incremental-fsync", FLAG.effective();
        /// For tests: keep append-only files that are no longer needed.
        aof_disable_auto_gc: bool = false, "aof-disable-auto-gc", FLAG.hidden().effective();
        /// For tests: microseconds to wait after each key of a snapshot.
        rdb_key_save_delay: i32 = 0, "rdb-key-save-delay",
            integer(-INT_MAX - 1, INT_MAX).hidden().effective();
        /// For tests: microseconds to wait after each key loaded.
        key_load_delay: i32 = 0, "key-load-delay",
            integer(-INT_MAX - 1, INT_MAX).hidden().effective();
    }
}
