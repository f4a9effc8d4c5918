//! The memory that the cgroup and the host have left for this process.

use super::cgroup;
use tessera_config::Config;
use tessera_config::cgroup::{MemoryLimit, available_on_host};
use tessera_engine::Engine;
use tessera_memory::Usage;
use tessera_platform::memory::total;
use tessera_platform::os::{MEMORY_INFO_FILE, resident_memory};

/// The bytes and the part of the memory beside the data that are left for the kernel's socket
/// buffers, and for memory that nobody reserves.
const MARGIN: (u64, u64) = (12 << 20, 16);
/// Within a second, the allocator may keep freed blocks of this part of the free memory, without so
/// many bytes. A small margin has no room for them.
const RETAINED: (u64, u64) = (8, 256 << 20);
/// A reading is repeated so many times if the process' size changes by so many bytes meanwhile.
const UNSTEADY: (usize, u64) = (3, 1 << 20);

/// The memory of the process and of the machine, in bytes.
#[derive(Clone, Copy)]
struct Reading {
    usage: Usage,
    resident: u64,
    free: u64,
}

impl Reading {
    /// Also returns whether it is steady. Otherwise the process has the lesser of its sizes, or a
    /// block that is freed meanwhile would count both as used and as free.
    fn take() -> (Reading, bool) {
        let of_process = || {
            let usage = Usage::of_process();
            (usage, resident_memory().unwrap_or(usage.total()))
        };
        let (usage, resident) = of_process();
        let on_host = MEMORY_INFO_FILE.and_then(|path| std::fs::read_to_string(path).ok());
        let on_host = on_host.and_then(|text| available_on_host(&text));
        let on_host = on_host.unwrap_or_else(|| total().saturating_sub(resident));
        let free = cgroup::free_memory(resident).map_or(on_host, |free| free.min(on_host));
        let (later_usage, later_resident) = of_process();
        let change =
            usage.total().abs_diff(later_usage.total()).max(resident.abs_diff(later_resident));
        let usage = std::cmp::min_by_key(usage, later_usage, |it| it.total());
        (Reading { usage, resident: resident.min(later_resident), free }, change < UNSTEADY.1)
    }

    /// Blocks that have no pages yet will take them from the free memory. The margin stays the same
    /// while working memory comes and goes.
    fn ceiling(self) -> u64 {
        let Reading { usage, resident, free } = self;
        let margin = MARGIN.0 + (free + usage.working) / MARGIN.1;
        (usage.total().min(resident) + free).saturating_sub(margin)
    }
}

/// Tells the budget how much memory the process can have. To be called every second or so.
pub(crate) fn renew_ceiling(engine: &Engine) {
    let steady = (0..UNSTEADY.0).map(|_| Reading::take()).find(|(_, is_steady)| *is_steady);
    let (reading, _) = steady.unwrap_or_else(Reading::take);
    engine.budget.set_ceiling(reading.ceiling());
    let thrifty_from = engine.budget.base() + engine.budget.size() / 2;
    tessera_store::set_thrift(thrifty_from, reading.free.saturating_sub(RETAINED.1) / RETAINED.0);
}

fn memory_limit() -> MemoryLimit {
    cgroup::memory_limit().unwrap_or_else(|| MemoryLimit(total()))
}

/// Derives `maxmemory auto` from the machine. Data from a node with a higher limit, or with none,
/// may still grow by a tenth if the machine has that.
pub(crate) fn renew_automatic_limit(engine: &Engine) {
    let config = engine.config();
    if !config.holds_data() {
        return;
    }
    let (percent, backlog) =
        (config.memory.maxmemory_auto_percent, config.replication.repl_backlog_size.0);
    let limit = memory_limit();
    let above_data = above(engine.budget.usage().data, limit).min(engine.budget.ceiling());
    engine.set_automatic_limit(limit.automatic_maxmemory(percent, backlog).max(above_data));
}

/// A tenth more than the data, within half of the room that the sizing rule leaves. Without that
/// bound a full node would grow with each restart, until it could not load its files.
fn above(data: u64, limit: MemoryLimit) -> u64 {
    (data + data / 10).min(limit.highest_maxmemory() / 8 * 9)
}

/// Applies `repl-backlog-size`, as far as the backlog fits beside `maxmemory`.
pub(crate) fn limit_backlog(engine: &Engine, config: &Config) {
    let limit = memory_limit();
    let wanted = config.replication.repl_backlog_size.0;
    let bytes = wanted.min(limit.largest_backlog(config.memory.maxmemory.explicit()));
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
    fn restarts_of_a_full_node_do_not_raise_its_limit_without_end() {
        let machine = MemoryLimit(1032 << 20);
        assert_eq!(above(800 << 20, machine), 880 << 20);
        assert_eq!((0..10).fold(800 << 20, |data, _| above(data, machine)), 900 << 20);
    }

    #[test]
    fn the_ceiling_leaves_a_margin_and_counts_no_page_twice() {
        for (data, working, resident, free, expected) in [
            (100, 0, 120, 160, 238),
            (100, 144, 264, 16, 238),
            (300, 0, 120, 160, 258),
            (100, 0, 120, 0, 88),
            (2, 0, 9, 0, 0),
        ] {
            let usage = Usage { data: data << 20, working: working << 20 };
            let reading = Reading { usage, resident: resident << 20, free: free << 20 };
            assert_eq!(reading.ceiling(), expected << 20);
        }
    }
}
