//! The INFO fields about the process and its machine. Without `/proc` they are left out.

use super::human;

/// The unit of times in `/proc`, which Linux fixes whatever its timer frequency is.
const TICKS_PER_SECOND: u64 = 100;

/// The position of the user time among the fields after the program's name. The system time follows.
const USER_TIME_FIELD: usize = 11;

pub(super) fn cpu() -> Vec<String> {
    page("/proc/self/stat")
        .and_then(|stat| cpu_lines(&stat))
        .unwrap_or_default()
}

pub(super) fn memory() -> Vec<String> {
    let (process, machine) = (page("/proc/self/status"), page("/proc/meminfo"));
    let fields = [
        ("used_memory_rss", &process, "VmRSS:"),
        ("used_memory_peak", &process, "VmHWM:"),
        ("total_system_memory", &machine, "MemTotal:"),
    ];
    let lines = fields.into_iter().filter_map(|(name, page, label)| {
        let bytes = bytes_in(page.as_ref()?, label)?;
        Some([
            format!("{name}:{bytes}"),
            format!("{name}_human:{}", human(bytes)),
        ])
    });
    lines.flatten().collect()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the system's pages about this process are no files on a disk"
)]
fn page(path: &str) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn bytes_in(page: &str, label: &str) -> Option<u64> {
    let line = page.lines().find_map(|line| line.strip_prefix(label))?;
    let kibibytes = line.split_whitespace().next()?.parse::<u64>().ok()?;
    kibibytes.checked_mul(1 << 10)
}

fn cpu_lines(stat: &str) -> Option<Vec<String>> {
    let (_name, fields) = stat.rsplit_once(')')?;
    let times = fields.split_whitespace().skip(USER_TIME_FIELD);
    let lines = ["user", "sys"].into_iter().zip(times).map(|(name, ticks)| {
        let ticks: u64 = ticks.parse().ok()?;
        let micros = ticks % TICKS_PER_SECOND * (1_000_000 / TICKS_PER_SECOND);
        let seconds = ticks / TICKS_PER_SECOND;
        Some(format!("used_cpu_{name}:{seconds}.{micros:06}"))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_found_after_any_program_name() {
        let lines = cpu_lines("7 (a) b) S 1 7 7 0 -1 64 9 0 0 0 1205 3 0 0 20").unwrap();
        assert_eq!(lines, ["used_cpu_user:12.050000", "used_cpu_sys:0.030000"]);
    }
}
