//! The memory limits of control groups, in both of their versions.

use std::fs;
use std::path::Path;

/// The names that one version uses.
struct Version {
    /// The controller in `/proc/self/cgroup`, which is also the directory of its hierarchy.
    controller: &'static str,
    limit: &'static str,
    usage: &'static str,
    /// The page cache in `memory.stat`. It counts as used, but the kernel frees it before it kills a process.
    cache: [&'static str; 2],
}

const VERSIONS: [Version; 2] = [
    Version { controller: "", limit: "memory.max", usage: "memory.current", cache: ["active_file", "inactive_file"] },
    Version {
        controller: "memory",
        limit: "memory.limit_in_bytes",
        usage: "memory.usage_in_bytes",
        cache: ["total_active_file", "total_inactive_file"],
    },
];

/// The least memory that is left in any group of a process or above it. `groups` is the content of `/proc/PID/cgroup`.
pub(super) fn available_bytes(root: &Path, groups: &str) -> Option<u64> {
    let in_hierarchy = |line: &str| {
        let (controller, group) = line.split_once(':')?.1.split_once(":/")?;
        let version = VERSIONS.iter().find(|version| version.controller == controller)?;
        // In a container, only the root may exist, and it is the container's own group.
        Path::new(group).ancestors().filter_map(|group| version.available_in(&root.join(controller).join(group))).min()
    };
    groups.lines().filter_map(in_hierarchy).min()
}

impl Version {
    fn available_in(&self, group: &Path) -> Option<u64> {
        let number = |name| fs::read_to_string(group.join(name)).ok()?.trim().parse::<u64>().ok();
        let limit = number(self.limit)?;
        let statistics = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
        let caches = statistics.lines().filter_map(|line| line.split_once(' ')).filter(|(name, _)| self.cache.contains(name));
        let cache: u64 = caches.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum();
        Some(limit.saturating_sub(number(self.usage).unwrap_or(0).saturating_sub(cache)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_limit_above_a_process_counts_and_the_page_cache_is_available() {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in [
            ("jobs/memory.max", "1000\n"),
            ("jobs/memory.current", "900\n"),
            ("jobs/memory.stat", "anon 600\nfile 300\nactive_file 50\ninactive_file 200\n"),
            ("jobs/mine/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
            ("memory/memory.usage_in_bytes", "400\n"),
        ] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let available = ["0::/jobs/mine", "4:memory:/docker/1f\n1:cpu:/\n0::/", "0::/"].map(|groups| available_bytes(root.path(), groups));
        assert_eq!(available, [Some(350), Some(100), None]);
    }
}
