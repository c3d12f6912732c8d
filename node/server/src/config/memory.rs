//! The value of the option `memory`, and its default: from the process's cgroups or the machine.

use std::path::{Path, PathBuf};

use super::quantity::parse_bytes;

/// A smaller value is a size without its unit.
const BYTES_MIN: u64 = 1 << 20;

/// A cgroup also counts socket buffers and unwritten pages of files. They get this part of it.
const MARGIN_DIVISOR: u64 = 10;

/// Without a cgroup limit, the rest of the machine is for the page cache and other programs.
const MACHINE_DIVISOR: u64 = 4;

/// Parses a value; `None` for `auto`.
pub fn parse(text: &str) -> Result<Option<u64>, String> {
    if text == "auto" {
        return Ok(None);
    }
    match parse_bytes(text) {
        Ok(bytes) if bytes >= BYTES_MIN => Ok(Some(bytes)),
        Ok(_) => Err(format!(
            "'{text}' is less than 1 MiB; write it as in 512MiB"
        )),
        Err(error) => Err(error.to_string()),
    }
}

/// The ceiling for `auto` and where it comes from; `None` without `/proc`.
#[expect(
    clippy::disallowed_methods,
    reason = "the system's pages about this process are no files on a disk"
)]
pub fn automatic() -> Option<(u64, &'static str)> {
    detect(&|path| std::fs::read_to_string(path).ok())
}

type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn detect(read: ReadFile<'_>) -> Option<(u64, &'static str)> {
    let machine = read(Path::new("/proc/meminfo"))
        .and_then(|text| field(&text, "MemTotal:")?.checked_mul(1_024));
    // Version 1 shows no limit as a huge number.
    match cgroup_limit(read).filter(|limit| *limit < machine.unwrap_or(1 << 62)) {
        Some(limit) => Some((limit - limit / MARGIN_DIVISOR, "cgroup")),
        None => Some((machine? / MACHINE_DIVISOR, "machine")),
    }
}

/// The lowest limit of the process's groups and of all visible groups above them.
fn cgroup_limit(read: ReadFile<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let mut limits = Vec::new();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
            continue;
        };
        if !controllers.is_empty() && !has_memory(controllers) {
            continue;
        }
        let (mount, group) = locate(&mounts, controllers.is_empty(), Path::new(group));
        for group in group.ancestors() {
            let file = |name: &str| read(&mount.join(group).join(name));
            let numbers = ["memory.max", "memory.high", "memory.limit_in_bytes"]
                .into_iter()
                .filter_map(|name| file(name)?.trim().parse::<u64>().ok());
            limits.extend(numbers);
            // In version 1, this includes the groups that a container cannot see.
            let stat = file("memory.stat");
            limits.extend(stat.and_then(|text| field(&text, "hierarchical_memory_limit")));
        }
    }
    limits.into_iter().min()
}

/// Where a hierarchy is mounted, and the path of `group` below that.
fn locate<'a>(mounts: &str, is_version_2: bool, group: &'a Path) -> (PathBuf, &'a Path) {
    let found = mounts.lines().find_map(|line| {
        let (mount, system) = line.split_once(" - ")?;
        let mut system = system.split(' ');
        let is_wanted = match (system.next()?, system.nth(1)?) {
            ("cgroup2", _) => is_version_2,
            ("cgroup", options) => !is_version_2 && has_memory(options),
            _ => false,
        };
        let mut mount = mount.split(' ').skip(3).filter(|_| is_wanted);
        // A container may have only its own group mounted, as the root.
        let (root, point) = (mount.next()?, mount.next()?);
        Some((PathBuf::from(point), group.strip_prefix(root).ok()?))
    });
    found.unwrap_or_else(|| {
        let usual = Path::new("/sys/fs/cgroup").join(if is_version_2 { "" } else { "memory" });
        (usual, group.strip_prefix("/").unwrap_or(group))
    })
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// The number on the line that starts with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    /// On a machine of 8,192,000,000 bytes.
    fn detected(groups: &str, mounts: &str, files: &[(&str, &str)]) -> (u64, &'static str) {
        let system = [
            ("/proc/meminfo", "MemTotal:   8000000 kB\nMemFree: 5 kB\n"),
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        let read = |path: &Path| {
            let mut all = system.iter().chain(files);
            let (_, text) = all.find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        };
        detect(&read).unwrap()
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
        assert_eq!(detected("0::/a/b/c", VERSION_2, &files), (1_800, "cgroup"));
        assert_eq!(detected("0::/a/high", VERSION_2, &files), (900, "cgroup"));
    }

    #[test]
    fn a_container_finds_its_group_at_the_root_of_the_mount() {
        let files = [("/sys/fs/cgroup/memory.max", "1000\n")];
        assert_eq!(detected("0::/\n", "", &files), (900, "cgroup"));
        let groups = "5:cpu:/other\n4:blkio,memory:/docker/x/inner\n0::/\n";
        let mounts = "8 7 0:1 / /cpu rw - cgroup cgroup rw,cpu\n\
                      9 7 0:2 /docker/x /v1 ro - cgroup cgroup rw,blkio,memory\n";
        let files = [("/v1/inner/memory.limit_in_bytes", "2000\n")];
        assert_eq!(detected(groups, mounts, &files), (1_800, "cgroup"));
        let files = [("/v1/memory.stat", "rss 1\nhierarchical_memory_limit 500\n")];
        assert_eq!(detected(groups, mounts, &files), (450, "cgroup"));
    }

    #[test]
    fn without_a_limit_a_node_takes_a_quarter_of_the_machine() {
        let quarter = (2_048_000_000, "machine");
        let files = [("/cg/memory.max", "max\n")];
        assert_eq!(detected("0::/", VERSION_2, &files), quarter);
        let name = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        let files = [(name, "9223372036854771712\n")];
        assert_eq!(detected("4:memory:/", "", &files), quarter);
        assert_eq!(detected("nonsense", "nonsense - x", &[]), quarter);
        assert_eq!(detect(&|_| None), None);
    }

    #[test]
    fn a_value_is_auto_or_a_size() {
        assert_eq!(parse("auto"), Ok(None));
        assert_eq!(parse("512MiB"), Ok(Some(512 << 20)));
        assert!(parse("512").unwrap_err().contains("512MiB"));
        assert!(parse("1Gbit").unwrap_err().contains("GiB"));
    }
}
