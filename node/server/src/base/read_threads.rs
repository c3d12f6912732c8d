//! Divides the threads for blocking work among the kinds of read, so that none can take them all.
//!
//! ```text
//! threads = 2 parts first tries + 1 part walks over keys + 1 part trials + 1 part long reads
//! ```
//!
//! The process chooses the number of threads. A node only asks its executor for it, so a simulated
//! node does not depend on the machine.

use kelp_seams::Executor;

const PART_COUNT: usize = 5;

/// With one thread for a kind of read, each would wait for the longest of them.
const PART_MIN: usize = 2;

/// The memory ceiling for each thread of a part, which brings four others. Their first tries hold
/// a value and its reply, a trial the heap of a script, and each thread its compiled scripts.
const CEILING_BYTES_PER_PART: u64 = 512 << 20;

/// How many reads of each kind run at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadThreads {
    part: usize,
}

impl Default for ReadThreads {
    fn default() -> Self {
        Self { part: PART_MIN }
    }
}

impl ReadThreads {
    /// Long work of one kind gets half of the cores, as far as the memory ceiling allows.
    pub(crate) fn of_machine(core_count: usize, ceiling_bytes: u64) -> Self {
        let by_memory = usize::try_from(ceiling_bytes / CEILING_BYTES_PER_PART);
        let part = (core_count / 2).min(by_memory.unwrap_or(usize::MAX));
        Self {
            part: part.max(PART_MIN),
        }
    }

    /// On an executor with fewer threads than the default needs, the kinds compete for them.
    pub(crate) fn of_executor(executor: &dyn Executor) -> Self {
        let part = executor.blocking_thread_count().unwrap_or(0) / PART_COUNT;
        Self {
            part: part.max(PART_MIN),
        }
    }

    pub(crate) fn total_count(self) -> usize {
        PART_COUNT * self.part
    }

    /// First tries mostly wait for the disk, so there is one for each core.
    pub(crate) fn first_try_count(self) -> usize {
        2 * self.part
    }

    /// The limit for walks, for trials and for long reads, each.
    pub(crate) fn long_count(self) -> usize {
        self.part
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelp_seams::{SystemClock, ThreadExecutor};

    use super::*;

    #[test]
    fn threads_follow_the_cores_and_the_memory_and_cover_all_kinds_at_once() {
        for (core_count, mebibytes, total_count) in [
            (1, 256, 10),
            (2, 65_536, 10),
            (16, 4_096, 40),
            (64, 512, 10),
            (64, 2_048, 20),
            (64, 65_536, 160),
        ] {
            let threads = ReadThreads::of_machine(core_count, mebibytes << 20);
            assert_eq!(threads.total_count(), total_count);
            assert!(threads.first_try_count() + 3 * threads.long_count() <= total_count);
            let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
            let executor = executor.with_blocking_threads(total_count);
            assert_eq!(ReadThreads::of_executor(&executor), threads);
        }
    }
}
