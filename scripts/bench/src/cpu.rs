//! The processor time of a server, from `/proc`.

use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of times in `/proc`: `USER_HZ` is 100 on Linux.
const TICK: Duration = Duration::from_millis(10);

/// User and system time of a process and of its children, running or ended.
pub(super) fn used_by(process: u32) -> Result<Duration> {
    let mut ticks = 0;
    for entry in std::fs::read_dir("/proc").context("/proc")? {
        // Not every entry is a process, and a process may end meanwhile.
        if let Ok(stat) = std::fs::read_to_string(entry?.path().join("stat")) {
            ticks += ticks_in(&stat, &process.to_string()).unwrap_or(0);
        }
    }
    Ok(TICK * ticks)
}

/// Fields 14 to 17 of `proc_pid_stat(5)`, if the line is that of `process` or of its child.
fn ticks_in(stat: &str, process: &str) -> Option<u32> {
    let (id, _) = stat.split_once(' ')?;
    let after_name: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let times = after_name
        .get(11..15)
        .filter(|_| id == process || after_name[1] == process)?;
    times.iter().map(|ticks| ticks.parse::<u32>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_counts_for_itself_and_for_its_parent() {
        let stat = "7 (a) b) S 5 7 7 0 -1 0 9 9 9 9 1 20 300 4000 9 9";
        assert_eq!(
            ["7", "5", "9"].map(|id| ticks_in(stat, id)),
            [Some(4_321), Some(4_321), None]
        );
    }
}
