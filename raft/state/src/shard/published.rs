//! The count of a shard's entries that have published messages (docs/adr/0075).
//!
//! The nodes of other shards do not apply these entries. By the count they notice a missing one.

use bytes::{BufMut, Bytes, BytesMut};

use crate::model::{DecodeError, GroupId, Revision, SliceReader};
use crate::state::{MetaKey, StateError, StateView, decode_revision_base};

const VERSION: u8 = 1;

/// Counts can be compared if their shard and base are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublishCount {
    pub shard: GroupId,
    /// The revision base of its log, which a restore or a recovery changes.
    pub base: Revision,
    pub entries: u64,
}

impl PublishCount {
    /// The count in the record. One of a parent, or from before a restore, stands for 0.
    pub(crate) fn read(
        record: Option<Bytes>,
        shard: GroupId,
        base: Revision,
    ) -> Result<Self, StateError> {
        let stored = record.map(|record| Self::decode(&record)).transpose();
        let entries = stored
            .map_err(|source| StateError::corrupt(&MetaKey::Published.encode(), source))?
            .filter(|stored| (stored.shard, stored.base) == (shard, base))
            .map_or(0, |stored| stored.entries);
        Ok(Self {
            shard,
            base,
            entries,
        })
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_u32(self.shard.get());
        out.put_u64(self.base.get());
        out.put_u64(self.entries);
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "publish count");
        reader.version(VERSION)?;
        let count = Self {
            shard: GroupId::new(reader.u32()?),
            base: Revision::new(reader.u64()?),
            entries: reader.u64()?,
        };
        reader.finish().map(|()| count)
    }
}

impl StateView {
    /// The count of this state, which is that of `shard`.
    pub fn publish_count(&self, shard: GroupId) -> Result<PublishCount, StateError> {
        let base = self.meta(MetaKey::RevisionBase, |value| decode_revision_base(value))?;
        let record = self.meta(MetaKey::Published, |value| Ok(value.clone()))?;
        PublishCount::read(record, shard, base.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_and_a_restored_shard_count_from_zero() {
        let record = Bytes::from_static(include_bytes!("../../testdata/v1/publish_count.bin"));
        let read = |shard, base| {
            PublishCount::read(
                Some(record.clone()),
                GroupId::new(shard),
                Revision::new(base),
            )
            .unwrap()
        };
        assert_eq!(read(1, 2).encode(), record);
        assert_eq!(
            [read(1, 2), read(2, 2), read(1, 9)].map(|count| count.entries),
            [3, 0, 0]
        );
    }
}
