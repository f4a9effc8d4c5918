//! The memory limit of the process's cgroup, and the warning about a `maxmemory` that exceeds it.

use parking_lot::Mutex;
use std::path::Path;
use std::time::{Duration, Instant};
use tessera_config::cgroup::MemoryLimit;
use tessera_config::{Config, MaxMemory};

/// A running container can be resized, but reading the files for every INFO would be slow.
const CACHED_FOR: Duration = Duration::from_secs(5);

/// The limit, or `None` if there is none or the machine has less memory than it allows.
pub(crate) fn memory_limit() -> Option<MemoryLimit> {
    static CACHE: Mutex<Option<(Instant, Option<MemoryLimit>)>> = Mutex::new(None);
    let cached = *CACHE.lock();
    if let Some((read_at, limit)) = cached
        && read_at.elapsed() < CACHED_FOR
    {
        return limit;
    }
    let limit = current_limit();
    *CACHE.lock() = Some((Instant::now(), limit));
    limit
}

/// Logs a warning if `maxmemory` would not keep the process within its limit.
pub(crate) fn check_maxmemory(config: &Config) {
    if let Some(warning) = current_limit().and_then(|limit| warning(config, limit)) {
        tracing::warn!("{warning}");
    }
}

fn current_limit() -> Option<MemoryLimit> {
    let total = tessera_platform::memory::total();
    read_limit(Path::new("/")).filter(|limit| limit.0 <= total)
}

fn read_limit(root: &Path) -> Option<MemoryLimit> {
    MemoryLimit::find(|path| read_below(root, path))
}

/// The bytes that the process can still take within its cgroup, if that has a limit.
pub(super) fn free_memory(resident: u64) -> Option<u64> {
    MemoryLimit::free(|path| read_below(Path::new("/"), path), resident)
}

fn read_below(root: &Path, path: &Path) -> Option<String> {
    let bytes = std::fs::read(root.join(path.strip_prefix("/").ok()?)).ok()?;
    // Unrelated mounts may have names that are not UTF-8.
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn warning(config: &Config, limit: MemoryLimit) -> Option<String> {
    let MaxMemory { bytes, is_automatic } = config.memory.maxmemory;
    if !config.holds_data() || is_automatic || limit.allows(bytes) {
        return None;
    }
    let problem = if bytes == 0 { "0" } else { "too high" };
    Some(format!(
        "WARNING: maxmemory is {problem}, so the kernel may kill this server when it fills up. {}.",
        limit.describe()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "36 27 0:32 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      37 27 0:33 / /cg/unified rw - cgroup2 cgroup2 rw\n\
                      38 27 0:34 / /cg rw shared:9 - cgroup cgroup rw,blkio,memory\n";
    const V2: &str = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                      30 20 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    #[test]
    fn the_free_memory_is_that_of_the_fullest_group_without_cached_files() {
        let free = |groups: &str, mounts: &str, files: &[(&str, &str)]| {
            let of_process = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
            let all = || of_process.iter().chain(files);
            let read = |path: &Path| Some(all().find(|it| Path::new(it.0) == path)?.1.to_owned());
            MemoryLimit::free(read, 30)
        };
        let own = [
            ("/cg/a/b/memory.max", "1000"),
            ("/cg/a/b/memory.current", "900"),
            ("/cg/a/b/memory.stat", "file 700\nactive_file 200\ninactive_file 300\n"),
            ("/cg/a/memory.max", "5000"),
            ("/cg/a/memory.current", "4900"),
            ("/cg/a/memory.stat", "inactive_file 300\n"),
        ];
        for (files, expected) in [(0, None), (1, Some(970)), (3, Some(600)), (6, Some(400))] {
            assert_eq!(free("0::/a/b", V2, &own[..files]), expected);
        }
        let stat = "active_file 1\nhierarchical_memory_limit 1000\ntotal_active_file 200\n";
        let files = [("/cg/a/memory.stat", stat), ("/cg/a/memory.usage_in_bytes", "900\n")];
        assert_eq!(free("4:memory:/a", V1, &files), Some(300));
        let meminfo = "MemFree:  1 kB\nMemAvailable:   20 kB\n";
        assert_eq!(tessera_config::cgroup::available_on_host(meminfo), Some(20 << 10));
    }

    #[test]
    fn the_automatic_limit_follows_the_sizing_rule() {
        for (memory, percent, backlog, expected) in [
            (1024, 100, 10, 793),
            (2048, 50, 10, 793),
            (1124, 100, 110, 793),
            (1024, 100, 4000, 255),
            (16, 100, 10, 8),
        ] {
            let limit = MemoryLimit(memory << 20).automatic_maxmemory(percent, backlog << 20);
            assert_eq!(limit, expected << 20, "{memory} MiB");
        }
    }

    #[test]
    fn a_backlog_gets_what_the_sizing_rule_leaves() {
        let largest = |maxmemory: u64| MemoryLimit(1032 << 20).largest_backlog(maxmemory << 20);
        assert_eq!([800, 400, 2000].map(|it| largest(it) >> 20), [50, 530, 110]);
        assert_eq!(largest(0), u64::MAX);
    }

    /// The limit that is found in a directory with these files.
    fn found(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().expect("a directory");
        let of_process = [("proc/self/cgroup", groups), ("proc/self/mountinfo", mounts)];
        for (name, text) in of_process.iter().chain(files) {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("it is writable");
            std::fs::write(path, format!("{text}\n")).expect("it is writable");
        }
        read_limit(root.path()).map(|limit| limit.0)
    }

    #[test]
    fn version_2_has_the_lowest_limit_among_the_ancestors() {
        let files = [
            ("cg/a/memory.max", "300"),
            ("cg/a/b:c/memory.max", "max"),
            ("cg/a/b:c/d/memory.max", "500"),
            ("cg/a/e/memory.max", "100"),
            ("cg/f/memory.max", "max"),
        ];
        assert_eq!(found("0::/a/b:c/d", V2, &files), Some(300));
        assert_eq!(found("0::/a/e/no-controller", V2, &files), Some(100));
        assert_eq!(found("0::/f", V2, &files), None);
        assert_eq!(found("0::/a", "", &files), None);
    }

    #[test]
    fn version_1_has_the_hierarchical_limit() {
        let groups = "0::/\n5:cpu:/other\n4:blkio,memory:/a";
        let own = ("cg/a/memory.limit_in_bytes", "500");
        let stat = ("cg/a/memory.stat", "rss 1\nhierarchical_memory_limit 300");
        let unlimited = ("cg/a/memory.stat", "hierarchical_memory_limit 9223372036854771712");
        assert_eq!(found(groups, V1, &[own, stat]), Some(300));
        assert_eq!(found(groups, V1, &[own]), Some(500));
        assert_eq!(found(groups, V1, &[unlimited]), None);
    }

    #[test]
    fn a_container_finds_its_limit_with_and_without_a_namespace() {
        let files = [("cg/memory.max", "200"), ("cg/memory.limit_in_bytes", "100")];
        assert_eq!(found("0::/", V2, &files), Some(200));
        assert_eq!(found("4:memory:/", V1, &files), Some(100));
        assert_eq!(found("0::/../outside", V2, &files), None);

        let subtree = |mounts: &str| mounts.replace(" / /cg ", r" /pods/a\134x2db /cg ");
        assert_eq!(found(r"0::/pods/a\x2db/inner", &subtree(V2), &files), Some(200));
        assert_eq!(found(r"4:memory:/pods/a\x2db", &subtree(V1), &files), Some(100));
        assert_eq!(found(r"0::/pods/a\x2dbc", &subtree(V2), &files), None);
    }

    #[test]
    fn the_warning_names_a_value_that_ends_it() {
        let warned = |maxmemory: u64, limit: u64| {
            let mut config = Config::default();
            config.memory.maxmemory = MaxMemory::of(maxmemory << 20);
            warning(&config, MemoryLimit(limit << 20)).unwrap_or_default()
        };
        assert!(warned(0, 1024).contains("is 0"));
        assert!(warned(794, 1024).contains("is too high"));
        assert!(warned(794, 1024).ends_with("of 1024 MiB allows at most maxmemory 793mb."));
        assert_eq!(warned(793, 1024), "");
        assert!(warned(1, 32).ends_with("leaves no room for data."));
    }

    #[test]
    fn nodes_without_data_are_not_warned() {
        let mut arbiter = Config::default();
        arbiter.cluster.enabled = true;
        arbiter.cluster.arbiter = true;
        for mut config in [arbiter, Config::for_sentinel()] {
            config.memory.maxmemory = MaxMemory::of(0);
            assert_eq!(warning(&config, MemoryLimit(1 << 30)), None);
        }
    }
}
