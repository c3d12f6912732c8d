//! Writes the queued records: one write, one sync, callbacks in order.
//!
//! ```text
//!   queue has a callback ---> take all -> write -> sync -> [HARDSTATE] -> witness -> callbacks -> again
//!   idle for 20 ms -------> write unsynced records
//!   no space, no descriptor > the same bytes at the same place again, 100 ms later
//!   any other failure ----> poisoned: every callback fails, nothing is written any more
//!   damage was found -----> every callback fails, nothing is written any more
//!   a thread waits itself -> it writes what waits; its callbacks are left to the job
//! ```
//!
//! A sync runs without the writer's lock, see [`shared`].

mod active_file;
mod closing;
mod direct;
pub(super) mod group;
pub(crate) mod shared;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Monotonic, Next, mutant};

use self::active_file::{ActiveFile, Witnesses};
use self::group::Group;
use super::Wal;
use super::files::{CreateError, FIRST_FILE_BYTES, Prepared};
use super::queue::{Fill, Status};
use crate::base::error::{StorageError, file_error, is_no_descriptor, is_no_space};
use crate::base::ids::Lsn;
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::VfsFile;
use crate::log::Durable;
use crate::log::hard_state::HardState;

/// Delay after the last group before records without a waiter are written. A shorter one costs more
/// writes under light load; a longer one loses more data when the process is killed.
const IDLE_BEFORE_WRITE: Duration = Duration::from_millis(20);

/// The one writer of the write-ahead log.
///
/// Invariants:
/// - Groups are written in the order in which they were taken.
/// - From the take of a group with a sync until the end of that sync, other groups have only
///   records: no callback, no sync and no seal.
struct Writer {
    wal: Arc<Wal>,
    hard_state: Arc<HardState>,
    clock: Arc<dyn Clock>,
    active: Option<ActiveFile>,
    /// The file before `active`, until that has a frame which records its sync.
    full: Option<ActiveFile>,
    /// Whether the last sync sealed its file, and the next file is not begun.
    unwitnessed: bool,
    active_at: Monotonic,
    /// Whether the last finished group had a callback.
    had_callbacks: bool,
    /// The group that waits for a file or for space.
    pending: Option<Group>,
    /// The buffer of a [`direct`] write.
    frame: Box<[u8; direct::FRAME_BYTES_MAX]>,
    /// The file of the group that is written and whose sync has not ended.
    unsynced_in: Option<FileNumber>,
    /// That group, until a thread begins its sync.
    unsynced: Option<Unsynced>,
    /// Callbacks of groups that other threads wrote, for the job to run in order.
    undelivered: Vec<Completion>,
}

/// A written group that waits for its sync.
struct Unsynced {
    group: Group,
    file: Arc<dyn VfsFile>,
}

/// The result of trying to write a group.
enum Outcome {
    /// Written or permanently failed. `io_done` runs before the callbacks.
    Done {
        io_done: Option<Completion>,
        callbacks: Vec<Completion>,
    },
    /// Written, and in `Writer::unsynced`.
    Unsynced,
    /// To be retried.
    Blocked(WaitsFor),
}

/// Why nothing can be written now.
#[derive(Debug)]
pub(super) enum WaitsFor {
    /// The file job is creating the next file and will notify the flusher.
    File,
    /// The file must end, and an earlier sync has not.
    Sync,
    /// The disk is full.
    Space,
    /// The next file cannot be opened, for this reason.
    Descriptor(io::Error),
}

enum Failure {
    Blocked(WaitsFor),
    Broken(io::Error),
}

impl Writer {
    fn new(wal: Arc<Wal>, hard_state: Arc<HardState>, clock: Arc<dyn Clock>) -> Self {
        let active_at = clock.monotonic();
        Self {
            wal,
            hard_state,
            clock,
            active: None,
            full: None,
            unwitnessed: false,
            active_at,
            had_callbacks: false,
            pending: None,
            frame: Box::new([0; _]),
            unsynced_in: None,
            unsynced: None,
            undelivered: Vec::new(),
        }
    }

    /// Continues an unfinished group, or else writes the one that `take` gives.
    fn advance<E>(&mut self, take: impl FnOnce(&Self) -> Result<Group, E>) -> Result<Outcome, E> {
        if self.unsynced.is_some() {
            return Ok(Outcome::Unsynced);
        }
        // A blocked group already has its place in the log; nothing may be written behind a gap.
        let group = self.pending.take().map_or_else(|| take(self), Ok)?;
        Ok(self.write_group(group))
    }

    /// Writes the queued records, also during a sync; `None` if there are none. Takes a group with
    /// a sync only to seal a full file.
    fn write_unsynced(&mut self) -> Option<Outcome> {
        if let Some(group) = self.pending.take() {
            return Some(self.write_group(group));
        }
        let mut queue = self.wal.lock();
        if queue.waiting_bytes() == 0 || !matches!(queue.status, Status::Open) {
            return None;
        }
        queue.note_unsynced_writer();
        let group = match (queue.fill(&self.wal.files), self.unsynced_in) {
            (Fill::Open, _) | (Fill::Full, Some(_)) => queue.take_bytes(),
            (Fill::Overfull, Some(_)) => return Some(Outcome::Blocked(WaitsFor::Sync)),
            (fill, None) => queue.take(fill),
        };
        drop(queue);
        Some(self.write_group(group))
    }

    /// Leaves the callbacks of `outcome` to the job.
    fn leave_callbacks(&mut self, outcome: Outcome) -> Result<(), WaitsFor> {
        match outcome {
            Outcome::Done { io_done, callbacks } => {
                if let Some(io_done) = io_done {
                    io_done();
                }
                self.undelivered.extend(callbacks);
                Ok(())
            }
            Outcome::Unsynced => Ok(()),
            Outcome::Blocked(waits) => Err(waits),
        }
    }

    fn write_group(&mut self, mut group: Group) -> Outcome {
        self.wal.counters.disk_wait_began(self.clock.monotonic());
        match self.write(&mut group) {
            Ok(()) => match self.active.as_ref().filter(|_| group.sync) {
                Some(active) => {
                    let file = Arc::clone(&active.file);
                    self.unsynced_in = Some(active.number);
                    self.unsynced = Some(Unsynced { group, file });
                    Outcome::Unsynced
                }
                None => self.finish(group),
            },
            Err(failure) => self.note_failure(group, failure),
        }
    }

    /// Keeps `group` for a retry, or poisons the log.
    fn note_failure(&mut self, group: Group, failure: Failure) -> Outcome {
        match failure {
            Failure::Blocked(waits) => {
                // The disk wait continues while the file job creates the file.
                if !matches!(waits, WaitsFor::File) && self.unsynced_in.is_none() {
                    self.wal.counters.disk_wait_ended();
                }
                if matches!(waits, WaitsFor::Space) {
                    self.wal.counters.set_disk_full(true);
                }
                self.pending = Some(group);
                Outcome::Blocked(waits)
            }
            Failure::Broken(error) => self.fail(group, error),
        }
    }

    /// Takes a group if one is due, or returns when to check again.
    fn take_due(&self) -> Result<Group, Next> {
        let now = self.clock.monotonic();
        let mut queue = self.wal.lock();
        if !matches!(queue.status, Status::Open) {
            return Err(Next::Idle);
        }
        queue.sync_wanted |= queue.sync_due.is_some_and(|due| due <= now);
        if !queue.is_awaited() {
            let waiting = queue.waiting_bytes() > 0;
            let due = self.active_at + IDLE_BEFORE_WRITE;
            // A commit record follows the callback of an entry, and need not wake this thread.
            let expects_record = self.had_callbacks && now < due;
            if !waiting && !self.unwitnessed && !expects_record {
                queue.timer_armed = queue.sync_due.is_some();
                return Err(queue.sync_due.map_or(Next::Idle, Next::At));
            }
            let due = queue.sync_due.map_or(due, |sync_due| due.min(sync_due));
            if now < due {
                queue.timer_armed = true;
                return Err(Next::At(due));
            }
            if !waiting && !queue.file_is_begun() {
                queue.push_witness();
            }
        }
        let fill = queue.fill(&self.wal.files);
        Ok(queue.take(fill))
    }

    /// Takes a group with a sync, even an empty one, if the log is open.
    fn take_for_sync(&self) -> Result<Group, StorageError> {
        let mut queue = self.wal.lock();
        queue.status.check()?;
        queue.sync_wanted = true;
        let fill = queue.fill(&self.wal.files);
        Ok(queue.take(fill))
    }

    fn write(&mut self, group: &mut Group) -> Result<(), Failure> {
        // An empty group may still need to sync earlier writes.
        if group.bytes.is_empty() {
            return Ok(());
        }
        self.begin_file(group)?;
        let active = self.active.as_mut().expect("the file was begun");
        let is_early = self.unsynced_in.is_some_and(|number| number != group.file);
        let witnesses = Witnesses {
            counters: &self.wal.counters,
            hard_state: &self.hard_state,
        };
        active.write(group, is_early, witnesses).map_err(classify)?;
        self.unwitnessed = false;
        if group.sync {
            active.zero_ahead(group).map_err(classify)?;
        }
        if !is_early {
            // Only now does this file record the last sync of the previous one, whose witness can go.
            self.cut_full_file().map_err(classify)?;
        }
        let (files, counters) = (&self.wal.files, &self.wal.counters);
        // After the write: a thread that waits for the operating system returns when it sees this.
        files.set_written(group.end_lsn());
        counters.wrote(group.bytes.len(), group.frames.len());
        counters.set_disk_full(false);
        Ok(())
    }

    /// Finishes a group after its sync, which has `synced`.
    fn end_sync(&mut self, group: Group, synced: io::Result<()>) -> Outcome {
        self.unsynced_in = None;
        if let Err(error) = self.wal.poison.check() {
            // A write has failed meanwhile.
            let (io_done, callbacks) = (None, complete(group.callbacks, Err(error)));
            return Outcome::Done { io_done, callbacks };
        }
        let is_active = self.active.as_ref().map(|file| file.number) == Some(group.file);
        self.unwitnessed = is_active && group.ends_file();
        let file = if is_active {
            &mut self.active
        } else {
            &mut self.full
        };
        let file = file.as_mut().expect("a file stays until it is synced");
        let witnesses = Witnesses {
            counters: &self.wal.counters,
            hard_state: &self.hard_state,
        };
        // After the sync, which it proves, and before the callbacks, which rely on that proof.
        match synced.and_then(|()| file.note_synced(group.end_offset(), witnesses)) {
            Ok(()) => self.finish(group),
            Err(error) => self.fail(group, error),
        }
    }

    /// Makes the group's file the active one, and creates it if needed.
    fn begin_file(&mut self, group: &Group) -> Result<(), Failure> {
        if self.active.as_ref().map(|file| file.number) == Some(group.file) {
            return Ok(());
        }
        let files = &self.wal.files;
        let file = match files.take_prepared(group.file) {
            Prepared::Ready(file) => file,
            Prepared::Busy => return Err(Failure::Blocked(WaitsFor::File)),
            Prepared::Failed(error) => return Err(Failure::Broken(error)),
            Prepared::Missing => match files.create(group.file) {
                Ok(file) => file,
                Err(CreateError { error, retryable }) if retryable => return Err(classify(error)),
                Err(CreateError { error, .. }) => return Err(Failure::Broken(error)),
            },
        };
        files.add(group.file, Lsn(group.file_lsn), Arc::clone(&file));
        // A file that could not be preallocated is still empty.
        let length = file.len().unwrap_or_default().max(FIRST_FILE_BYTES);
        self.wal.lock().set_file_length(group.file, length);
        self.full = self.active.replace(ActiveFile::new(group, file));
        if let Some(full) = &self.full {
            full.file.end_small_writes();
        }
        Ok(())
    }

    /// Truncates the witness off a sealed file, once the next file serves as its witness.
    fn cut_full_file(&mut self) -> io::Result<()> {
        let full = self.full.take();
        full.map_or(Ok(()), |full| full.file.set_len(full.synced))
    }

    fn finish(&mut self, group: Group) -> Outcome {
        self.active_at = self.clock.monotonic();
        self.had_callbacks = !group.callbacks.is_empty();
        let (wal, end) = (&self.wal, group.end_lsn());
        // Older files may go only when the records that make them obsolete are durable.
        let retired = group.sync && wal.files.retire(group.live_from);
        if group.ends_early {
            wal.files.reset_length();
        }
        // The next file may have been begun during the sync.
        let active = self.active.as_ref().map(|file| file.number);
        let next_file = group.next_file.filter(|next| Some(*next) > active);
        if next_file.is_some_and(|next| wal.files.want(next)) || retired {
            wal.notify_file_job();
        }
        wal.counters.unqueued(group.waiting_bytes);
        wal.lock().give_back(group.bytes);
        // The wait of an earlier group goes on while that is synced.
        let io_done = self.unsynced_in.is_none().then(|| {
            let wal = Arc::clone(wal);
            Box::new(move || {
                wal.counters.disk_wait_ended();
                if group.sync {
                    wal.files.set_durable(end);
                }
            }) as Completion
        });
        // Do not acknowledge the write if damage was found on this disk.
        let callbacks = complete(group.callbacks, wal.damage.check());
        Outcome::Done { io_done, callbacks }
    }

    /// Poisons the log, and fails `group` and all others that are not finished.
    fn fail(&mut self, group: Group, error: io::Error) -> Outcome {
        let path = self.wal.files.path(group.file);
        tracing::error!(path = %path.display(), %error, "writing the log failed, the database is poisoned");
        let earlier = self.unsynced.take().map(|unsynced| unsynced.group);
        let groups = [earlier, Some(group), self.pending.take()];
        let callbacks = groups
            .into_iter()
            .flatten()
            .flat_map(|group| group.callbacks);
        let error = file_error("write", &path, error);
        Outcome::Done {
            io_done: None,
            callbacks: end_writing(&self.wal, callbacks.collect(), error),
        }
    }
}

impl Unsynced {
    /// Syncs the group, and stores its votes. Needs no lock.
    fn sync(&self, wal: &Wal, hard_state: &HardState, clock: &dyn Clock) -> io::Result<()> {
        let Self { group, file } = self;
        if mutant!("skip_vote_fsync") && group.votes.is_some() {
            return Ok(());
        }
        let started = clock.monotonic();
        let mut synced = file.sync_data();
        if mutant!("retry_fsync") {
            synced = synced.or_else(|_| file.sync_data());
        }
        // Never retried, also on a full disk: the system may have dropped the unwritten pages.
        synced?;
        wal.counters.sync_ended(started, clock.monotonic());
        // After the sync: recovery refuses a log that lacks what HARDSTATE records.
        let put = |votes: &Vec<_>| hard_state.put_votes(votes, group.file, group.end_offset());
        group.votes.as_ref().map_or(Ok(()), put)
    }
}

fn classify(error: io::Error) -> Failure {
    if is_no_space(&error) {
        Failure::Blocked(WaitsFor::Space)
    } else if is_no_descriptor(&error) {
        Failure::Blocked(WaitsFor::Descriptor(error))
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
