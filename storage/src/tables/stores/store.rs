//! One state of a store, as a version holds it.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::{
    CachedValue, DATA_START, FileParts, Root, Salvaged, State, StoreCursor, StoreFile, StoreKind,
    StoreMeta, hash, tree,
};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::{OpenError, StorageError};
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::disk::check::Check;
use crate::entries::batch::Change;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::Bounds;

/// A file this many times as long as its data is rewritten. Twice is normal, because an update
/// that changes everything cannot use the space of the state before it.
const SPARSE_FACTOR: u64 = 3;

/// Less free space than this is not worth a new file.
const SPARSE_BYTES_MIN: u64 = 256 << 10;

/// A store without the disk space for a copy shrinks in place when 1/N of its file is free.
const SHRINK_DIVISOR: u64 = 8;

/// A store is rewritten when 1/N of it has expired, which writes each byte at most N times more.
const EXPIRED_DIVISOR: u64 = 4;

/// An immutable state with its file.
pub(crate) struct Store {
    pub(super) meta: StoreMeta,
    pub(super) file: Arc<StoreFile>,
    pub(super) state: Arc<dyn State>,
    has_failed_rewrite: AtomicBool,
}

impl Store {
    pub(super) fn new(meta: StoreMeta, file: Arc<StoreFile>, state: Arc<dyn State>) -> Self {
        Self {
            meta,
            file,
            state,
            has_failed_rewrite: AtomicBool::new(false),
        }
    }

    /// Opens the state that `meta` names. Reports no damage.
    pub(crate) fn open(parts: FileParts, meta: StoreMeta) -> Result<Self, OpenError> {
        let file = Arc::new(StoreFile::new(parts, meta.kind, meta.birth));
        file.check_header(meta.root.file_bytes)?;
        let state = open_state(&file, meta.root.clone())?;
        Ok(Self::new(meta, file, state))
    }

    /// Like `open`, for a store that another process writes. `earlier` is the state that this one
    /// has read before.
    pub(crate) fn follow(
        parts: FileParts,
        meta: StoreMeta,
        earlier: Option<&Self>,
    ) -> Result<Self, OpenError> {
        let file = StoreFile::new(parts, meta.kind, meta.birth);
        let file = Arc::new(file.announced(meta.root.edition)?);
        file.check_header(meta.root.file_bytes)?;
        let state = open_state(&file, meta.root.clone())?;
        if let Some(earlier) = earlier.filter(|earlier| earlier.meta.birth == meta.birth) {
            state.inherit(&*earlier.state);
        }
        Ok(Self::new(meta, file, state))
    }

    /// Walks all that can still be read of the state that `meta` names.
    pub(crate) fn salvage(
        parts: FileParts,
        meta: &StoreMeta,
        emit: &mut dyn FnMut(Salvaged) -> ControlFlow<()>,
    ) {
        let file = Arc::new(StoreFile::new(parts, meta.kind, meta.birth));
        salvage_state(&file, &meta.root, emit);
    }

    pub(crate) fn meta(&self) -> &StoreMeta {
        &self.meta
    }

    pub(crate) fn file(&self) -> &StoreFile {
        &self.file
    }

    /// See [`State::get`].
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Change>, ReadError> {
        Ok(self.noting_demand(self.state.get(HashedKey::new(key))?))
    }

    /// See [`State::get_omitting_value`].
    pub(crate) fn get_omitting_value(&self, key: &[u8]) -> Result<Option<Change>, ReadError> {
        Ok(self.noting_demand(self.state.get_omitting_value(HashedKey::new(key))?))
    }

    fn noting_demand(&self, found: Option<Change>) -> Option<Change> {
        if found.is_some() && self.meta.kind == StoreKind::Hash {
            self.file.note_row_demand();
        }
        found
    }

    /// See [`State::get_cached`].
    pub(crate) fn get_cached(&self, key: &[u8]) -> CachedValue {
        let found = self.state.get_cached(HashedKey::new(key));
        if matches!(found, CachedValue::Known(Some(_))) && self.meta.kind == StoreKind::Hash {
            self.file.note_row_demand();
        }
        found
    }

    /// See [`State::cursor`].
    pub(crate) fn cursor(&self, bounds: Bounds, direction: Direction) -> Box<dyn StoreCursor> {
        Arc::clone(&self.state).cursor(bounds, direction)
    }

    /// A cursor over all entries, which are ascending in a tree store.
    pub(crate) fn walk(&self) -> Box<dyn StoreCursor> {
        self.cursor((Bound::Unbounded, Bound::Unbounded), Direction::Forward)
    }

    /// See [`State::check`].
    pub(crate) fn check(&self) -> Box<dyn Check> {
        Arc::clone(&self.state).check()
    }

    /// Has the file removed after its last reader.
    pub(crate) fn mark_dead(&self) {
        self.file.mark_dead(self.meta.root.file_bytes);
    }

    /// Cuts off what an update that was not committed has appended. This must be the newest state
    /// that a crash can find.
    pub(crate) fn trim(&self) {
        let bytes = self.meta.root.file_bytes;
        let trimmed = self.file.open_to_write().and_then(|file| {
            if file.len()? > bytes {
                file.set_len(bytes)?;
            }
            Ok(())
        });
        // The next update uses that space.
        if let Err(error) = trimmed {
            tracing::warn!(path = %self.file.path().display(), %error, "cannot shorten a store");
        }
    }

    /// Whether a reader holds an earlier state, whose space an update cannot use.
    pub(crate) fn has_older_reader(&self) -> bool {
        self.file.is_pinned(0..self.meta.root.edition)
    }

    /// Whether an update has replaced this state, or is about to.
    pub(crate) fn has_newer_state(&self) -> bool {
        self.file.is_pinned(self.meta.root.edition + 1..u64::MAX)
    }

    /// Whether a rewrite, a clear or a drop has replaced the file.
    pub(crate) fn is_dead(&self) -> bool {
        self.file.is_dead()
    }

    /// Keeps this state from being rewritten again without a request.
    pub(crate) fn note_failed_rewrite(&self) {
        self.has_failed_rewrite.store(true, Ordering::Relaxed);
    }

    /// The space in the file that updates use before it grows, unless old views hold it.
    pub(crate) fn free_bytes(&self) -> u64 {
        let root = &self.meta.root;
        root.file_bytes.saturating_sub(root.used_bytes)
    }

    /// Whether moving the data to the start of the file would free much disk space.
    pub(crate) fn is_worth_shrinking(&self) -> bool {
        let bytes_min = (self.meta.root.file_bytes / SHRINK_DIVISOR).max(SPARSE_BYTES_MIN);
        self.free_bytes() >= bytes_min
    }

    /// Writes and syncs the state of [`State::shrink`], and returns whether that has made progress.
    /// The rules of [`StoreWriter::update`](super::StoreWriter::update) apply.
    pub(crate) fn shrink(&self, growth_bytes: u64) -> Result<(Self, bool), StorageError> {
        let output = self.file.open_to_write()?;
        self.file.note_shrunk();
        let shrunk = Arc::clone(&self.state).shrink(Arc::clone(&output), growth_bytes)?;
        let synced = output.sync_data();
        synced.map_err(|error| StorageError::from(error).at("sync", self.file.path()))?;
        let meta = StoreMeta {
            root: shrunk.state.root().clone(),
            ..self.meta.clone()
        };
        let has_progress = shrunk.has_packed || meta.root.file_bytes < self.meta.root.file_bytes;
        let store = Self::new(meta, Arc::clone(&self.file), shrunk.state);
        Ok((store, has_progress))
    }

    /// Whether a copy of the values that have not expired by `now` would free much disk space.
    pub(crate) fn is_worth_rewriting(&self, now: WallMillis) -> bool {
        let Root {
            edition,
            file_bytes,
            used_bytes,
            ..
        } = self.meta.root;
        // The first edition is as dense as a rewrite would be.
        let is_sparse = edition > 1 && file_bytes >= used_bytes * SPARSE_FACTOR + SPARSE_BYTES_MIN;
        let expired_bytes = self.meta.expiry.expired_bytes(now);
        let has_expired = expired_bytes > used_bytes.saturating_sub(DATA_START) / EXPIRED_DIVISOR;
        (is_sparse || has_expired) && !self.has_failed_rewrite.load(Ordering::Relaxed)
    }
}

pub(super) fn open_state(file: &Arc<StoreFile>, root: Root) -> Result<Arc<dyn State>, ReadError> {
    match file.kind() {
        StoreKind::Tree => tree::open(Arc::clone(file), root),
        StoreKind::Hash => hash::open(Arc::clone(file), root),
    }
}

pub(super) fn salvage_state(
    file: &Arc<StoreFile>,
    root: &Root,
    emit: &mut dyn FnMut(Salvaged) -> ControlFlow<()>,
) {
    match file.kind() {
        StoreKind::Tree => tree::salvage(file, root, emit),
        StoreKind::Hash => hash::salvage(file, root, emit),
    }
}
