//! What each kind of store implements.

use std::any::Any;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::DATA_START;
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::disk::check::Check;
use crate::disk::vfs::VfsFile;
use crate::entries::batch::Change;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::Bounds;
use crate::entries::range_tombstone::RangeSet;

/// The limit on [`Root::detail`]: enough for a few references and checksums.
pub(crate) const DETAIL_BYTES_MAX: usize = 256;

/// The contents of a store after one update. It never changes, and holds a [`Pin`](super::Pin) of
/// its edition. It has no tombstones, and does not look at expiry times.
pub(crate) trait State: Any + Send + Sync {
    fn root(&self) -> &Root;

    /// The entry of `key`. May read the disk.
    fn get(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError>;

    /// Like `get`, but may omit the value, as [`StoreCursor::omit_values`] describes.
    fn get_omitting_value(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        self.get(key)
    }

    /// Like `get`, but never reads the disk.
    fn get_cached(&self, key: HashedKey<'_>) -> CachedValue;

    /// Scans the entries within `bounds`; none if they are crossed. Reads nothing yet. A hash store
    /// is only asked for all entries, and yields them in an order that its file determines.
    fn cursor(self: Arc<Self>, bounds: Bounds, direction: Direction) -> Box<dyn StoreCursor>;

    /// Begins the next edition, without the keys in `deleted`, which is empty for a hash store.
    ///
    /// Only the newest state of a file is updated, by one update at a time. An update or its
    /// result may be dropped at any point; the next update then begins from this state again.
    fn update(self: Arc<Self>, output: Arc<dyn VfsFile>, deleted: RangeSet) -> Box<dyn Update>;

    /// An update that changes no entry. It moves some from the end of the file to free space, and
    /// gives up the free space at the end. To pack entries first, it may add `growth_bytes`.
    fn shrink(
        self: Arc<Self>,
        output: Arc<dyn VfsFile>,
        growth_bytes: u64,
    ) -> Result<Shrunk, StorageError>;

    /// Takes over what `earlier`, a state of the same file, has built in memory.
    fn inherit(&self, _earlier: &dyn State) {}

    /// The bytes below [`Root::file_bytes`] that updates may write while this state is alive. The
    /// ranges are disjoint, in any order.
    fn free_ranges(&self) -> Result<Vec<Range<u64>>, ReadError>;

    /// Verifies every byte that this state needs, bypassing the cache. Does not report damage.
    fn check(self: Arc<Self>) -> Box<dyn Check>;
}

/// The result of [`State::shrink`].
pub(crate) struct Shrunk {
    pub(crate) state: Arc<dyn State>,
    /// Whether it has freed space within the file, which a further call can use.
    pub(crate) has_packed: bool,
}

/// Builds the next state. It writes as it goes, so its memory does not grow with the values.
pub(crate) trait Update: Send + Sync {
    /// Sets or deletes `key`; `value` is in its stored form. Each key is given at most once, in
    /// ascending order to a tree store. Ranges are deleted before any key is set.
    fn apply(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError>;

    /// Writes the rest. The caller syncs the file and commits the root.
    fn finish(self: Box<Self>) -> Result<Arc<dyn State>, StorageError>;
}

/// A scan of one state, which it keeps alive. It begins before its first entry, and lends the entry
/// that the last `advance` has found.
pub(crate) trait StoreCursor: Send + Sync {
    /// Moves to the next entry; false if there is none. A call that failed can be repeated.
    fn advance(&mut self) -> Result<bool, ReadError>;

    /// The key, the kind and the stored value of the current entry.
    fn entry(&self) -> (&[u8], Kind, &[u8]);

    /// The key and the stored value of the current entry, to keep.
    fn owned_entry(&self) -> (Bytes, Bytes);

    /// Allows it to omit the values of later entries, where that saves reading them. An omitted
    /// value is empty, so its stored form is only the expiry time, if it has one.
    fn omit_values(&mut self) {}

    /// Moves to the next entry and returns it.
    fn next(&mut self) -> Result<Option<(Bytes, Change)>, ReadError> {
        Ok(self.advance()?.then(|| {
            let (key, value) = self.owned_entry();
            (key, Change::from_stored(self.entry().1, value))
        }))
    }

    /// Skips ahead to `bound`, which the scan must not have passed. Not used with a hash store.
    fn skip_to(&mut self, bound: Bound<Bytes>);
}

/// What the manifest holds of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Root {
    /// The count of updates since the file was created.
    pub(crate) edition: u64,
    /// The state needs nothing from this offset on. Only [`State::shrink`] lowers it. The file is
    /// at least this long while this is the newest state.
    pub(crate) file_bytes: u64,
    /// About how long a new file with the same entries would be.
    pub(crate) used_bytes: u64,
    /// The exact count of entries.
    pub(crate) entries: u64,
    /// Where the kind finds its data, with a checksum of that data. Empty in edition 0.
    pub(crate) detail: Bytes,
}

impl Root {
    /// The root of a new file.
    pub(crate) const EMPTY: Self = Self {
        edition: 0,
        file_bytes: DATA_START,
        used_bytes: DATA_START,
        entries: 0,
        detail: Bytes::new(),
    };
}

/// The result of a lookup that does not read the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CachedValue {
    Known(Option<Change>),
    NeedsDisk,
}

/// One finding of a walk that continues after damage.
#[derive(Debug)]
pub(crate) enum Salvaged {
    /// An intact entry of the state. Those of a tree store are ascending.
    Entry(Bytes, Change),
    /// A part that cannot be read; its entries are lost.
    Lost(ReadError),
}
