//! Faults of disks.

use std::time::Duration;

use super::{Remedy, hit, one, some};
use crate::sim::SimRng;
use crate::sim::cluster::Cluster;
use crate::sim::disk::{Damage, DiskFault, DiskFaultKind, DiskSpeed, FileClass};
use crate::sim::net::Death;
use crate::sim::plan::FaultKind;

/// Upper bounds for the free space left on a full disk.
const FREE_BYTES_MAX: [u64; 3] = [1, 4 << 10, 32 << 10];

/// Write time per KiB on a slow disk: 250 KiB/s to 4 MiB/s. With 0, only latency is high.
const KIBIBYTES_MICROS: [u64; 4] = [0, 0, 250, 4_000];

/// Probability of a restart after injecting a read error, because startup reads all files.
const START_ON_IT_PERMILLE: u64 = 400;

pub(super) fn stall(cluster: &Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let nodes = hit(cluster, some(cluster, rng))?;
    for node in &nodes {
        cluster.disk(*node).set_stalled(true);
    }
    Some(vec![Remedy::Unstall(nodes)])
}

pub(super) fn slow_down(cluster: &Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let nodes = hit(cluster, some(cluster, rng))?;
    let sync_max = Duration::from_millis(rng.within(20, 400));
    let speed = DiskSpeed {
        sync: (Duration::from_millis(2), sync_max),
        write_kibibyte: Duration::from_micros(*rng.pick(&KIBIBYTES_MICROS)),
        ..DiskSpeed::SLOW
    };
    for node in &nodes {
        cluster.disk(*node).set_speed(speed);
    }
    Some(vec![Remedy::Speed(nodes)])
}

pub(super) fn fill(cluster: &Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let nodes = hit(cluster, some(cluster, rng))?;
    for node in &nodes {
        let disk = cluster.disk(*node);
        let free_bytes = rng.below(*rng.pick(&FREE_BYTES_MAX));
        disk.set_capacity(Some(disk.used_bytes() + free_bytes));
    }
    Some(vec![Remedy::FreeSpace(nodes)])
}

/// Fails one future operation, or all operations of one kind until healed.
pub(super) fn fail(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let node = one(cluster, rng);
    let nodes = hit(cluster, vec![node])?;
    let kind = *rng.pick(&[
        DiskFaultKind::Sync,
        DiskFaultKind::LostSync,
        DiskFaultKind::LostSync,
        DiskFaultKind::Write,
        DiskFaultKind::Read,
    ]);
    let files = *rng.pick(&["*", "*.wal", "*.wal", "*.sst", "MANIFEST*", "HARDSTATE"]);
    // A repeated read error counts as damage, which only a minority may have.
    let fault = if kind == DiskFaultKind::Read || rng.chance(700) {
        DiskFault::once(kind, files)
    } else {
        DiskFault::sticky(kind, files)
    };
    // Only the log is written, or read, all the time.
    let skip = rng.below(if matches!(files, "*" | "*.wal") {
        20
    } else {
        2
    });
    cluster.disk(node).inject(DiskFault { skip, ..fault });
    if kind == DiskFaultKind::Read && rng.chance(START_ON_IT_PERMILLE) {
        cluster.restart(node, Death::Process);
    }
    Some(vec![Remedy::Disks(nodes)])
}

/// Total failed operations, for fault kinds that only take effect when the disk is used.
pub(super) fn refused(cluster: &Cluster, kind: FaultKind) -> Option<u64> {
    let counters = cluster.nodes().map(|node| node.disk().counters());
    match kind {
        FaultKind::DiskError => Some(counters.map(|disk| disk.errors()).sum()),
        // With a free space limit, nodes refuse writes before the disk does.
        FaultKind::FullDisk if cluster.setup().knobs.disk_free_min > 0 => None,
        FaultKind::FullDisk => Some(counters.map(|disk| disk.no_space_errors).sum()),
        _ => None,
    }
}

/// Damages a minority at most, so that the cluster must recover.
pub(super) fn damage(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let node = one(cluster, rng);
    let kinds = [
        Damage::BitFlip,
        Damage::ZeroSector,
        Damage::StaleSector,
        Damage::Misdirected,
    ];
    let classes = [
        FileClass::Wal,
        FileClass::Wal,
        FileClass::Table,
        FileClass::Manifest,
        FileClass::HardState,
    ];
    let (kind, class) = (*rng.pick(&kinds), *rng.pick(&classes));
    if !cluster.damage(node, kind, class) {
        return None;
    }
    if rng.chance(500) {
        return Some(Vec::new());
    }
    // Only a start reads all of the log again.
    let death = *rng.pick(&[Death::Process, Death::Power]);
    cluster.kill(node, death);
    Some(vec![Remedy::Start(vec![node])])
}
