//! Epochs: stretches of the log with one writer, which only appends (ADR 71).
//!
//! Two states with the same epoch agree up to the lower of their ends in it. The rows are part of the
//! state, so backups and snapshots have them, and a comparison needs no log.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_storage::{Direction, ReadView};
use xxhash_rust::xxh3::xxh3_128;

use super::{StateError, StateKey, StateView};
use crate::model::{ChainHash, DecodeError, Revision, SliceReader};

/// The epochs that a state keeps: decades of elections and generations, in 3 MB.
const EPOCHS_MAX: u64 = 1 << 16;

const VERSION: u8 = 1;

/// The end of an epoch that still grows.
const OPEN: Revision = Revision::new(u64::MAX);

/// As much of an epoch as one state has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// It is random, and depends on all entries before the epoch.
    pub id: [u8; 16],
    /// Its first revision.
    pub first: Revision,
    /// Its last revision in that state.
    pub last: Revision,
}

/// An epoch as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochRow {
    /// How many epochs came before it.
    pub(crate) number: u64,
    pub(crate) epoch: Epoch,
}

/// Puts a row into a batch, or with `None` deletes it.
type WriteRow<'a> = &'a mut dyn FnMut(Bytes, Option<Bytes>);

impl Epoch {
    /// The part of it in a state that ends with `revision`.
    #[must_use]
    pub fn until(self, revision: Revision) -> Self {
        let last = self.last.min(revision);
        Self { last, ..self }
    }

    /// Appends its 32 bytes.
    pub fn encode_into(&self, out: &mut impl BufMut) {
        out.put_slice(&self.id);
        out.put_u64(self.first.get());
        out.put_u64(self.last.get());
    }

    /// Reads what `encode_into` has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "epoch");
        let epoch = Self::read(&mut reader)?;
        reader.finish().map(|()| epoch)
    }

    pub(crate) fn read(reader: &mut SliceReader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: reader.array()?,
            first: Revision::new(reader.u64()?),
            last: Revision::new(reader.u64()?),
        })
    }
}

impl EpochRow {
    /// All rows of a state, newest first.
    pub fn all(view: &ReadView) -> impl Iterator<Item = Result<Self, StateError>> {
        let bound = |number| Bound::Included(StateKey::Epoch { number }.encode());
        let rows = view.range((bound(0), bound(u64::MAX)), Direction::Reverse);
        rows.map(|row| {
            let (key, value) = row?;
            Self::decode(&key, &value).map_err(|source| StateError::corrupt(&key, source))
        })
    }

    /// Ends the epoch with `last`, unless it has ended before.
    pub fn end(&mut self, last: Revision, write: WriteRow<'_>) {
        if self.epoch.last > last {
            self.epoch.last = last;
            self.write(write);
        }
    }

    /// Ends `previous`, and begins an epoch after the revision `after`, which has the hash `chain`.
    ///
    /// The id covers that hash, so a proposal that is executed in two histories begins two epochs.
    pub fn begin(
        previous: Option<Self>,
        (after, chain): (Revision, ChainHash),
        random: [u8; 16],
        write: WriteRow<'_>,
    ) -> Self {
        if let Some(mut previous) = previous {
            previous.end(after, write);
        }
        let row = Self {
            number: previous.map_or(0, |previous| previous.number.saturating_add(1)),
            epoch: Epoch {
                id: xxh3_128(&[random, chain.get().to_be_bytes()].concat()).to_be_bytes(),
                first: Revision::new(after.get().saturating_add(1)),
                last: OPEN,
            },
        };
        row.write(write);
        if let Some(number) = row.number.checked_sub(EPOCHS_MAX) {
            write(StateKey::Epoch { number }.encode(), None);
        }
        row
    }

    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(value, "epoch");
        let StateKey::Epoch { number } = StateKey::decode(key)? else {
            return Err(reader.malformed());
        };
        reader.version(VERSION)?;
        let epoch = Epoch::decode(reader.take_rest())?;
        Ok(Self { number, epoch })
    }

    fn write(&self, write: WriteRow<'_>) {
        let (number, mut value) = (self.number, BytesMut::new());
        value.put_u8(VERSION);
        self.epoch.encode_into(&mut value);
        write(StateKey::Epoch { number }.encode(), Some(value.freeze()));
    }
}

impl StateView {
    /// The newest epoch that this state had at `revision`. It may read the disk.
    pub fn epoch_at(&self, revision: Revision) -> Result<Option<Epoch>, StateError> {
        for row in EpochRow::all(self.engine()) {
            let epoch = row?.epoch;
            if epoch.first <= revision {
                return Ok(Some(epoch.until(revision)));
            }
        }
        Ok(None)
    }
}
