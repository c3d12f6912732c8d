//! Divides the memory ceiling of a process among its uses (docs/adr/0040).
//!
//! ```text
//! ceiling = process + storage + free
//! free    = 45% clients (replies, input, subscribers, tracking) + 30% long reads + 25% rest
//! ```
//!
//! Above 1 GiB, the clients leave two thirds of their further memory to caches and memtables.
//!
//! The filters and indexes of tables have a part of the rest. What remains is unassigned: it is for
//! apply, which no limit of a node may decide, and for what the allocator has not returned yet.

use kelp_redis::{REPLY_BYTES_MAX, WORK_MAX};
use kelp_storage::DatabaseOptions;
use kelp_wire::{FrameLimits, RespLimits};

const MIB: usize = 1 << 20;

/// From this ceiling on, the shares and the fixed parts of a node fit into it.
const CEILING_BYTES_MIN: usize = 512 * MIB;

/// Code, stacks, peer links, the write path, compaction, snapshots, one password hash, and
/// [`CLIENT_COUNT_INCLUDED`] idle connections.
const PROCESS_BYTES: usize = 128 * MIB;
const CLIENT_COUNT_INCLUDED: usize = 10_000;

/// An idle connection with TLS.
const CLIENT_BYTES: usize = 16 << 10;

/// Caches, memtables, the end of the log and the changes for watches, at [`STORAGE_FULL_FROM`].
const STORAGE_BYTES: usize = 208 * MIB;

/// Below this ceiling the storage sizes shrink in proportion. Above it, caches and memtables grow.
const STORAGE_FULL_FROM: usize = 1_024 * MIB;

/// They take this percentage of the further free memory. With more, a node of 2 GiB could not
/// receive the longest request.
const GROWTH_PERCENT: usize = 30;

/// A memtable has at least this fraction of the ceiling. A larger one saves flushes, and lookups in
/// the tables of level 0. The caches still get more than half of the growth.
const MEMTABLE_DIVISOR: usize = 64;

/// A larger memtable would rarely fill, because 64 MiB of the log cause a flush.
const MEMTABLE_BYTES_MAX: usize = 64 * MIB;

/// The sizes shrink no further below this ceiling, or a node would do little but flush.
const STORAGE_SMALLEST_AT: usize = 256 * MIB;

/// Filters and indexes have this fraction of the ceiling, and twice as much of its part above 1 GiB.
const TABLES_DIVISOR: usize = 32;

/// However low the ceiling is, the largest value can be written and read.
const FREE_BYTES_MIN: usize = 128 * MIB;

/// The largest shares. Clients that need more are stuck, and would only hold it longer.
const REPLIES_BYTES_MAX: usize = 768 * MIB;
const INPUT_BYTES_MAX: usize = 4_096 * MIB;
const SUBSCRIBERS_BYTES_MAX: usize = 512 * MIB;
const TRACKING_BYTES_MAX: usize = 192 * MIB;

/// The shares of one node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryPlan {
    /// `None` for a node that shares its process, as in tests.
    pub(crate) ceiling: Option<usize>,
    /// The lowest ceiling that the node can keep with its number of clients.
    pub(crate) ceiling_min: usize,
    /// Requests in flight, unsent replies and the state of connections.
    pub(crate) replies: usize,
    /// Large requests that are still arriving, and pipelines that were read ahead.
    pub(crate) input: usize,
    /// Unsent messages of subscribers and monitors.
    pub(crate) subscribers: usize,
    /// The keys that clients cache.
    pub(crate) tracking: usize,
    /// Long reads and scripts while they run on a view.
    pub(crate) long_reads: usize,
    /// What caches and memtables have beyond their configured sizes.
    pub(crate) storage_growth: usize,
    /// The filters and indexes of tables.
    pub(crate) tables: usize,
}

impl Default for MemoryPlan {
    /// Without a ceiling.
    fn default() -> Self {
        Self {
            ceiling: None,
            ceiling_min: 0,
            replies: usize::MAX,
            input: INPUT_BYTES_MAX,
            subscribers: SUBSCRIBERS_BYTES_MAX,
            tracking: TRACKING_BYTES_MAX,
            long_reads: usize::MAX,
            storage_growth: 0,
            tables: usize::MAX,
        }
    }
}

impl MemoryPlan {
    pub(crate) fn new(ceiling: u64, client_count_max: usize) -> Self {
        let ceiling = usize::try_from(ceiling).unwrap_or(usize::MAX);
        let more_clients = client_count_max.saturating_sub(CLIENT_COUNT_INCLUDED);
        let more_clients = more_clients.saturating_mul(CLIENT_BYTES);
        let free = ceiling
            .saturating_sub(PROCESS_BYTES + scaled(STORAGE_BYTES, ceiling))
            .saturating_sub(more_clients)
            .max(FREE_BYTES_MIN);
        let further = free.saturating_sub(STORAGE_FULL_FROM - PROCESS_BYTES - STORAGE_BYTES);
        let storage_growth = further / 100 * GROWTH_PERCENT;
        let clients = free / 100 * 45 - storage_growth;
        let replies = REPLIES_BYTES_MAX.min(clients / 2);
        let subscribers = SUBSCRIBERS_BYTES_MAX.min(clients / 8);
        let tracking = TRACKING_BYTES_MAX.min(clients / 16);
        Self {
            ceiling: Some(ceiling),
            ceiling_min: CEILING_BYTES_MIN.saturating_add(more_clients),
            replies,
            input: INPUT_BYTES_MAX.min(clients - replies - subscribers - tracking),
            subscribers,
            tracking,
            long_reads: free / 100 * 30,
            storage_growth,
            tables: ceiling.max(STORAGE_SMALLEST_AT) / TABLES_DIVISOR + further / TABLES_DIVISOR,
        }
    }

    /// Whether there is a ceiling, and it is high enough to be kept.
    pub(crate) fn is_sufficient(&self) -> bool {
        self.ceiling >= Some(self.ceiling_min)
    }

    /// The size of a cache or buffer of the storage engine that has `bytes` with 1 GiB.
    pub(crate) fn storage(&self, bytes: usize) -> usize {
        self.ceiling.map_or(bytes, |ceiling| scaled(bytes, ceiling))
    }

    /// Sets the sizes of the storage engine to their shares. They are given as for 1 GiB.
    pub(crate) fn fit(&self, database: &mut DatabaseOptions) {
        let scaled =
            |bytes: u64| usize::try_from(bytes).map_or(bytes, |it| self.storage(it) as u64);
        // The active memtable, and the frozen ones.
        let memtable_count = database.memtables_max.saturating_add(1);
        let wanted = (self.ceiling.unwrap_or(0) / MEMTABLE_DIVISOR).min(MEMTABLE_BYTES_MAX);
        let memtable_growth = wanted.saturating_sub(database.memtable_bytes);
        let memtable_growth = memtable_growth.min(self.storage_growth / memtable_count);
        let cache_growth = self.storage_growth - memtable_growth * memtable_count;
        database.memtable_bytes = self.storage(database.memtable_bytes) + memtable_growth;
        database.block_cache_bytes =
            scaled(database.block_cache_bytes).saturating_add(cache_growth as u64);
        database.hot_tail_bytes = self.storage(database.hot_tail_bytes);
        // The current file may be mapped.
        database.wal_file_bytes = scaled(database.wal_file_bytes);
    }

    /// How many long reads have memory at once.
    pub(crate) fn long_read_count(&self) -> usize {
        let count = self.long_reads as u64 / WORK_MAX;
        usize::try_from(count).unwrap_or(usize::MAX).max(1)
    }

    /// The work budget of a long read. A unit of work is at most a byte of memory. Nearly the
    /// whole budget is rounded up, so that a node with about 2 GiB answers as a larger one does.
    pub(crate) fn read_work_max(&self) -> u64 {
        let share = self.long_reads as u64;
        if share >= WORK_MAX / 8 * 7 {
            WORK_MAX
        } else {
            share
        }
    }

    /// The largest reply of a read. While it is encoded, the read holds it twice.
    pub(crate) fn reply_bytes_max(&self) -> usize {
        REPLY_BYTES_MAX.min(self.long_reads / 2).min(self.replies)
    }

    /// The replies of writes that apply has produced and no connection has taken yet. With a
    /// sufficient ceiling, those of any one entry fit.
    pub(crate) fn unclaimed_reply_bytes_max(&self) -> usize {
        self.replies.saturating_add(self.long_reads / 2)
    }

    /// The longest request, except for RESTORE.
    pub(crate) fn request_bytes_max(&self) -> usize {
        let bytes_min = FrameLimits::LARGE.frame_bytes_max + MIB;
        (self.input / 2).clamp(bytes_min, RespLimits::LARGE.command_bytes_max)
    }

    /// The longest RESTORE: any reply of DUMP, with a key and options.
    pub(crate) fn restore_bytes_max(&self) -> usize {
        self.request_bytes_max().max(self.reply_bytes_max() + MIB)
    }
}

fn scaled(bytes: usize, ceiling: usize) -> usize {
    let mebibytes = ceiling.clamp(STORAGE_SMALLEST_AT, STORAGE_FULL_FROM) / MIB;
    bytes.saturating_mul(mebibytes) / (STORAGE_FULL_FROM / MIB)
}

#[cfg(test)]
mod tests {
    use kelp_wire::FRAME_BYTES_MAX;

    use super::*;

    fn plan(mebibytes: u64) -> MemoryPlan {
        MemoryPlan::new(mebibytes << 20, CLIENT_COUNT_INCLUDED)
    }

    #[test]
    fn the_shares_leave_an_eighth_of_every_sufficient_ceiling() {
        for mebibytes in (512..40_000).step_by(37) {
            let plan = plan(mebibytes);
            let clients = plan.replies + plan.input + plan.subscribers + plan.tracking;
            let storage = plan.storage(STORAGE_BYTES) + plan.storage_growth;
            let sum = PROCESS_BYTES + storage + clients + plan.long_reads;
            assert!(plan.is_sufficient());
            assert!(sum <= plan.ceiling.unwrap() / 8 * 7, "{plan:?}");
            assert!(plan.tables <= (plan.ceiling.unwrap() - sum) / 4, "{plan:?}");
        }
    }

    #[test]
    fn filters_and_indexes_have_a_share_that_follows_the_ceiling() {
        let shares = [1, 512, 1_024, 2_048, 8_192].map(|mebibytes| plan(mebibytes).tables / MIB);
        assert_eq!(shares, [8, 16, 32, 96, 480]);
    }

    #[test]
    fn caches_and_memtables_follow_the_ceiling_in_both_directions() {
        let sizes = |mebibytes| {
            let mut database = crate::node::database_options();
            plan(mebibytes).fit(&mut database);
            (
                database.block_cache_bytes >> 20,
                database.memtable_bytes / MIB,
            )
        };
        let ceilings = [512, 1_024, 2_048, 8_192, 16_384, 65_536];
        let expected = [
            (28, 8),
            (56, 16),
            (251, 32),
            (1_870, 64),
            (4_327, 64),
            (19_073, 64),
        ];
        assert_eq!(ceilings.map(sizes), expected);
    }

    #[test]
    fn the_largest_value_passes_under_any_ceiling() {
        let plan = plan(1);
        assert!(!plan.is_sufficient());
        assert!(plan.request_bytes_max() > kelp_state::LARGE_COMMAND_BYTES_MAX);
        assert!(plan.replies / 2 > FRAME_BYTES_MAX);
        assert!(plan.reply_bytes_max() > kelp_wire::LARGE_VALUE_BYTES_MAX);
    }

    #[test]
    fn a_large_ceiling_leaves_the_limits_of_the_protocols() {
        for plan in [plan(1_843), plan(2_000), MemoryPlan::default()] {
            assert_eq!(plan.storage(16 * MIB), 16 * MIB);
            assert_eq!(plan.read_work_max(), WORK_MAX);
            assert_eq!(plan.reply_bytes_max(), REPLY_BYTES_MAX);
            assert_eq!(plan.request_bytes_max(), RespLimits::NODE.command_bytes_max);
        }
        assert_eq!(plan(512).storage(16 * MIB), 8 * MIB);
    }

    #[test]
    fn more_clients_need_a_higher_ceiling() {
        let many = MemoryPlan::new(1 << 30, 50_000);
        assert!(!many.is_sufficient());
        assert_eq!(many.ceiling_min, 1_137 * MIB);
        assert!(many.replies < plan(1_024).replies);
    }
}
