//! The memory limit of a Linux control group, and the `maxmemory` that fits into it.
//!
//! `/proc/self/cgroup` names the process's group, and `/proc/self/mountinfo` tells where its files
//! are (cgroups(7), proc(5)). A container's mount shows only a subtree. Both files give paths
//! relative to the cgroup namespace, so the same lookup works with and without one.

use std::path::{Component, Path, PathBuf};

const MIB: u64 = 1 << 20;
/// Resident memory may reach 1.25 times the used memory plus this many bytes.
const RESERVE: u64 = 32 * MIB;
/// Version 1 shows "unlimited" as a number near 2^63, which depends on the page size.
const UNLIMITED: u64 = 1 << 62;

/// A cgroup's memory limit, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemoryLimit(pub u64);

impl MemoryLimit {
    /// Finds the lowest limit of the process's group and its ancestors. `read` returns the text of
    /// the file at an absolute path. Files that are missing or malformed set no limit.
    pub fn find(read: impl Fn(&Path) -> Option<String>) -> Option<MemoryLimit> {
        limited_groups(&read).into_iter().map(|group| MemoryLimit(group.limit)).min()
    }

    /// The bytes that the process can still take before it meets a limit. Cached files count as
    /// free. If a group does not tell its usage, that is taken to be `resident`.
    pub fn free(read: impl Fn(&Path) -> Option<String>, resident: u64) -> Option<u64> {
        let free = |it: Group| it.limit.saturating_sub(it.usage(&read).unwrap_or(resident));
        limited_groups(&read).into_iter().map(free).min()
    }

    /// The largest replication backlog that fits beside this `maxmemory`, in bytes. A node that
    /// just follows the sizing rule has room for the default and a twentieth of `maxmemory`.
    pub fn largest_backlog(self, maxmemory: u64) -> u64 {
        if maxmemory == 0 {
            return u64::MAX;
        }
        let spare =
            self.0.saturating_sub(RESERVE).saturating_sub((maxmemory / 4).saturating_mul(5));
        spare.saturating_add(maxmemory / 20 + 10 * MIB)
    }

    /// Whether this `maxmemory` keeps resident memory within the limit. Zero means unlimited.
    pub fn allows(self, maxmemory: u64) -> bool {
        (1..=self.highest_maxmemory()).contains(&maxmemory)
    }

    /// A sentence without its full stop, which names the limit and the value to set.
    pub fn describe(self) -> String {
        let limit = self.0 / MIB;
        match self.highest_maxmemory() / MIB {
            0 => format!("The cgroup's memory limit of {limit} MiB leaves no room for data"),
            mib => {
                format!("The cgroup's memory limit of {limit} MiB allows at most maxmemory {mib}mb")
            }
        }
    }

    /// The automatic `maxmemory` of a node that has `percent` of this memory, and a replication
    /// backlog of so many bytes. Even a tiny machine gets a limit, since 0 would mean none.
    pub fn automatic_maxmemory(self, percent: u8, backlog: u64) -> u64 {
        let share = self.0 / 100 * u64::from(percent);
        let beside_backlog = MemoryLimit(share.saturating_sub(backlog.saturating_sub(10 * MIB)));
        beside_backlog.highest_maxmemory().max(share / 4).max(8 * MIB) / MIB * MIB
    }

    /// The highest `maxmemory` that fits, in bytes.
    pub fn highest_maxmemory(self) -> u64 {
        self.0.saturating_sub(RESERVE) / 5 * 4
    }
}

/// The bytes that the host can give without swapping, from the text of `/proc/meminfo`.
pub fn available_on_host(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// A group whose limit applies to the process.
struct Group {
    version: Version,
    dir: PathBuf,
    limit: u64,
}

impl Group {
    /// The bytes of all its processes, without cached files.
    fn usage(&self, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
        let (file, cached) = match self.version {
            Version::V1 => ("memory.usage_in_bytes", ["total_active_file", "total_inactive_file"]),
            Version::V2 => ("memory.current", ["active_file", "inactive_file"]),
        };
        let usage: u64 = read(&self.dir.join(file))?.trim().parse().ok()?;
        let stat = read(&self.dir.join("memory.stat"))?;
        let fields = stat.lines().filter_map(|line| line.split_once(' '));
        let cached = fields.filter(|(name, _)| cached.contains(name));
        cached
            .map(|(_, bytes)| bytes.parse().ok())
            .try_fold(usage, |usage, bytes: Option<u64>| Some(usage.saturating_sub(bytes?)))
    }
}

fn limited_groups(read: impl Fn(&Path) -> Option<String>) -> Vec<Group> {
    let [groups, mounts] = ["/proc/self/cgroup", "/proc/self/mountinfo"]
        .map(|path| read(Path::new(path)).unwrap_or_default());
    let Some((version, group)) = memory_group(&groups) else { return Vec::new() };
    let mut limited = Vec::new();
    for mount in mounts.lines().filter_map(|line| Mount::parse(line, version)) {
        for group in mount.locate(group).into_iter().flat_map(Path::ancestors) {
            let dir = mount.point.join(group);
            let limit = match version {
                Version::V1 => limit_v1(&dir, &read),
                Version::V2 => read(&dir.join("memory.max")).and_then(|text| parse_limit(&text)),
            };
            limited.extend(limit.map(|limit| Group { version, dir, limit }));
            if let Version::V1 = version {
                break;
            }
        }
    }
    limited
}

#[derive(Clone, Copy)]
enum Version {
    V1,
    V2,
}

/// Reads lines of `id:controllers:path`. Where both versions are mounted, version 2 has only the
/// controllers that version 1 lacks.
fn memory_group(groups: &str) -> Option<(Version, &Path)> {
    let mut unified = None;
    let entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    for (controllers, path) in entries {
        if lists_memory(controllers) {
            return Some((Version::V1, Path::new(path)));
        }
        if controllers.is_empty() {
            unified = Some((Version::V2, Path::new(path)));
        }
    }
    unified
}

fn lists_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// A mount of the hierarchy that has the memory controller.
struct Mount {
    /// The group that appears at the mount point.
    root: PathBuf,
    point: PathBuf,
}

impl Mount {
    /// Reads `id parent device root point options [tags] - type source options`.
    fn parse(line: &str, version: Version) -> Option<Mount> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = file_system.split(' ');
        let kind = fields.next()?;
        let has_memory = match version {
            Version::V1 => kind == "cgroup" && lists_memory(fields.nth(1)?),
            Version::V2 => kind == "cgroup2",
        };
        if !has_memory {
            return None;
        }
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Mount { root: paths.next()?, point: paths.next()? })
    }

    /// The group's directory relative to the mount point, if the mount shows it.
    fn locate<'a>(&self, group: &'a Path) -> Option<&'a Path> {
        let relative = group.strip_prefix(&self.root).ok()?;
        // The path of a group outside the namespace begins with `/..`.
        relative.components().all(|part| matches!(part, Component::Normal(_))).then_some(relative)
    }
}

/// Undoes the four octal escapes of mountinfo. Names of systemd units often contain backslashes.
fn unescape(field: &str) -> PathBuf {
    let spaced = field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n");
    spaced.replace(r"\134", r"\").into()
}

/// The kernel reports the lowest limit itself, including ancestors that a container cannot see.
/// Sandboxes that emulate cgroups may have only the group's own limit.
fn limit_v1(dir: &Path, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let stat = read(&dir.join("memory.stat")).unwrap_or_default();
    match stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")) {
        Some(lowest) => parse_limit(lowest),
        None => parse_limit(&read(&dir.join("memory.limit_in_bytes"))?),
    }
}

fn parse_limit(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|bytes| (1..UNLIMITED).contains(bytes))
}
