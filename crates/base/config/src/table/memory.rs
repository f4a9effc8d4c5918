//! Limits of memory, eviction, freeing, defragmentation.

use super::{COUNT, Effect, FLAG, SIZE_MAX, Spec, bytes, choice, family, integer};
use crate::MaxMemory;
use crate::value::{Bytes, BytesOrPercent, Kind, choices};

choices! {
    /// The keys that are evicted when `maxmemory` is reached.
    MaxmemoryPolicy {
        /// The least recently used of the keys that expire.
        VolatileLru = "volatile-lru",
        /// The least often used of the keys that expire.
        VolatileLfu = "volatile-lfu",
        /// Any of the keys that expire.
        VolatileRandom = "volatile-random",
        /// The key that expires next.
        VolatileTtl = "volatile-ttl",
        /// The least recently modified of the keys that expire.
        VolatileLrm = "volatile-lrm",
        /// The least recently used key.
        AllkeysLru = "allkeys-lru",
        /// The least often used key.
        AllkeysLfu = "allkeys-lfu",
        /// Any key.
        AllkeysRandom = "allkeys-random",
        /// The least recently modified key.
        AllkeysLrm = "allkeys-lrm",
        /// No keys: writes are refused.
        Noeviction = "noeviction",
    }
}

impl MaxmemoryPolicy {
    /// Whether it evicts keys that have no expiry.
    pub fn evicts_any_key(self) -> bool {
        use MaxmemoryPolicy::{AllkeysLfu, AllkeysLrm, AllkeysLru, AllkeysRandom};
        matches!(self, AllkeysLru | AllkeysLfu | AllkeysRandom | AllkeysLrm)
    }

    /// Whether a read counts as a use of its key.
    #[inline]
    pub fn counts_reads(self) -> bool {
        !matches!(self, MaxmemoryPolicy::VolatileLrm | MaxmemoryPolicy::AllkeysLrm)
    }
}

impl Memory {
    /// The policy in effect. Only a limit that a person has set evicts keys.
    pub fn eviction(&self) -> MaxmemoryPolicy {
        match self.maxmemory.explicit() {
            0 => MaxmemoryPolicy::Noeviction,
            _ => self.maxmemory_policy,
        }
    }
}

family! {
    /// Limits of memory, eviction, freeing, defragmentation.
    Memory in memory {
        /// Maximum bytes of data; 0: without limit. With auto, the server derives a limit from its
        /// cgroup or host. That limit refuses writes, and never evicts.
        maxmemory: MaxMemory = MaxMemory::AUTO,
            "maxmemory", bytes(0, u64::MAX).takes(Effect::MemoryLimit);
        /// This node's percentage of the cgroup's or host's memory, for `maxmemory auto`.
        maxmemory_auto_percent: u8 = 100,
            "maxmemory-auto-percent", integer(1, 100).takes(Effect::MemoryLimit);
        /// The keys that are evicted when `maxmemory` is reached.
        maxmemory_policy: MaxmemoryPolicy = MaxmemoryPolicy::Noeviction,
            "maxmemory-policy", choice(MaxmemoryPolicy::WORDS).effective();
        /// Keys compared for one eviction.
        maxmemory_samples: u32 = 5, "maxmemory-samples", integer(1, 64).effective();
        /// How much time evictions may take, 0 to 100.
        maxmemory_eviction_tenacity: u32 = 10,
            "maxmemory-eviction-tenacity", integer(0, 100).effective();
        /// Maximum bytes of all clients' buffers, or a part of `maxmemory`; 0: without limit.
        maxmemory_clients: BytesOrPercent = BytesOrPercent::Bytes(Bytes(0)),
            "maxmemory-clients", Spec::new(Kind::MemoryOrPercent(100)).effective();
        /// How hard to look for expired keys, 1 to 10.
        active_expire_effort: u32 = 1, "active-expire-effort", integer(1, 10).effective();
        /// How slowly the LFU counter grows.
        lfu_log_factor: u32 = 10, "lfu-log-factor", COUNT.effective();
        /// Minutes after which the LFU counter is lowered by one; 0: never.
        lfu_decay_time: u32 = 1, "lfu-decay-time", COUNT.effective();
        /// Free evicted values in the background, here and (by UNLINK instead of DEL) on replicas.
        lazyfree_lazy_eviction: bool = true, "lazyfree-lazy-eviction", FLAG.effective();
        /// Free expired values in the background, here and (by UNLINK instead of DEL) on replicas.
        lazyfree_lazy_expire: bool = true, "lazyfree-lazy-expire", FLAG.effective();
        /// Free implicitly deleted values in the background, here and on replicas.
        lazyfree_lazy_server_del: bool = true, "lazyfree-lazy-server-del", FLAG.effective();
        /// Let DEL free in the background, as UNLINK does.
        lazyfree_lazy_user_del: bool = true,
            "lazyfree-lazy-user-del", FLAG
                .ignored("large values are always freed in the background");
        /// Replicate CLUSTER FLUSHSLOT as UNLINK instead of DEL. Flushed keys are always freed in
        /// the background.
        lazyfree_lazy_user_flush: bool = true, "lazyfree-lazy-user-flush", FLAG.effective();
        /// Move tables to a larger size while idle, too.
        activerehashing: bool = true,
            "activerehashing", FLAG.ignored("it tunes the hash tables of Redis");
        /// Let the allocator purge in a thread of its own.
        jemalloc_bg_thread: bool = true,
            "jemalloc-bg-thread", FLAG.ignored("the allocator is not jemalloc");
        /// Move densely used memory into huge pages in the background, which speeds up commands on
        /// large data sets. It needs `disable-thp yes`, Linux 6.1, and transparent huge pages set
        /// to `madvise` or `always`.
        collapse_huge_pages: bool = true, "collapse-huge-pages", FLAG.effective();
        /// Defragment memory while running.
        activedefrag: bool = true, "activedefrag", FLAG.effective();
        /// Bytes of waste below which there is no defragmentation.
        active_defrag_ignore_bytes: Bytes = Bytes::mib(4),
            "active-defrag-ignore-bytes", bytes(1, SIZE_MAX).effective();
        /// Percentage of waste at which defragmentation begins.
        active_defrag_threshold_lower: u32 = 10,
            "active-defrag-threshold-lower", integer(0, 1000).effective();
        /// Percentage of waste at which it works hardest.
        active_defrag_threshold_upper: u32 = 25,
            "active-defrag-threshold-upper", integer(0, 1000).effective();
        /// Least CPU for defragmentation, in percent.
        active_defrag_cycle_min: u32 = 1,
            "active-defrag-cycle-min", integer(1, 99).effective();
        /// Most CPU for defragmentation, in percent.
        active_defrag_cycle_max: u32 = 25,
            "active-defrag-cycle-max", integer(1, 99).effective();
        /// Microseconds of one step of defragmentation.
        active_defrag_cycle_us: u32 = 500,
            "active-defrag-cycle-us", integer(0, 100_000).effective();
        /// Elements of a value beyond which it is defragmented in steps.
        active_defrag_max_scan_fields: u64 = 1000,
            "active-defrag-max-scan-fields", integer(1, i64::MAX).effective();
        /// Let commands such as SCAN remove expired keys inside a transaction or a script.
        lazyexpire_nested_arbitrary_keys: bool = true, "lazyexpire-nested-arbitrary-keys",
            FLAG.hidden().ignored("it tunes the expiry of Redis");
    }
}
