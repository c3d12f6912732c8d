//! Scans a table in either direction and stops at the newest visible version of each user key,
//! like a memtable cursor that can fail. It lends keys and values.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::entry_cursor::EntryCursor;
use super::error::SstableError;
use super::reader::SstableReader;
use crate::base::direction::Direction;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};
use crate::entries::sequence_number::SequenceNumber;

/// Versions of one key to step over before seeking past the rest.
const VERSION_STEPS_MAX: usize = 8;

/// An owned position in a table. Every call gets the bounds of the scan.
pub(crate) struct SstableCursor {
    /// At the current version in a forward scan. A reverse scan has to pass a key to know its newest
    /// version, so there it is at the oldest version of the next key.
    entries: EntryCursor,
    sequence: SequenceNumber,
    direction: Direction,
    state: State,
    /// Whether the current block of a forward scan ends within the bounds.
    is_block_within: bool,
    /// The key whose versions are being passed.
    key: Vec<u8>,
    /// The current version of a reverse scan.
    passed: Option<(Kind, Bytes)>,
}

enum State {
    Unpositioned,
    AtKey,
    /// A forward scan is at the newest version of a key that it has not returned yet.
    BeforeKey,
    Ended,
    /// The scan has failed permanently.
    Failed(Box<SstableError>),
}

impl SstableCursor {
    /// A cursor before the first key in `direction`, reading at `sequence`.
    pub(crate) fn new(
        reader: Arc<SstableReader>,
        sequence: SequenceNumber,
        direction: Direction,
    ) -> Self {
        Self {
            entries: EntryCursor::new(reader),
            sequence,
            direction,
            state: State::Unpositioned,
            is_block_within: false,
            key: Vec::new(),
            passed: None,
        }
    }

    /// Chooses whether it fails with `WouldBlock` instead of reading the disk.
    pub(crate) fn cached_only(mut self, is_cached_only: bool) -> Self {
        self.entries.is_cached_only = is_cached_only;
        self
    }

    /// Allows it to cut large values to `head_bytes`. The stored form keeps the expiry time, if any.
    pub(crate) fn cut_values(&mut self, head_bytes: u8) {
        self.entries.cut_values(head_bytes, self.sequence);
    }

    /// Moves to the next key within `bounds`; false if there is none. It also stops at tombstones,
    /// as they hide keys in older sources. May read the disk. An error ends the scan and every later
    /// call repeats it.
    #[inline]
    pub(crate) fn advance(&mut self, bounds: &Bounds) -> Result<bool, SstableError> {
        if self.step_in_block(bounds) {
            return Ok(true);
        }
        self.search(bounds)
    }

    /// Like `advance`, if the next key is in the same block and has a plain value. Otherwise the
    /// next call must be `advance`.
    #[inline]
    pub(crate) fn advance_to_plain(&mut self, bounds: &Bounds) -> bool {
        if self.step_in_block(bounds) {
            if self.kind() == Kind::Put {
                return true;
            }
            self.state = State::BeforeKey;
        }
        false
    }

    /// The current key. This and the next three calls need a successful `advance`.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        match self.passed {
            None => self.entries.in_block().user_key(),
            Some(_) => &self.key,
        }
    }

    /// The kind of its version.
    #[inline]
    pub(crate) fn kind(&self) -> Kind {
        match self.passed {
            None => self.entries.in_block().trailer().kind(),
            Some((kind, _)) => kind,
        }
    }

    /// Its stored value.
    #[inline]
    pub(crate) fn value_slice(&self) -> &[u8] {
        match &self.passed {
            None => self.entries.in_block().value_slice(),
            Some((_, value)) => value,
        }
    }

    /// Its stored value, which keeps its block in memory.
    #[inline]
    pub(crate) fn value(&self) -> Bytes {
        match &self.passed {
            None => self.entries.in_block().value(),
            Some((_, value)) => value.clone(),
        }
    }

    /// A copy of the current key, with its change.
    #[cfg(test)]
    pub(crate) fn entry(&self) -> (Bytes, crate::entries::batch::Change) {
        let change = crate::entries::batch::Change::from_stored(self.kind(), self.value());
        (Bytes::copy_from_slice(self.key()), change)
    }

    /// The usual case of `advance`: the next entry of the block is the visible version of a key.
    fn step_in_block(&mut self, bounds: &Bounds) -> bool {
        if matches!(
            (&self.state, self.direction),
            (State::AtKey, Direction::Forward)
        ) && self.entries.next_if_other_key()
        {
            let entry = self.entries.in_block();
            if entry.trailer().sequence() <= self.sequence
                && (self.is_block_within || is_before_end(entry.user_key(), &bounds.1))
            {
                return true;
            }
            self.state = State::BeforeKey;
        }
        false
    }

    /// The general case of `advance`.
    #[inline(never)]
    fn search(&mut self, bounds: &Bounds) -> Result<bool, SstableError> {
        let left = match (&self.state, self.direction) {
            (State::Ended, _) => return Ok(false),
            (State::Failed(error), _) => return Err(SstableError::clone(error)),
            (State::Unpositioned, _) => self.seek_start(bounds),
            (State::AtKey, Direction::Forward) => self.skip_versions(Trailer::AFTER_ALL),
            (State::AtKey | State::BeforeKey, _) => Ok(()),
        };
        let found = left.and_then(|()| match self.direction {
            Direction::Forward => self.find_forward(&bounds.1),
            Direction::Reverse => self.find_reverse(&bounds.0),
        });
        self.state = match &found {
            Ok(true) => State::AtKey,
            Ok(false) => State::Ended,
            Err(error) => State::Failed(Box::new(error.clone())),
        };
        found
    }

    fn seek_start(&mut self, bounds: &Bounds) -> Result<(), SstableError> {
        match self.direction {
            Direction::Forward => match &bounds.0 {
                Bound::Included(key) => self.entries.seek(key, Trailer::BEFORE_ALL),
                Bound::Excluded(key) => self.entries.seek(key, Trailer::AFTER_ALL),
                Bound::Unbounded => self.entries.seek_first(),
            },
            Direction::Reverse => match &bounds.1 {
                Bound::Included(key) => self.entries.seek_before(key, Trailer::AFTER_ALL),
                Bound::Excluded(key) => self.entries.seek_before(key, Trailer::BEFORE_ALL),
                Bound::Unbounded => self.entries.seek_last(),
            },
        }
    }

    /// Expects `entries` at the newest version of a key.
    fn find_forward(&mut self, end: &Bound<Bytes>) -> Result<bool, SstableError> {
        while let Some((key, trailer)) = self.entries.entry()
            && is_before_end(key, end)
        {
            if trailer.sequence() <= self.sequence {
                self.is_block_within = is_before_end(self.entries.block_key_max(), end);
                return Ok(true);
            }
            self.skip_versions(Trailer::newest_at(self.sequence))?;
        }
        Ok(false)
    }

    /// Leaves the current version, for the first one at or after its key with `trailer`.
    fn skip_versions(&mut self, trailer: Trailer) -> Result<(), SstableError> {
        self.key.clear();
        self.key
            .extend_from_slice(self.entries.in_block().user_key());
        for _ in 0..VERSION_STEPS_MAX {
            self.entries.next()?;
            // A greater trailer is a newer version.
            let is_before = |(key, found): (&[u8], Trailer)| key == self.key && found > trailer;
            if !self.entries.entry().is_some_and(is_before) {
                return Ok(());
            }
        }
        self.entries.seek(&self.key, trailer)
    }

    /// Expects `entries` at the oldest version of a key.
    fn find_reverse(&mut self, start: &Bound<Bytes>) -> Result<bool, SstableError> {
        while let Some((key, _)) = self.entries.entry()
            && is_after_start(key, start)
        {
            self.key.clear();
            self.key.extend_from_slice(key);
            self.passed = self.newest_reverse()?;
            if self.passed.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The newest visible version of `key`, from its oldest version on; leaves `entries` at the
    /// last version of the key before.
    fn newest_reverse(&mut self) -> Result<Option<(Kind, Bytes)>, SstableError> {
        let mut newest = None;
        for _ in 0..VERSION_STEPS_MAX {
            newest = self.visible_version().or(newest);
            self.entries.prev()?;
            if !self.is_at_key() {
                return Ok(newest);
            }
        }
        let visible = Trailer::newest_at(self.sequence);
        self.entries.seek(&self.key, visible)?;
        let newest = self.is_at_key().then(|| self.visible_version());
        self.entries.seek_before(&self.key, Trailer::BEFORE_ALL)?;
        Ok(newest.flatten())
    }

    /// Whether `entries` is at a version of `key`.
    fn is_at_key(&self) -> bool {
        self.entries.entry().is_some_and(|(key, _)| key == self.key)
    }

    /// The version where the valid `entries` is, unless it is too new.
    fn visible_version(&self) -> Option<(Kind, Bytes)> {
        let entry = self.entries.in_block();
        let trailer = entry.trailer();
        (trailer.sequence() <= self.sequence).then(|| (trailer.kind(), entry.value()))
    }
}
