//! The processor time of processes, from `/proc`.

use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of times in `/proc`: `USER_HZ` is 100 on Linux.
const TICK: Duration = Duration::from_millis(10);

/// User and system time of a process, all its threads together.
pub(crate) fn of_process(id: u32) -> Result<Duration> {
    let path = format!("/proc/{id}/stat");
    let line = std::fs::read_to_string(&path).with_context(|| path.clone())?;
    Ok(Stat::parse(&line).context(path)?.own)
}

/// User and system time of a process and of its children, running or ended.
pub(crate) fn with_children(id: u32) -> Result<Duration> {
    let mut time = Duration::ZERO;
    for entry in std::fs::read_dir("/proc").context("/proc")? {
        // Not every entry is a process, and a process may end meanwhile.
        if let Ok(line) = std::fs::read_to_string(entry?.path().join("stat"))
            && let Some(stat) = Stat::parse(&line)
            && stat.counts_for(id)
        {
            time += stat.own + stat.ended_children;
        }
    }
    Ok(time)
}

/// What the threads of a process have used.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) time: Duration,
    /// The voluntary context switches.
    pub(crate) wake_up_count: u64,
}

/// What each process uses during `work`, to the nanosecond. None of its threads may end meanwhile.
pub(crate) fn during<T>(ids: &[u32], work: impl FnOnce() -> T) -> Result<(T, Vec<Usage>)> {
    let read = || {
        ids.iter()
            .copied()
            .map(Usage::of)
            .collect::<Result<Vec<_>>>()
    };
    let (before, result, mut used) = (read()?, work(), read()?);
    for (used, before) in used.iter_mut().zip(before) {
        used.time = used
            .time
            .checked_sub(before.time)
            .context("a thread has ended")?;
        used.wake_up_count = used.wake_up_count.saturating_sub(before.wake_up_count);
    }
    Ok((result, used))
}

impl Usage {
    fn of(id: u32) -> Result<Self> {
        let mut usage = Self::default();
        for thread in std::fs::read_dir(format!("/proc/{id}/task"))? {
            let folder = thread?.path();
            let number_after = |page: &str, label: &str| -> Result<u64> {
                let text = std::fs::read_to_string(folder.join(page))?;
                let word = text
                    .split_once(label)
                    .and_then(|(_, rest)| rest.split_whitespace().next());
                Ok(word
                    .with_context(|| format!("{page} of process {id}"))?
                    .parse()?)
            };
            usage.time += Duration::from_nanos(number_after("schedstat", "")?);
            usage.wake_up_count += number_after("status", "\nvoluntary_ctxt_switches:")?;
        }
        Ok(usage)
    }
}

/// A line of `proc_pid_stat(5)`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    id: u32,
    parent: u32,
    own: Duration,
    ended_children: Duration,
}

impl Stat {
    /// Whether it is the process `id` or a child of it.
    fn counts_for(&self, id: u32) -> bool {
        self.id == id || self.parent == id
    }

    fn parse(line: &str) -> Option<Self> {
        // Field 2 is the name, in brackets. It may hold spaces and brackets.
        let after_name: Vec<&str> = line.rsplit_once(") ")?.1.split(' ').collect();
        let field = |number: usize| after_name.get(number - 3)?.parse::<u32>().ok();
        Some(Self {
            id: line.split_once(' ')?.0.parse().ok()?,
            parent: field(4)?,
            own: TICK * field(14)? + TICK * field(15)?,
            ended_children: TICK * field(16)? + TICK * field(17)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_are_counted_from_the_end_of_the_name() {
        let line = "7 (a) b) S 5 7 7 0 -1 0 9 9 9 9 1 20 300 4000 9 9";
        let expected = Stat {
            id: 7,
            parent: 5,
            own: TICK * 21,
            ended_children: TICK * 4_300,
        };
        assert_eq!(
            [7, 5, 9].map(|id| expected.counts_for(id)),
            [true, true, false]
        );
        assert_eq!(Stat::parse(line), Some(expected));
    }
}
