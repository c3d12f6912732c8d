//! The page of one shard, and the merge of such pages into one.

use std::cmp::Ordering;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_state::Revision;
use kelp_wire::{ScanEntries, ScanEntry, Typed};

use super::PageQuery;
use super::message::{put_bytes, take_bytes};

/// Each shard is asked for a whole page up to these sizes. So a small page is full wherever its keys are.
const WHOLE_ENTRY_COUNT: usize = 100;
const WHOLE_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) revision: Revision,
    /// The last key that it has passed; empty at the end of the range.
    pub(crate) reached: Bytes,
    /// As in the reply to a typed scan.
    pub(crate) entries: Bytes,
}

impl PageQuery {
    /// What each of `count` shards is asked for: twice its share.
    pub(super) fn share_of(&self, count: usize) -> Self {
        let share = |all: usize, whole| all.min((2 * all / count).max(whole));
        Self {
            entry_count_max: share(self.entry_count_max, WHOLE_ENTRY_COUNT),
            bytes_max: share(self.bytes_max, WHOLE_BYTES),
            ..self.clone()
        }
    }

    fn order(&self, first: &[u8], second: &[u8]) -> Ordering {
        if self.is_reverse {
            second.cmp(first)
        } else {
            first.cmp(second)
        }
    }
}

impl Page {
    pub(crate) fn entries(&self) -> impl Iterator<Item = Typed<ScanEntry<'_>>> {
        ScanEntries::new(&self.entries).typed().flatten()
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.revision.get());
        put_bytes(out, &self.reached);
        out.put_slice(&self.entries);
    }

    pub(super) fn decode(mut input: Bytes) -> Option<Self> {
        let (revision, reached) = (
            Revision::new(input.try_get_u64().ok()?),
            take_bytes(&mut input)?,
        );
        let is_whole = ScanEntries::new(&input).typed().all(|entry| entry.is_ok());
        is_whole.then_some(Self {
            revision,
            reached,
            entries: input,
        })
    }

    /// Ends at the first key that a shard has reached: beyond it, that shard may have more. It has
    /// the lowest revision, from which a watch of any key misses nothing.
    pub(super) fn merge(pages: &[Self], query: &PageQuery) -> Self {
        let unfinished = pages
            .iter()
            .map(|page| &page.reached[..])
            .filter(|key| !key.is_empty());
        let mut reached = unfinished.min_by(|first, second| query.order(first, second));
        let mut all: Vec<_> = pages.iter().flat_map(Self::entries).collect();
        all.retain(|(entry, _)| reached.is_none_or(|key| query.order(entry.key, key).is_le()));
        all.sort_by(|(first, _), (second, _)| query.order(first.key, second.key));
        let mut entries = BytesMut::new();
        for (count, (entry, without_value)) in all.iter().enumerate() {
            let is_full = count >= query.entry_count_max
                || entries.len() + entry.encoded_bytes() > query.bytes_max;
            if is_full && count > 0 {
                reached = Some(all[count - 1].0.key);
                break;
            }
            entry.encode_typed(*without_value, &mut entries);
        }
        Self {
            revision: pages
                .iter()
                .map(|page| page.revision)
                .min()
                .unwrap_or_default(),
            reached: Bytes::copy_from_slice(reached.unwrap_or_default()),
            entries: entries.freeze(),
        }
    }
}
