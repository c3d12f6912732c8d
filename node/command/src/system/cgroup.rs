//! The memory limit that the cgroups of Linux set for this process, in version 1 or 2.

use std::path::{Path, PathBuf};

use procfs_core::process::MountInfo;
use procfs_core::{FromRead as _, ProcessCGroups};

use super::proc::number_after;

type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

#[expect(
    clippy::disallowed_methods,
    reason = "the system's pages about this process are no files on a disk"
)]
pub(super) fn memory_limit() -> Option<u64> {
    lowest_limit(&|path| std::fs::read_to_string(path).ok())
}

/// The lowest limit of the process's groups and of all visible groups above them.
fn lowest_limit(read: ReadFile<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let mut limits = Vec::new();
    for own in ProcessCGroups::from_read(groups.as_bytes()).ok()? {
        let is_version_2 = own.controllers.is_empty();
        if !is_version_2 && !own.controllers.iter().any(|name| name == "memory") {
            continue;
        }
        let (mount, group) = locate(&mounts, is_version_2, Path::new(&own.pathname));
        for group in group.ancestors() {
            let file = |name: &str| read(&mount.join(group).join(name));
            let numbers = ["memory.max", "memory.high", "memory.limit_in_bytes"]
                .into_iter()
                .filter_map(|name| file(name)?.trim().parse::<u64>().ok());
            limits.extend(numbers);
            // In version 1, this includes the groups that a container cannot see.
            let stat = file("memory.stat");
            limits.extend(stat.and_then(|text| number_after(&text, "hierarchical_memory_limit")));
        }
    }
    limits.into_iter().min()
}

/// Where a hierarchy is mounted, and the path of `group` below that.
fn locate<'a>(mounts: &str, is_version_2: bool, group: &'a Path) -> (PathBuf, &'a Path) {
    let found = mounts.lines().find_map(|line| {
        let mount = MountInfo::from_line(line).ok()?;
        let is_wanted = match mount.fs_type.as_str() {
            "cgroup2" => is_version_2,
            "cgroup" => !is_version_2 && mount.super_options.contains_key("memory"),
            _ => false,
        };
        // A container may have only its own group mounted, as the root.
        let below = group.strip_prefix(&mount.root).ok()?;
        is_wanted.then_some((mount.mount_point, below))
    });
    found.unwrap_or_else(|| {
        let usual = Path::new("/sys/fs/cgroup").join(if is_version_2 { "" } else { "memory" });
        (usual, group.strip_prefix("/").unwrap_or(group))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    fn detected(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let system = [
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        let read = |path: &Path| {
            let mut all = system.iter().chain(files);
            let (_, text) = all.find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        };
        lowest_limit(&read)
    }

    #[test]
    fn the_lowest_limit_of_nested_groups_counts() {
        let files = [
            ("/cg/a/b/c/memory.max", "max\n"),
            ("/cg/a/b/memory.max", "3000\n"),
            ("/cg/a/memory.max", "2000\n"),
            ("/cg/other/memory.max", "10\n"),
            ("/cg/other/memory.high", "max\n"),
            ("/cg/a/high/memory.high", "1000\n"),
        ];
        assert_eq!(detected("0::/a/b/c", VERSION_2, &files), Some(2_000));
        assert_eq!(detected("0::/a/high", VERSION_2, &files), Some(1_000));
    }

    #[test]
    fn a_container_finds_its_group_at_the_root_of_the_mount() {
        let files = [("/sys/fs/cgroup/memory.max", "1000\n")];
        assert_eq!(detected("0::/\n", "", &files), Some(1_000));
        let groups = "5:cpu:/other\n4:blkio,memory:/docker/x/inner\n0::/\n";
        let mounts = "8 7 0:1 / /cpu rw - cgroup cgroup rw,cpu\n\
                      9 7 0:2 /docker/x /v1 ro - cgroup cgroup rw,blkio,memory\n";
        let files = [("/v1/inner/memory.limit_in_bytes", "2000\n")];
        assert_eq!(detected(groups, mounts, &files), Some(2_000));
        let files = [("/v1/memory.stat", "rss 1\nhierarchical_memory_limit 500\n")];
        assert_eq!(detected(groups, mounts, &files), Some(500));
    }

    #[test]
    fn a_group_may_have_no_limit() {
        let files = [("/cg/memory.max", "max\n")];
        assert_eq!(detected("0::/", VERSION_2, &files), None);
        let files = [(
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            "9223372036854771712\n",
        )];
        assert!(detected("4:memory:/", "", &files) > Some(1 << 62));
        assert_eq!(detected("nonsense", "nonsense - x", &[]), None);
        assert_eq!(lowest_limit(&|_| None), None);
    }
}
