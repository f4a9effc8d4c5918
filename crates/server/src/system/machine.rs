//! The memory that the cgroup and the host have left for this process.

use super::cgroup;
use tessera_config::Config;
use tessera_config::cgroup::{MemoryLimit, available_on_host};
use tessera_engine::Engine;
use tessera_platform::memory::total;
use tessera_platform::os::{MEMORY_INFO_FILE, resident_memory};

/// The bytes and the part of the free memory that are left for the kernel's socket buffers, and for
/// memory that nobody reserves.
const MARGIN: (u64, u64) = (12 << 20, 16);
/// Within a second, the allocator may keep freed blocks of this part of the free memory, without so
/// many bytes. A small margin has no room for them.
const RETAINED: (u64, u64) = (8, 64 << 20);

/// Tells the budget how much memory the process can have. To be called every second or so.
pub(crate) fn renew_ceiling(engine: &Engine) {
    let used = tessera_store::used_memory() as u64;
    let resident = resident_memory().unwrap_or(used);
    let on_host = MEMORY_INFO_FILE.and_then(|path| std::fs::read_to_string(path).ok());
    let on_host = on_host.and_then(|text| available_on_host(&text));
    let on_host = on_host.unwrap_or_else(|| total().saturating_sub(resident));
    let free = cgroup::free_memory(resident).map_or(on_host, |free| free.min(on_host));
    engine.budget.set_ceiling(ceiling(used, resident, free));
    let thrifty_from = engine.budget.base() + engine.budget.size() / 2;
    tessera_store::set_thrift(thrifty_from, free.saturating_sub(RETAINED.1) / RETAINED.0);
}

/// Blocks that have no pages yet will take them from the free memory.
fn ceiling(used: u64, resident: u64, free: u64) -> u64 {
    (used.min(resident) + free - free / MARGIN.1).saturating_sub(MARGIN.0)
}

/// Applies `repl-backlog-size`, as far as the backlog fits beside `maxmemory`.
pub(crate) fn limit_backlog(engine: &Engine, config: &Config) {
    let limit = cgroup::memory_limit().unwrap_or_else(|| MemoryLimit(total()));
    let wanted = config.replication.repl_backlog_size.0;
    let bytes = wanted.min(limit.largest_backlog(config.memory.maxmemory.0));
    if bytes < wanted {
        tracing::warn!(
            "WARNING: repl-backlog-size does not fit beside maxmemory into {} MiB of memory, so the \
             backlog keeps only {} MiB. Lower maxmemory to make room for it.",
            limit.0 >> 20,
            bytes >> 20
        );
    }
    engine.log.set_backlog_limit(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ceiling_leaves_a_margin_and_counts_no_page_twice() {
        for (used, resident, free, expected) in
            [(100, 120, 160, 238), (300, 120, 160, 258), (100, 120, 0, 88), (2, 9, 0, 0)]
        {
            assert_eq!(ceiling(used << 20, resident << 20, free << 20), expected << 20);
        }
    }
}
