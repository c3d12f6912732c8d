//! Alert faults: slow, full and failing disks.

use std::time::Duration;

use super::{Cause, LONG, Watched};
use crate::sim::plan::Plan;
use crate::sim::{DiskFault, DiskFaultKind, DiskSpeed, Failure};

const GIBIBYTE: u64 = 1 << 30;

pub(super) const CAUSES: &[Cause] = &[
    Cause::new("KelpDiskDoubtful", |watched| {
        let follower = watched.follower()?;
        // Repeated, because a fault may hit an unfinished table, which is then just rewritten.
        for _ in 0..12 {
            let disk = watched.world.cluster.disk(follower);
            disk.inject(DiskFault::once(DiskFaultKind::Read, "*.sst"));
            watched.pass(Duration::from_secs(5))?;
        }
        Ok(())
    })
    .prepared(|plan| {
        small(plan);
        plan.knobs.database.scrub_interval = Some(Duration::from_secs(2));
        plan.knobs.database.scrub_bytes_per_second = 32 << 20;
    }),
    Cause::new("KelpDiskFull", |watched| {
        watched.leave_free(0);
        watched.pass(Duration::from_mins(1))
    })
    .prepared(|plan| plan.knobs.disk_free_min = 256 << 10),
    Cause::new("KelpDiskLow", |watched| {
        watched.leave_free(GIBIBYTE);
        watched.pass(Duration::from_secs(100))
    }),
    Cause::new("KelpDiskFills", |watched| {
        for step in 0..240_u64 {
            watched.leave_free((45 * GIBIBYTE).saturating_sub(step * (100 << 20)));
            watched.pass(Duration::from_secs(5))?;
        }
        Ok(())
    }),
    Cause::new("KelpStuckSync", |watched| {
        let follower = watched.follower()?;
        watched.world.cluster.disk(follower).set_stalled(true);
        watched.pass(Duration::from_secs(18))
    }),
    Cause::new("KelpFlushFails", no_tables).prepared(small),
    Cause::new("KelpMemtablesPile", no_tables).prepared(small),
    Cause::new("KelpApplyLag", no_tables)
        .prepared(small)
        .shrunk("1000", "100"),
    Cause::new("KelpLogGrows", |watched| {
        no_tables(watched)?;
        watched.pass(LONG)
    })
    .prepared(small)
    .shrunk("2 * 1024 * 1024 * 1024", "256 * 1024"),
    Cause::new("KelpStalls", |watched| {
        let follower = watched.follower()?;
        for _ in 0..6 {
            let disk = watched.world.cluster.disk(follower);
            disk.inject(DiskFault::sticky(DiskFaultKind::Write, "*.sst"));
            watched.pass(Duration::from_secs(30))?;
            watched.world.cluster.disk(follower).heal();
            watched.pass(Duration::from_secs(10))?;
        }
        Ok(())
    })
    .prepared(small),
    Cause::new("KelpCompactionDebt", |watched| {
        let follower = watched.follower()?;
        // Flushes are short, compactions are long.
        watched.world.cluster.disk(follower).set_speed(DiskSpeed {
            read: (Duration::from_millis(400), Duration::from_millis(800)),
            read_misses_permille: 1_000,
            ..DiskSpeed::FAST
        });
        // While the tables are few, a compaction that ends takes the debt below the threshold.
        watched.pass_until_held_above(
            "kelp_storage_compaction_debt_bytes",
            32.0 * 1024.0,
            Duration::from_mins(15),
        )
    })
    .prepared(|plan| {
        small(plan);
        plan.workloads = vec!["set".to_owned()];
        plan.knobs.database.level_base_bytes = 16 << 10;
        plan.knobs.database.table_bytes = 4 << 10;
    })
    .shrunk("4 * 1024 * 1024 * 1024", "32 * 1024"),
];

/// Memtables are full after some seconds.
fn small(plan: &mut Plan) {
    plan.knobs.database.memtable_bytes = 4 << 10;
    plan.knobs.database.flush_interval = Duration::from_secs(5);
    plan.knobs.database.wal_file_bytes = 16 << 10;
    plan.knobs.retention.kept_bytes = 16 << 10;
    plan.knobs.retention.flush_bytes = 8 << 10;
}

/// Makes all table writes fail on a follower.
fn no_tables(watched: &mut Watched) -> Result<(), Failure> {
    let follower = watched.follower()?;
    let disk = watched.world.cluster.disk(follower);
    disk.inject(DiskFault::sticky(DiskFaultKind::Write, "*.sst"));
    watched.pass(Duration::from_mins(4))
}

impl Watched {
    /// Leaves `free` bytes on the disk of the first node.
    fn leave_free(&self, free: u64) {
        let first = self.world.cluster.ids()[0];
        let disk = self.world.cluster.disk(first);
        disk.set_capacity(Some(disk.used_bytes() + free));
    }
}
