//! The kernel's files from which a server learns its cgroup's memory limit.

use crate::Vary;
use tessera_config::cgroup::{MemoryLimit, available_on_host};

const GROUPS: [&str; 2] = ["0::/a b/c\n", "4:cpu,memory:/a\n0::/\n"];
const MOUNTS: &str = "30 20 0:26 /a\\040b /cg rw shared:4 - cgroup2 cgroup2 rw\n\
                      31 20 0:27 / /cg/memory rw - cgroup cgroup rw,cpu,memory\n";

/// One of the files is varied. A limit that is found never allows a `maxmemory` as high as itself.
pub fn cgroup_files(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let files = [
        ("cgroup", GROUPS[vary.below(GROUPS.len())]),
        ("mountinfo", MOUNTS),
        ("memory.max", "1073741824\n"),
        ("memory.stat", "inactive_file 1\nhierarchical_memory_limit 9223372036854771712\n"),
        ("memory.limit_in_bytes", "33554432\n"),
        ("memory.usage_in_bytes", "1048576\n"),
        ("memory.current", "1048576\n"),
        ("meminfo", "MemFree: 1 kB\nMemAvailable:   2048 kB\n"),
    ];
    let (varied, valid) = files[vary.below(files.len())];
    let input = vary.input(&[Vec::from(valid)]);
    let read = |path: &std::path::Path| {
        if path.ends_with(varied) {
            return Some(String::from_utf8_lossy(&input).into_owned());
        }
        files.iter().find(|(name, _)| path.ends_with(name)).map(|&(_, text)| text.to_owned())
    };
    let available = read("meminfo".as_ref()).and_then(|text| available_on_host(&text));
    assert!(available.is_none_or(|bytes| bytes % 1024 == 0));
    let Some(limit) = MemoryLimit::find(read) else { return };
    assert!(MemoryLimit::free(read, 1).is_some_and(|free| free <= limit.0));
    let description = limit.describe();
    assert!(limit.0 > 0 && !limit.allows(limit.0), "{description}");
}
