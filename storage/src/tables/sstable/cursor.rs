//! Scans a table in either direction and yields the newest visible version of each user key, like a
//! memtable cursor that can fail.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::entry_cursor::EntryCursor;
use super::error::SstableError;
use super::reader::SstableReader;
use crate::base::direction::Direction;
use crate::entries::batch::Change;
use crate::entries::internal_key::Trailer;
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};
use crate::entries::sequence_number::SequenceNumber;

/// Versions of one key to step over before seeking past the rest.
const VERSION_STEPS_MAX: usize = 8;

/// An owned position between two user keys of a table.
pub(crate) struct SstableCursor {
    entries: EntryCursor,
    sequence: SequenceNumber,
    direction: Direction,
    bounds: Bounds,
    next: NextItem,
}

/// The state of the next item.
enum NextItem {
    /// Not read yet; `entries` is not positioned.
    Unpositioned,
    /// Not read yet; `entries` is just past the versions of the previous key.
    Unknown,
    Known(Bytes, Change),
    None,
    /// The scan has failed permanently.
    Failed(SstableError),
}

impl SstableCursor {
    /// A cursor before the first key within `bounds`, in `direction`, reading at `sequence`.
    pub(crate) fn new(
        reader: Arc<SstableReader>,
        sequence: SequenceNumber,
        bounds: Bounds,
        direction: Direction,
    ) -> Self {
        Self {
            entries: EntryCursor::new(reader),
            sequence,
            direction,
            bounds,
            next: NextItem::Unpositioned,
        }
    }

    /// Chooses whether it fails with `WouldBlock` instead of reading the disk.
    pub(crate) fn cached_only(mut self, is_cached_only: bool) -> Self {
        self.entries.is_cached_only = is_cached_only;
        self
    }

    /// The next key. May read the disk. An error ends the scan and every later call repeats it.
    pub(crate) fn peek(&mut self) -> Result<Option<&Bytes>, SstableError> {
        if matches!(self.next, NextItem::Unpositioned | NextItem::Unknown) {
            self.next = match self.find() {
                Ok(Some((key, change))) => NextItem::Known(key, change),
                Ok(None) => NextItem::None,
                Err(error) => NextItem::Failed(error),
            };
        }
        match &self.next {
            NextItem::Known(key, _) => Ok(Some(key)),
            NextItem::Failed(error) => Err(error.clone()),
            NextItem::None | NextItem::Unpositioned | NextItem::Unknown => Ok(None),
        }
    }

    /// Returns the next item. Tombstones are included, as they hide keys in older sources.
    pub(crate) fn next(&mut self) -> Result<Option<(Bytes, Change)>, SstableError> {
        self.peek()?;
        match std::mem::replace(&mut self.next, NextItem::None) {
            NextItem::Known(key, change) => {
                self.next = NextItem::Unknown;
                Ok(Some((key, change)))
            }
            _ => Ok(None),
        }
    }

    fn find(&mut self) -> Result<Option<(Bytes, Change)>, SstableError> {
        if matches!(self.next, NextItem::Unpositioned) {
            self.seek_start()?;
        }
        match self.direction {
            Direction::Forward => self.find_forward(),
            Direction::Reverse => self.find_reverse(),
        }
    }

    fn seek_start(&mut self) -> Result<(), SstableError> {
        match self.direction {
            Direction::Forward => match &self.bounds.0 {
                Bound::Included(key) => self.entries.seek(key, Trailer::BEFORE_ALL),
                Bound::Excluded(key) => self.entries.seek(key, Trailer::AFTER_ALL),
                Bound::Unbounded => self.entries.seek_first(),
            },
            Direction::Reverse => match &self.bounds.1 {
                Bound::Included(key) => self.entries.seek_before(key, Trailer::AFTER_ALL),
                Bound::Excluded(key) => self.entries.seek_before(key, Trailer::BEFORE_ALL),
                Bound::Unbounded => self.entries.seek_last(),
            },
        }
    }

    /// Expects `entries` at the newest version of a key.
    fn find_forward(&mut self) -> Result<Option<(Bytes, Change)>, SstableError> {
        loop {
            let Some((key, trailer)) = self.entries.entry() else {
                return Ok(None);
            };
            if !is_before_end(key, &self.bounds.1) {
                return Ok(None);
            }
            let key = Bytes::copy_from_slice(key);
            let found = if trailer.sequence() <= self.sequence {
                let value = self.entries.value();
                value.map(|value| Change::from_stored(trailer.kind(), value))
            } else {
                self.skip_forward(&key, Trailer::newest_at(self.sequence))?;
                self.change_of(&key)
            };
            if let Some(change) = found {
                self.entries.next()?;
                self.skip_forward(&key, Trailer::AFTER_ALL)?;
                return Ok(Some((key, change)));
            }
        }
    }

    /// Goes to the first version at or after (`key`, `trailer`), from a version of `key` before.
    fn skip_forward(&mut self, key: &[u8], trailer: Trailer) -> Result<(), SstableError> {
        for _ in 0..VERSION_STEPS_MAX {
            match self.entries.entry() {
                // A greater trailer is a newer version.
                Some((other, found)) if other == key && found > trailer => self.entries.next()?,
                _ => return Ok(()),
            }
        }
        self.entries.seek(key, trailer)
    }

    /// Expects `entries` at the oldest version of a key.
    fn find_reverse(&mut self) -> Result<Option<(Bytes, Change)>, SstableError> {
        loop {
            let Some((key, _)) = self.entries.entry() else {
                return Ok(None);
            };
            if !is_after_start(key, &self.bounds.0) {
                return Ok(None);
            }
            let key = Bytes::copy_from_slice(key);
            if let Some(change) = self.newest_reverse(&key)? {
                return Ok(Some((key, change)));
            }
        }
    }

    /// The newest visible change of `key`, from its oldest version on; leaves `entries` at the
    /// last version of the key before.
    fn newest_reverse(&mut self, key: &[u8]) -> Result<Option<Change>, SstableError> {
        let mut newest = None;
        for _ in 0..VERSION_STEPS_MAX {
            match self.entries.entry() {
                Some((other, _)) if other != key => return Ok(newest),
                None => return Ok(newest),
                Some((_, trailer)) if trailer.sequence() <= self.sequence => {
                    newest = self.change_of(key);
                }
                Some(_) => {}
            }
            self.entries.prev()?;
        }
        self.entries.seek(key, Trailer::newest_at(self.sequence))?;
        let newest = self.change_of(key);
        self.entries.seek_before(key, Trailer::BEFORE_ALL)?;
        Ok(newest)
    }

    /// The change where `entries` is, if that is a version of `key`.
    fn change_of(&self, key: &[u8]) -> Option<Change> {
        let (found, trailer) = self.entries.entry()?;
        if found != key {
            return None;
        }
        self.entries
            .value()
            .map(|value| Change::from_stored(trailer.kind(), value))
    }
}
