//! Writes the queued records: one write, one sync, callbacks in order.
//!
//! ```text
//!   queue has a callback ---> take all -> write -> sync -> [HARDSTATE] -> witness -> callbacks -> again
//!   idle for 20 ms -------> write unsynced records
//!   no space -------------> the same bytes at the same place again, 100 ms later
//!   any other failure ----> poisoned: every callback fails, nothing is written any more
//!   damage was found -----> every callback fails, nothing is written any more
//!   a thread waits itself -> it writes what waits; its callbacks are left to the job
//! ```

mod closing;
pub(super) mod group;
mod witness;
mod zeroing;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, Monotonic, Next, Step, mutant};

use self::witness::witness_offset;
use super::Wal;
use super::files::{FIRST_FILE_BYTES, Prepared};
use super::queue::Status;
use crate::base::error::{StorageError, file_error, is_no_space};
use crate::base::ids::Lsn;
use crate::base::sync::{Mutex, lock};
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::VfsFile;
use crate::log::Durable;
use crate::log::hard_state::HardState;
use group::Group;

/// Delay after the last group before records without a waiter are written. A shorter one costs more
/// writes under light load; a longer one loses more data when the process is killed.
const IDLE_BEFORE_WRITE: Duration = Duration::from_millis(20);

/// How long to wait for space before the same write is tried again.
const NO_SPACE_RETRY: Duration = Duration::from_millis(100);

/// The one writer of the write-ahead log.
///
/// Invariants:
/// - Groups are written in the order in which they were taken.
/// - A group is taken only after the previous one is done.
pub(crate) struct Writer {
    wal: Arc<Wal>,
    hard_state: Arc<HardState>,
    clock: Arc<dyn Clock>,
    current: Option<(FileNumber, Arc<dyn VfsFile>)>,
    /// The durable part of the current file.
    synced: u64,
    /// The end of the part of the current file that was prepared for syncs.
    zeroed: u64,
    /// Whether the last sync sealed its file, and the next file does not record that yet.
    unwitnessed: bool,
    /// Offset of the witness frame that is the only proof of the last sync, or `u64::MAX`.
    witness_at: u64,
    /// The previous file and its final length, until it is truncated.
    full: Option<(Arc<dyn VfsFile>, u64)>,
    active_at: Monotonic,
    /// The group that waits for a file or for space.
    pending: Option<Group>,
    /// Callbacks of groups that other threads wrote, for the job to run in order.
    undelivered: Vec<Completion>,
}

/// The result of trying to write a group.
enum Outcome {
    /// Written or permanently failed. `io_done` runs before the callbacks.
    Done {
        io_done: Option<Completion>,
        callbacks: Vec<Completion>,
    },
    /// To be retried, see [`Failure`].
    Blocked(WaitsFor),
}

/// Why nothing can be written now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitsFor {
    /// The next file is being created.
    File,
    /// The disk is full.
    Space,
}

enum Failure {
    /// The file job is creating the next file and will notify the flusher.
    Busy,
    NoSpace,
    Broken(io::Error),
}

impl Writer {
    pub(crate) fn new(wal: Arc<Wal>, hard_state: Arc<HardState>, clock: Arc<dyn Clock>) -> Self {
        let active_at = clock.monotonic();
        Self {
            wal,
            hard_state,
            clock,
            current: None,
            synced: 0,
            zeroed: 0,
            unwitnessed: false,
            witness_at: u64::MAX,
            full: None,
            active_at,
            pending: None,
            undelivered: Vec::new(),
        }
    }

    fn step(&mut self) -> Step {
        // Callbacks run in the order of their groups, so these precede those of a new group.
        if self.has_undelivered() {
            return Step {
                next: Next::Again,
                completions: std::mem::take(&mut self.undelivered),
            };
        }
        // A blocked group already has its place in the log; nothing may be written behind a gap.
        let group = match self.pending.take() {
            Some(group) => group,
            None => match self.take_due() {
                Ok(group) => group,
                Err(next) => return Step::then(next),
            },
        };
        match self.write_group(group) {
            Outcome::Done { io_done, callbacks } => Step {
                next: Next::Again,
                completions: io_done.into_iter().chain(callbacks).collect(),
            },
            Outcome::Blocked(WaitsFor::File) => Step::then(Next::Idle),
            Outcome::Blocked(WaitsFor::Space) => {
                Step::then(Next::At(self.clock.monotonic() + NO_SPACE_RETRY))
            }
        }
    }

    /// Writes the queued records on a waiting thread, and syncs them if `sync`. Callbacks are left
    /// for the job, which the caller must notify.
    pub(super) fn write_inline(&mut self, sync: bool) -> Result<(), WaitsFor> {
        let group = match self.pending.take() {
            Some(group) => group,
            None => match self.take_waiting(sync) {
                Some(group) => group,
                None => return Ok(()),
            },
        };
        match self.write_group(group) {
            Outcome::Done { io_done, callbacks } => {
                if let Some(io_done) = io_done {
                    io_done();
                }
                self.undelivered.extend(callbacks);
                Ok(())
            }
            Outcome::Blocked(waits) => Err(waits),
        }
    }

    /// Whether the job has callbacks to run.
    pub(super) fn has_undelivered(&self) -> bool {
        !self.undelivered.is_empty()
    }

    fn write_group(&mut self, mut group: Group) -> Outcome {
        self.wal.counters.disk_wait_began(self.clock.monotonic());
        match self.write(&mut group) {
            Ok(()) => {
                let (io_done, callbacks) = self.finish(group);
                Outcome::Done {
                    io_done: Some(io_done),
                    callbacks,
                }
            }
            // The disk wait continues while the file job creates the file.
            Err(Failure::Busy) => {
                self.pending = Some(group);
                Outcome::Blocked(WaitsFor::File)
            }
            Err(Failure::NoSpace) => {
                self.wal.counters.disk_wait_ended();
                self.pending = Some(group);
                self.wal.counters.set_disk_full(true);
                Outcome::Blocked(WaitsFor::Space)
            }
            Err(Failure::Broken(error)) => Outcome::Done {
                io_done: None,
                callbacks: self.fail(group, error),
            },
        }
    }

    /// Takes a group if one is due, or returns when to check again.
    fn take_due(&mut self) -> Result<Group, Next> {
        let now = self.clock.monotonic();
        let mut queue = self.wal.lock();
        if !matches!(queue.status, Status::Open) {
            return Err(Next::Idle);
        }
        queue.sync_wanted |= queue.sync_due.is_some_and(|due| due <= now);
        if queue.is_awaited() {
            return Ok(queue.take());
        }
        let waiting = queue.waiting_bytes() > 0;
        if !waiting && !self.unwitnessed {
            queue.timer_armed = queue.sync_due.is_some();
            return Err(queue.sync_due.map_or(Next::Idle, Next::At));
        }
        let due = self.active_at + IDLE_BEFORE_WRITE;
        let due = queue.sync_due.map_or(due, |sync_due| due.min(sync_due));
        if now < due {
            queue.timer_armed = true;
            return Err(Next::At(due));
        }
        if !waiting && !queue.file_is_begun() {
            queue.push_witness();
        }
        Ok(queue.take())
    }

    fn write(&mut self, group: &mut Group) -> Result<(), Failure> {
        // An empty group may still need to sync earlier writes.
        if !group.bytes.is_empty() {
            self.write_frames(group)?;
        }
        if !group.sync {
            return Ok(());
        }
        // Before the sync, which so makes the metadata of the zeroed blocks durable too.
        self.zero_ahead(group)?;
        self.sync(group)?;
        if mutant!("late_witness") {
            return Ok(());
        }
        // After the sync, which it proves, and before the callbacks, which rely on that proof.
        self.write_witness(group)
    }

    fn write_frames(&mut self, group: &mut Group) -> Result<(), Failure> {
        let file = self.file(group)?;
        if self.witness_at < group.end_offset() && !mutant!("late_witness") {
            // These frames overwrite the witness and may share a sector with the data it covers.
            self.write_witness(group)?;
        }
        group.encode_frames(self.synced);
        if let Some(header) = &group.new_header {
            file.write_at(header, 0).map_err(classify)?;
        }
        // Syncing memory-mapped writes costs several times as much.
        let written = if group.sync {
            file.write_at(&group.bytes, group.offset)
        } else {
            file.write_small(&group.bytes, group.offset)
        };
        written.map_err(classify)?;
        self.unwitnessed = false;
        if group.last_frame_offset() >= witness_offset(self.synced) {
            // The last frame now serves as a permanent witness.
            self.witness_at = u64::MAX;
        }
        // Only now does this file record the last sync of the previous one, whose witness can go.
        self.cut_full_file().map_err(classify)?;
        // After the write: a thread that waits for the operating system returns when it sees this.
        self.wal.files.set_written(group.end_lsn());
        self.wal
            .counters
            .wrote(group.bytes.len(), group.frames.len());
        self.wal.counters.set_disk_full(false);
        Ok(())
    }

    fn sync(&mut self, group: &Group) -> Result<(), Failure> {
        let Some((number, file)) = &self.current else {
            return Ok(());
        };
        if mutant!("skip_vote_fsync") && group.votes.is_some() {
            return Ok(());
        }
        let started = self.clock.monotonic();
        let mut synced = file.sync_data();
        if mutant!("retry_fsync") {
            synced = synced.or_else(|_| file.sync_data());
        }
        // Never retried, also on a full disk: the system may have dropped the unwritten pages.
        synced.map_err(Failure::Broken)?;
        self.wal
            .counters
            .sync_ended(started, self.clock.monotonic());
        self.synced = self.synced.max(group.end_offset());
        self.unwitnessed = group.ends_file();
        // After the sync: recovery refuses a log that lacks what HARDSTATE records.
        if let Some(votes) = &group.votes {
            let stored = self.hard_state.put_votes(votes, *number, self.synced);
            stored.map_err(Failure::Broken)?;
        }
        Ok(())
    }

    /// The group's file, created if needed.
    fn file(&mut self, group: &Group) -> Result<Arc<dyn VfsFile>, Failure> {
        if let Some((number, file)) = &self.current
            && *number == group.file
        {
            return Ok(Arc::clone(file));
        }
        let file = match self.wal.files.take_prepared(group.file) {
            Prepared::Ready(file) => file,
            Prepared::Busy => return Err(Failure::Busy),
            Prepared::Failed(error) => return Err(Failure::Broken(error)),
            Prepared::Missing => self.wal.files.create(group.file).map_err(|failed| {
                if failed.retryable {
                    classify(failed.error)
                } else {
                    Failure::Broken(failed.error)
                }
            })?,
        };
        self.wal
            .files
            .add(group.file, Lsn(group.file_lsn), Arc::clone(&file));
        if let Some((_, full)) = self.current.replace((group.file, Arc::clone(&file))) {
            full.end_small_writes();
            self.full = Some((full, self.synced));
        }
        // A file that could not be preallocated is still empty.
        let length = file.len().unwrap_or_default().max(FIRST_FILE_BYTES);
        self.wal.lock().set_file_length(group.file, length);
        self.synced = 0;
        self.zeroed = 0;
        self.witness_at = u64::MAX;
        Ok(file)
    }

    /// Returns the completion that records the finished I/O, and the callbacks to run after it.
    fn finish(&mut self, group: Group) -> (Completion, Vec<Completion>) {
        self.active_at = self.clock.monotonic();
        // Older files may go only when the records that make them obsolete are durable.
        let retired = group.sync && self.wal.files.retire(group.live_from);
        if group.ends_early {
            self.wal.files.reset_length();
        }
        let wanted = group
            .next_file
            .is_some_and(|next| self.wal.files.want(next));
        if wanted || retired {
            self.wal.notify_file_job();
        }
        self.wal.counters.unqueued(group.waiting_bytes);
        let Group {
            bytes, callbacks, ..
        } = group;
        self.wal.lock().give_back(bytes);
        let (wal, end) = (Arc::clone(&self.wal), self.wal.files.written());
        let io_done = move || {
            wal.counters.disk_wait_ended();
            if group.sync {
                wal.files.set_durable(end);
            }
        };
        // Do not acknowledge the write if damage was found on this disk.
        let callbacks = complete(callbacks, self.wal.damage.check());
        (Box::new(io_done), callbacks)
    }

    fn fail(&mut self, group: Group, error: io::Error) -> Vec<Completion> {
        let path = self.wal.files.path(group.file);
        tracing::error!(path = %path.display(), %error, "writing the log failed, the database is poisoned");
        let error = file_error("write", &path, error);
        end_writing(&self.wal, group.callbacks, error)
    }

    /// Takes the queued records if the log is open; with `sync`, even an empty group.
    fn take_waiting(&self, sync: bool) -> Option<Group> {
        let mut queue = self.wal.lock();
        queue.sync_wanted |= sync;
        let due = queue.is_awaited() || queue.waiting_bytes() > 0;
        (due && matches!(queue.status, Status::Open)).then(|| queue.take())
    }
}

fn classify(error: io::Error) -> Failure {
    if is_no_space(&error) {
        Failure::NoSpace
    } else {
        Failure::Broken(error)
    }
}

/// Poisons the log with `error`. The returned completions fail `callbacks` and all queued
/// callbacks, and notify the listeners.
pub(crate) fn end_writing(
    wal: &Wal,
    mut callbacks: Vec<Durable>,
    error: io::Error,
) -> Vec<Completion> {
    let (error, waiting) = wal.poison(error);
    callbacks.extend(waiting);
    let mut completions = complete(callbacks, Err(error));
    // The failed write may have had no callback, so always notify the listeners.
    let poison = Arc::clone(&wal.poison);
    completions.push(Box::new(move || poison.notify()));
    completions
}

/// One completion that runs all callbacks in order.
fn complete(callbacks: Vec<Durable>, result: Result<(), StorageError>) -> Vec<Completion> {
    if callbacks.is_empty() {
        return Vec::new();
    }
    vec![Box::new(move || {
        for callback in callbacks {
            callback(result.clone());
        }
    })]
}

/// The flusher job. The writer is shared with waiting threads and the closing thread.
pub(crate) struct Flusher(pub(crate) Arc<Mutex<Writer>>);

impl Job for Flusher {
    fn step(&mut self) -> Step {
        let mut writer = lock(&self.0);
        let step = writer.step();
        let wal = Arc::clone(&writer.wal);
        // Unlock first: a thread that is woken tries to take the writer, and else waits again.
        drop(writer);
        wal.moved();
        step
    }
}
