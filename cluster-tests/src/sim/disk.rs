//! A simulated disk: what was synced survives everything but damage, nothing else is promised.
//!
//! A [`SimDisk`] is one process's view of a node's drive. A kill or power cut freezes it, and the
//! next process gets a new one with the surviving data. Operations are visible at once but take
//! simulated time to complete: the executor runs each step between [`SimDisk::begin`] and
//! [`IoBatch::wait`]. In between, syncs are in flight and a power cut undoes them. Syncs outside a
//! batch take effect at once.
//!
//! ```text
//!   step of a job --> SimDisk --> faults, space, time -> MemFs: durable + pending
//!                        |                                  |
//!                        '-- frozen, stalled                '-- kill, power cut --> next SimDisk
//! ```

mod budget;
mod counters;
mod damage;
mod fault;
mod files;
mod power;
mod speed;
mod timeline;

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;
use kelp_storage::testing::MemFs;

pub(crate) use self::budget::DamageBudget;
pub use self::budget::DamageMode;
pub(crate) use self::counters::DiskCounters;
pub use self::damage::Damage;
pub(crate) use self::damage::{DamageDone, DamageTarget, FileClass};
use self::fault::Operation;
pub(crate) use self::fault::{DiskFault, DiskFaultKind};
use self::power::PowerCut;
pub use self::speed::DiskSpeed;
pub(crate) use self::speed::IoBatch;
use self::timeline::{BatchEnd, Timeline};
use super::{SimRng, Trace, lock};

/// How many overwritten sectors of a file the drive can bring back, for [`Damage::StaleSector`].
const EARLIER_SECTORS_MAX: usize = 64;

type Wake = Box<dyn FnOnce() + Send>;

/// The disk of one node process. Clones share it.
#[derive(Clone)]
pub(crate) struct SimDisk {
    mount: Arc<Mount>,
}

/// A point-in-time copy of a disk.
pub(crate) struct VolumeSnapshot(MemFs);

/// One process's view of the drive.
struct Mount {
    memory: MemFs,
    drive: Arc<Mutex<Drive>>,
    view: Mutex<View>,
    node: NodeId,
    trace: Trace,
    clock: Arc<dyn Clock>,
}

struct View {
    frozen: bool,
    wakes: Vec<Wake>,
    timeline: Timeline,
}

/// Drive state that outlives processes.
struct Drive {
    rng: SimRng,
    speed: DiskSpeed,
    stalled: bool,
    capacity: Option<u64>,
    faults: Vec<DiskFault>,
    counters: DiskCounters,
}

impl SimDisk {
    /// An empty disk. `clock` is the world's: it stamps the trace and orders operations in time.
    pub(crate) fn new(node: NodeId, rng: SimRng, trace: Trace, clock: Arc<dyn Clock>) -> Self {
        let drive = Drive {
            rng,
            speed: DiskSpeed::INSTANT,
            stalled: false,
            capacity: None,
            faults: Vec::new(),
            counters: DiskCounters::default(),
        };
        let memory = MemFs::new();
        memory.keep_earlier_sectors(EARLIER_SECTORS_MAX);
        let drive = Arc::new(Mutex::new(drive));
        Self::over(memory, drive, node, trace, clock)
    }

    fn over(
        memory: MemFs,
        drive: Arc<Mutex<Drive>>,
        node: NodeId,
        trace: Trace,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let view = View {
            frozen: false,
            wakes: Vec::new(),
            timeline: Timeline::new(lock(&drive).stalled),
        };
        let mount = Mount {
            memory,
            drive,
            view: Mutex::new(view),
            node,
            trace,
            clock,
        };
        Self {
            mount: Arc::new(mount),
        }
    }

    /// Simulates a kill. Returns the disk of the next process, where unsynced data is visible but
    /// still not durable. This disk is frozen: later operations fail and change nothing.
    #[must_use]
    pub(crate) fn killed(&self) -> Self {
        let before = self.freeze();
        lock(&self.mount.drive).counters.kills += 1;
        self.next(self.mount.memory.kill_before(before))
    }

    /// Freezes this disk and returns one with the synced data and a random part of the rest.
    #[must_use]
    pub(crate) fn power_cut(&self) -> Self {
        let before = self.freeze();
        let mut cut = PowerCut::draw(&lock(&self.mount.drive).rng);
        let memory = self.mount.memory.crash_before(before, &mut cut);
        let mut drive = lock(&self.mount.drive);
        drive.counters.power_cuts += 1;
        cut.lost.count_in(&mut drive.counters);
        drop(drive);
        self.note(format_args!("power cut: {}", cut.lost));
        self.next(memory)
    }

    /// Takes a crash-consistent snapshot of the volume.
    pub(crate) fn snapshot(&self) -> VolumeSnapshot {
        let reached = lock(&self.mount.view).timeline.reached(self.now());
        self.finish_changes(reached.settled);
        let mut cut = PowerCut::draw(&lock(&self.mount.drive).rng);
        VolumeSnapshot(self.mount.memory.crash_before(reached.begun, &mut cut))
    }

    /// Returns a disk restored from `snapshot`. No process may be running.
    #[must_use]
    pub(crate) fn rolled_back(&self, snapshot: &VolumeSnapshot) -> Self {
        self.freeze();
        self.note(format_args!("goes back to a snapshot"));
        self.next(snapshot.0.kill_clone())
    }

    /// Gives one file the content that it has in `snapshot`. Returns whether that has changed it.
    pub(crate) fn roll_back_file(
        &self,
        path: &Path,
        snapshot: &VolumeSnapshot,
    ) -> io::Result<bool> {
        self.note(format_args!("{} goes back", path.display()));
        let bytes = snapshot.0.durable_bytes(path)?;
        self.mount.memory.overwrite_durable(path, 0, &bytes)
    }

    /// Whether the process that it belonged to died.
    pub(crate) fn is_frozen(&self) -> bool {
        lock(&self.mount.view).frozen
    }

    /// Begins a batch of operations, see [`IoBatch`]. Batches do not nest, and end when they are
    /// first asked for their time.
    pub(crate) fn begin(&self) -> IoBatch {
        lock(&self.mount.view).timeline.begin_batch();
        self.mount.memory.hold_syncs(true);
        IoBatch::new(self.clone())
    }

    /// Completes all batches in flight.
    pub(crate) fn finish_all(&self) {
        self.finish_changes(self.mount.memory.position());
    }

    /// Calls `wake` once the disk is not stalled; at once when it is not.
    pub(crate) fn on_unstall(&self, wake: Wake) {
        if self.is_stalled() {
            lock(&self.mount.view).wakes.push(wake);
        } else {
            wake();
        }
    }

    /// Stalls or resumes the disk of the current process. No batch completes during a stall.
    pub(crate) fn set_stalled(&self, stalled: bool) {
        let mut drive = lock(&self.mount.drive);
        if drive.stalled == stalled {
            return;
        }
        drive.stalled = stalled;
        drive.counters.stalls += u64::from(stalled);
        drop(drive);
        let now = self.now();
        let mut view = lock(&self.mount.view);
        if stalled {
            view.timeline.stall(now);
            drop(view);
            return self.note(format_args!("stalls"));
        }
        view.timeline.resume(now);
        let wakes = std::mem::take(&mut view.wakes);
        drop(view);
        self.note(format_args!("resumes"));
        for wake in wakes {
            wake();
        }
    }

    /// Whether the disk is stalled.
    pub(crate) fn is_stalled(&self) -> bool {
        lock(&self.mount.drive).stalled
    }

    /// A one-word name for the drive's current fault, if any. `usual` is its healthy speed.
    pub(crate) fn fault_state(&self, usual: DiskSpeed) -> Option<&'static str> {
        let drive = lock(&self.mount.drive);
        let active_faults = [
            (drive.stalled, "stalled"),
            (!drive.faults.is_empty(), "failing"),
            (drive.capacity.is_some(), "full"),
            (drive.speed != usual, "slow"),
        ];
        let mut active_faults = active_faults.into_iter();
        active_faults.find_map(|(is_so, name)| is_so.then_some(name))
    }

    /// How long operations take from now on.
    pub(crate) fn set_speed(&self, speed: DiskSpeed) {
        lock(&self.mount.drive).speed = speed;
    }

    /// Schedules a fault for a future operation.
    pub(crate) fn inject(&self, fault: DiskFault) {
        lock(&self.mount.drive).faults.push(fault);
    }

    /// Clears all pending and sticky faults. Corruption stays.
    pub(crate) fn heal(&self) {
        lock(&self.mount.drive).faults.clear();
    }

    /// How many bytes fit; none = no limit. Files that are larger already stay.
    pub(crate) fn set_capacity(&self, capacity: Option<u64>) {
        let mut drive = lock(&self.mount.drive);
        if drive.capacity == capacity {
            return;
        }
        drive.capacity = capacity;
        drop(drive);
        self.note(format_args!("has a capacity of {capacity:?} bytes"));
    }

    /// The sum of the lengths of all files, which is what the capacity limits.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.mount.memory.used_bytes()
    }

    /// Whether the file exists. Does not count as an operation.
    pub(crate) fn has(&self, path: &Path) -> bool {
        let files = self.mount.memory.files();
        files.iter().any(|(file, _)| file == path)
    }

    /// Corrupts durable bytes. Returns `None` if the disk is frozen or no file is suitable.
    pub(crate) fn damage(&self, damage: Damage, target: DamageTarget) -> Option<DamageDone> {
        if self.is_frozen() {
            return None;
        }
        let rng = lock(&self.mount.drive).rng.clone();
        let done = damage::attempt(&self.mount.memory, &rng, damage, target)?;
        lock(&self.mount.drive).counters.damaged(damage);
        self.note(format_args!("damaged: {done}"));
        Some(done)
    }

    /// Operation and fault counts across all boots.
    pub(crate) fn counters(&self) -> DiskCounters {
        lock(&self.mount.drive).counters
    }

    fn next(&self, memory: MemFs) -> Self {
        let mount = &self.mount;
        let (trace, clock) = (mount.trace.clone(), Arc::clone(&mount.clock));
        Self::over(memory, Arc::clone(&mount.drive), mount.node, trace, clock)
    }

    /// Freezes the disk and returns the position of the first change that has not started.
    fn freeze(&self) -> u64 {
        let now = self.now();
        let mut view = lock(&self.mount.view);
        let reached = view.timeline.reached(now);
        if !view.frozen {
            view.frozen = true;
            self.mount.memory.settle(reached.settled);
        }
        let wakes = std::mem::take(&mut view.wakes);
        drop(view);
        drop(wakes);
        reached.begun
    }

    fn now(&self) -> Monotonic {
        self.mount.clock.monotonic()
    }

    fn note(&self, what: fmt::Arguments<'_>) {
        let node = self.mount.node;
        let line = format_args!("n{node} {what}");
        self.mount.trace.note(self.now(), "disk", line);
    }

    fn end_batch(&self, now: Monotonic) -> BatchEnd {
        let memory = &self.mount.memory;
        memory.hold_syncs(false);
        let mut view = lock(&self.mount.view);
        view.timeline.end_batch(memory.position(), now)
    }

    fn finish_changes(&self, position: u64) {
        let mut view = lock(&self.mount.view);
        if view.frozen {
            return;
        }
        view.timeline.finish(position);
        drop(view);
        self.mount.memory.settle(position);
    }

    fn alive(&self) -> io::Result<()> {
        if self.is_frozen() {
            return Err(io::Error::from_raw_os_error(fault::EIO));
        }
        Ok(())
    }

    /// Starts an operation: accounts for its time, and fails if the disk is frozen or a fault hits.
    fn operate(&self, operation: Operation, path: &Path) -> io::Result<()> {
        self.alive()?;
        let hit = {
            let mut drive = lock(&self.mount.drive);
            drive.count(operation);
            self.take_time(&drive, operation);
            fault::take_matching(&mut drive.faults, operation, path)
        };
        match hit {
            None => Ok(()),
            Some(kind) => Err(self.fail(kind, path)),
        }
    }

    fn fail(&self, kind: DiskFaultKind, path: &Path) -> io::Error {
        lock(&self.mount.drive).counters.failed(kind);
        self.note(format_args!("{kind:?} fault at {}", path.display()));
        if kind == DiskFaultKind::LostSync {
            // A directory has no pages to lose: its sync just fails.
            let _ = self.mount.memory.lose_dirty(path);
        }
        io::Error::from_raw_os_error(fault::EIO)
    }

    /// Adds the transfer time of `bytes` to the current write.
    fn transfer(&self, bytes: usize) {
        let per_kibibyte = lock(&self.mount.drive).speed.write_kibibyte;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        lock(&self.mount.view)
            .timeline
            .lengthen(per_kibibyte * bytes / 1_024);
    }

    fn take_time(&self, drive: &Drive, operation: Operation) {
        let mut view = lock(&self.mount.view);
        let timeline = &mut view.timeline;
        let (now, position) = (self.now(), self.mount.memory.position());
        if timeline.is_in_batch() {
            match operation {
                Operation::Read => timeline.read(drive.read_time()),
                Operation::Write => timeline.change(position, now, drive.draw(drive.speed.write)),
                Operation::Sync => timeline.change(position, now, drive.draw(drive.speed.sync)),
            }
        } else if operation == Operation::Sync {
            // A sync outside a batch is immediate, so everything in flight completes first, also if
            // this sync then fails.
            timeline.finish(position);
            self.mount.memory.settle(position);
        }
    }
}

impl Drive {
    fn count(&mut self, operation: Operation) {
        match operation {
            Operation::Read => self.counters.reads += 1,
            Operation::Write => self.counters.writes += 1,
            Operation::Sync => self.counters.syncs += 1,
        }
    }

    fn read_time(&self) -> Duration {
        if self.rng.chance(self.speed.read_misses_permille) {
            self.draw(self.speed.read)
        } else {
            Duration::ZERO
        }
    }

    fn draw(&self, (low, high): (Duration, Duration)) -> Duration {
        self.rng.duration(low, high)
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SimDisk")
            .field("node", &self.mount.node)
            .field("frozen", &self.is_frozen())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
