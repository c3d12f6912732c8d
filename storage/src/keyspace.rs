//! A keyspace: a named, ordered, multi-version map.
//!
//! Writes are serialized and atomic: a batch is inserted under its sequence numbers and then
//! published with one store. Readers never wait for writers: a [`ReadView`] is a sequence number plus the
//! sources that hold everything up to it. A logged keyspace rebuilds its memtables from the
//! write-ahead log at open. For an unlogged one, the embedder replays its own log.
//!
//! ```text
//! write [-> write-ahead log] -> active memtable -> frozen memtables -> flush job -> tables of a Version
//!                                 at its limit, or asked to       ^-- compaction, install
//! ```
//!
//! The source list is replaced atomically: by a freeze or a rebuild under the `writer` lock, and by
//! flush, compaction and install under the catalog's edit lock.

mod backlog_loan;
mod calls;
mod check;
mod clear;
pub(crate) mod flush_control;
pub(crate) mod followed;
mod full_memtable;
mod handle;
pub(crate) mod install_request;
pub(crate) mod iter;
mod kind;
pub(crate) mod maintenance;
pub(crate) mod memory_budget;
pub(crate) mod notices;
pub(crate) mod pace;
pub(crate) mod read_view;
mod registry;
mod replacement;
pub(crate) mod replay;
mod sizes;
mod snapshot;
mod sources;
mod stalls;
pub(crate) mod subject;
#[cfg(test)]
mod tests;
pub(crate) mod transaction;
mod unsynced;
pub(crate) mod update_lock;
pub(crate) mod write;

use std::fmt;
use std::sync::{Arc, OnceLock};

use kelp_seams::{Completion, WallMillis};

use self::maintenance::CompactionRequest;
use self::notices::HandleId;
use self::stalls::StallWaiters;
use self::transaction::recent_writes::RecentWrites;
use self::transaction::turns::Turns;
use self::unsynced::UnsyncedWrites;
use self::update_lock::UpdateLock;
use crate::base::error::StorageError;
use crate::base::event;
use crate::base::kind::KeyspaceKind;
use crate::entries::batch::WriteBatch;
use crate::entries::memtable::{GroupOf, Memtable};
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::pace::Throttle;
use crate::keyspace::read_view::ReadView;
use crate::log::wal::group_commit::GroupCommit;
use crate::tables::pinned::PinnedVersion;
use crate::tables::row_cache::RowCache;
use crate::tables::staged::StagedVersion;
use crate::tables::version::Version;

use crate::base::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::base::sync::{Mutex, MutexGuard, PoisonError, RwLock, lock};
pub use check::KeyspaceFault;
pub(crate) use handle::Handle;
pub(crate) use read_view::deleted_runs::DeletedRuns;
pub(crate) use registry::Keyspaces;
pub use snapshot::Snapshot;
pub(crate) use sources::Sources;
pub(crate) use transaction::recent_writes::WriteTracking;
pub(crate) use transaction::turns::Turn;
pub use write::atomic_batch::AtomicBatch;
pub use write::logged::Logged;
pub use write::written::Written;

/// The memtable usage of a keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemtableUsage {
    /// Estimated memory, indexes included.
    pub bytes: usize,
    /// The count of versions, tombstones included.
    pub entries: usize,
}

/// Called after each committed flush.
pub(crate) type FlushListener = Arc<dyn Fn() + Send + Sync>;

/// The database options that apply to a keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) memtable_bytes: usize,
    pub(crate) memtables_max: usize,
    pub(crate) level_0_stop_tables: usize,
}

/// The time against which a new read checks expiry. Zero for an unlogged keyspace.
fn time_of_reads(log: Option<&GroupCommit>, sources: &Sources) -> WallMillis {
    match log {
        Some(log) if sources.expires() => log.time().now(),
        _ => WallMillis::default(),
    }
}

/// A handle of one keyspace, an ordered map of byte strings; clones share it.
#[derive(Clone)]
pub struct Keyspace {
    shared: Arc<Shared>,
    handle: Handle,
}

struct Shared {
    name: String,
    id: HandleId,
    kind: KeyspaceKind,
    limits: Limits,
    /// Held from assigning sequence numbers until publishing them, and while replacing the active
    /// memtable.
    writer: Mutex<()>,
    /// Replaced as a whole. Readers hold the lock for one clone of the `Arc`.
    sources: RwLock<Arc<Sources>>,
    /// How often `sources` was replaced.
    replacement_count: AtomicU64,
    rows: Arc<RowCache>,
    updates: UpdateLock,
    stalls: StallWaiters,
    flush_wanted: AtomicBool,
    listener: Mutex<Option<FlushListener>>,
    /// Called once, after the next flush.
    flush_waiters: Mutex<Vec<Completion>>,
    /// Requests that the compactor has not taken yet.
    compaction_requests: Mutex<Vec<CompactionRequest>>,
    control: Arc<FlushControl>,
    /// `None` for an unlogged keyspace.
    log: Option<Arc<GroupCommit>>,
    /// Writes tracked for the conflict checks of open transactions.
    recent: Arc<RecentWrites>,
    /// Writes that readers do not see yet.
    unsynced: UnsyncedWrites,
    /// The transactions that writers wait for.
    turns: Turns,
    /// How far writers are ahead of flushes and compactions.
    throttle: Throttle,
    large_batch_throttle: Throttle,
    flush_forecast: pace::FlushForecast,
    reserve: pace::Reserve,
    /// The time that [`Keyspace::remove_expired`] was given, in milliseconds.
    expired_by: AtomicU64,
    /// What [`Keyspace::group_keys_by`] was given.
    group_of: OnceLock<GroupOf>,
}

/// The dependencies of a keyspace.
pub(crate) struct KeyspaceParts {
    pub(crate) limits: Limits,
    pub(crate) rows: Arc<RowCache>,
    pub(crate) control: Arc<FlushControl>,
    /// `None` for an unlogged keyspace.
    pub(crate) log: Option<Arc<GroupCommit>>,
}

impl Keyspace {
    pub(crate) fn new(name: &str, sources: Sources, parts: KeyspaceParts) -> Self {
        let KeyspaceParts {
            limits,
            control,
            log,
            rows,
        } = parts;
        control.count_stalled(false, !sources.accept_writes(&limits));
        Self {
            shared: Arc::new(Shared {
                name: name.to_owned(),
                id: HandleId(sources.version().id()),
                kind: sources.version().options().kind(),
                limits,
                writer: Mutex::new(()),
                updates: UpdateLock::new(&sources),
                sources: RwLock::new(Arc::new(sources.cached_in(&rows))),
                replacement_count: AtomicU64::new(0),
                rows,
                stalls: StallWaiters::default(),
                flush_wanted: AtomicBool::new(false),
                listener: Mutex::new(None),
                flush_waiters: Mutex::default(),
                compaction_requests: Mutex::default(),
                control,
                log,
                recent: Arc::default(),
                unsynced: UnsyncedWrites::default(),
                turns: Turns::default(),
                throttle: Throttle::default(),
                large_batch_throttle: Throttle::default(),
                flush_forecast: pace::FlushForecast::default(),
                reserve: pace::Reserve::default(),
                expired_by: AtomicU64::new(0),
                group_of: OnceLock::new(),
            }),
            handle: Handle::default(),
        }
    }

    /// The keyspace's name.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Calls [`write_with`](Self::write_with) with the handle's [`durability`](Self::durability).
    /// By default, the write is synced to disk on return.
    ///
    /// # Errors
    /// See [`write_with`](Self::write_with).
    pub fn write(&self, batch: WriteBatch) -> Result<Written, StorageError> {
        self.write_with(batch, self.write_options())
    }

    /// Whether its writes are in the write-ahead log.
    pub fn is_logged(&self) -> bool {
        self.shared.log.is_some()
    }

    /// The write-ahead log, if its writes are in it.
    pub(crate) fn log(&self) -> Option<&Arc<GroupCommit>> {
        self.shared.log.as_ref()
    }

    /// The newest state, without the writes that still wait for their sync.
    pub fn view(&self) -> ReadView {
        let newest = self.newest_view();
        // After the view: a write that it has is hidden by now, or shown already.
        match &self.shared.log {
            Some(log) if self.shared.unsynced.has_any() => self.view_through(|| log.shown()),
            _ => newest,
        }
    }

    #[inline]
    fn newest_view(&self) -> ReadView {
        let sources = self.sources();
        // Load the sources first: their active memtable has the newest number they fully cover.
        let sequence = sources.active().published();
        let time = time_of_reads(self.shared.log.as_deref(), &sources);
        ReadView::new(sources, sequence).at_time(time)
    }

    /// Lets compaction of an unlogged keyspace remove values that have expired by `time`. The
    /// caller supplies the time so that replicas agree. Later views must use `time` or later, or
    /// they may miss values. The time never decreases and is not kept across restarts.
    pub fn remove_expired(&self, time: WallMillis) {
        self.shared
            .expired_by
            .fetch_max(time.get(), Ordering::Relaxed);
    }

    /// Requests a flush of everything written so far, without waiting. If there is nothing to
    /// flush, no listener is called.
    pub fn flush(&self) {
        self.want_flush();
        self.shared.control.notify();
    }

    /// The newest flushed state, to read, send or back up. That of a tree on a nearly full disk may
    /// include a part of later writes; see [`PinnedVersion::try_description`].
    pub fn pin(&self) -> PinnedVersion {
        let mut pinned = PinnedVersion::new(Arc::clone(self.sources().version()));
        pinned.is_partial = self.is_partial(pinned.version());
        pinned
    }

    /// Sets the listener that is called after each committed flush, replacing any earlier one.
    pub fn on_flushed(&self, listener: Arc<dyn Fn() + Send + Sync>) {
        let listener = move || event::call("on_flushed", &*listener);
        *lock(&self.shared.listener) = Some(Arc::new(listener));
    }

    /// False during a write stall, when the flush or compaction backlog exceeds the limits.
    /// Unlogged writes are still accepted then. Always true once the database is closed, or if
    /// [`write`](Self::write) would fail anyway.
    pub fn has_room(&self) -> bool {
        self.shared.control.is_closed()
            || self.is_within_limits(&self.sources())
            || self.check().is_err()
    }

    /// Like `has_room`, for a writer that was not throttled, such as a follower: level 0 may have
    /// twice its tables. The limits on memory are the same.
    #[doc(hidden)]
    pub fn has_room_unthrottled(&self) -> bool {
        let (shared, sources) = (&self.shared, self.sources());
        let tables_max = shared.limits.level_0_stop_tables.saturating_mul(2);
        let has_reserve = sources.version().level(0).len() < tables_max
            && sources.memtables_fit(&shared.limits)
            && !shared.control.budget().is_exhausted();
        has_reserve || self.has_room()
    }

    /// Runs `wake` as soon as there is no write stall, or the database is closed.
    pub fn on_room(&self, wake: Box<dyn FnOnce() + Send>) {
        let wake: Completion = Box::new(|| event::call("on_room", wake));
        self.on_stall_end(wake, false);
    }

    /// Like `on_room`, but also runs `wake` if a full disk prevents flushing.
    pub(crate) fn on_resume_or_full(&self, wake: Completion) {
        self.on_stall_end(wake, true);
    }

    fn on_stall_end(&self, wake: Completion, until_full: bool) {
        let control = &self.shared.control;
        let has_ended = || self.has_room() || (until_full && control.is_full());
        let has_ended = || {
            if has_ended() {
                return true;
            }
            // The flush job sees only the changes after this notice, so check once more.
            control.notices().waiters.add(self);
            has_ended()
        };
        if let Some(wake) = self.shared.stalls.wait(wake, until_full, has_ended) {
            wake();
        }
    }

    /// Atomically replaces the contents with `staged`, once all submissions to the write-ahead log
    /// are durable. Existing views keep reading the old state. Unflushed writes are discarded.
    ///
    /// `done` runs once; after `Ok` the keyspace has the new state.
    pub fn install(
        &self,
        staged: StagedVersion,
        done: Box<dyn FnOnce(Result<(), StorageError>) + Send>,
    ) {
        self.shared.control.install(self.detached(), staged, done);
    }

    /// How many memtables wait to be flushed, or are being flushed.
    pub fn frozen_memtables(&self) -> usize {
        self.sources().frozen_count()
    }

    /// The current memtable usage.
    pub fn memtable_usage(&self) -> MemtableUsage {
        self.sources().memtable_usage()
    }

    pub(crate) fn sources(&self) -> Arc<Sources> {
        // Lock poisoning is harmless: the value is only ever replaced as a whole.
        Arc::clone(
            &self
                .shared
                .sources
                .read()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    /// Whether both are handles of one keyspace.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Takes the callbacks of waiters that can now proceed.
    pub(crate) fn take_wakes(&self) -> Vec<Completion> {
        let is_full = self.shared.control.is_full();
        let mut wakes = self.shared.stalls.take(|| self.has_room(), is_full);
        if self.check().is_err() {
            wakes.extend(self.take_flush_waiters());
            drop(self.take_compaction_requests());
        }
        wakes
    }

    /// Fails if flushing has stopped permanently.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        if self.shared.control.is_closed() {
            return Err(StorageError::Closed);
        }
        self.shared.control.check()?;
        self.sources().check_exists()
    }

    pub(crate) fn listener(&self) -> Option<FlushListener> {
        lock(&self.shared.listener).clone()
    }

    pub(crate) fn want_flush(&self) {
        self.shared.flush_wanted.store(true, Ordering::Release);
        self.shared.control.notices().memtables.add(self);
    }

    /// Returns and clears the flush request.
    pub(crate) fn take_flush_wanted(&self) -> bool {
        self.shared.flush_wanted.swap(false, Ordering::AcqRel)
    }

    /// Freezes the active memtable, unless it is empty.
    pub(crate) fn freeze_active(&self) {
        self.freeze(&self.shared.lock_writer());
    }

    /// Like `freeze_active`, for the flush of the closing thread.
    pub(crate) fn freeze_even_if_closed(&self) {
        let _writer = self.shared.lock_writer();
        if !self.sources().active().is_empty() {
            let reclaimer = self.shared.control.reclaimer();
            self.replace_sources(|sources| sources.with_active_frozen(reclaimer));
        }
    }

    /// Publishes `version` and drops the `flushed` memtables, whose data it contains.
    pub(crate) fn publish_flushed(&self, version: &Arc<Version>, flushed: &[Arc<Memtable>]) {
        self.replace_sources(|sources| sources.with_version(version, flushed));
    }

    /// Lets the write-ahead log release this keyspace's flushed records.
    pub(crate) fn release_log(&self) {
        if let Some(log) = &self.shared.log {
            // No write may happen between reading the position and reporting it.
            let _writer = self.shared.lock_writer();
            let sources = self.sources();
            let mut queue = log.wal().lock();
            queue
                .keyspaces
                .flushed(sources.version().id(), sources.logged_from());
        }
    }

    /// Freezes the active memtable, unless it is empty or the database is closed and cannot flush.
    fn freeze(&self, _writer: &MutexGuard<'_, ()>) {
        let control = &self.shared.control;
        if control.is_closed() || self.sources().active().is_empty() {
            return;
        }
        self.replace_sources(|sources| sources.with_active_frozen(control.reclaimer()));
    }

    fn replace_sources(&self, change: impl FnOnce(&Sources) -> Sources) {
        let shared = &self.shared;
        let mut sources = shared
            .sources
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        let changed = Arc::new(change(&sources));
        let has_room = changed.accept_writes(&shared.limits);
        let has_new_tables = !Arc::ptr_eq(sources.version(), changed.version());
        let before = std::mem::replace(&mut *sources, changed);
        shared.replacement_count.fetch_add(1, Ordering::Release);
        let was_stalled = !before.accept_writes(&shared.limits);
        shared.control.count_stalled(was_stalled, !has_room);
        let stalled = shared.stalls.note(has_room);
        if has_room {
            shared.reserve.refill();
        }
        let has_loans = sources.borrowed_count() > 0;
        drop(sources);
        if !has_loans {
            before.repay_loans();
        }
        // Free the old sources outside the lock.
        drop(before);
        if stalled {
            shared.control.counters().count_stall();
        }
        if has_new_tables {
            shared.control.notices().tables.add(self);
        }
        self.memtables_changed();
    }
}

impl Shared {
    fn lock_writer(&self) -> MutexGuard<'_, ()> {
        self.writer
            .lock()
            .expect("no writer panics while it inserts")
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Keyspace")
            .field("name", &self.name())
            .finish_non_exhaustive()
    }
}
