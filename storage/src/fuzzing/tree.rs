//! The fuzz entry of the tree store.
//!
//! A reference holds the checksum of what it names, so a changed file would fail at its root. The
//! input is therefore a list of parts, each `| page u8 | length u16 | bytes |`. In the bytes,
//! [`MARK`] and a page number stand for the checksum of an earlier part. The part for page 0 is the
//! root: the counts of all pages and of used pages, one byte each, and then the detail.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::{IN_MEMORY, store_file};
use crate::base::codec::{Reader, long};
use crate::base::direction::Direction;
use crate::disk::vfs::VfsFile;
use crate::entries::batch::Change;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::stores::{DATA_START, Root, Salvaged, State, StoreFile, StoreKind, tree};

pub(crate) const MARK: [u8; 3] = [0xC5; 3];

/// Page numbers are taken modulo this, which keeps the file small.
const PAGE_COUNT_MAX: u8 = 32;

/// Reads and updates a tree store. If it passes its check, all readers must agree on its entries,
/// and the update must yield a tree that passes too.
pub fn tree_store(bytes: &[u8]) {
    is_valid_tree(bytes);
}

/// Like [`tree_store`]; returns whether the tree passed its check.
pub(crate) fn is_valid_tree(bytes: &[u8]) -> bool {
    let file = store_file(StoreKind::Tree, 1 << 16);
    let output = file.create().expect(IN_MEMORY);
    let Some(mut root) = write_parts(&file, &*output, bytes) else {
        return false;
    };
    let mut entries = Vec::new();
    tree::salvage(&file, &root, &mut |found| {
        if let Salvaged::Entry(key, change) = found {
            entries.push((key, change));
        }
        ControlFlow::Continue(())
    });
    assert!(entries.is_sorted_by(|left, right| left.0 < right.0));
    root.entries = long(entries.len());
    let Ok(state) = tree::open(file, root) else {
        return false;
    };
    let is_valid = passes_check(&state);
    let agrees = readers_find(&state, &entries);
    let is_updated = updated(state, output).is_some_and(|next| passes_check(&next));
    assert!(agrees || !is_valid, "the readers of a valid tree agree");
    assert!(is_updated || !is_valid, "a valid tree stays valid");
    is_valid
}

/// Writes the parts up to the root, and returns that.
fn write_parts(file: &StoreFile, output: &dyn VfsFile, bytes: &[u8]) -> Option<Root> {
    let (mut reader, mut checksums) = (Reader::new(bytes), [0_u32; PAGE_COUNT_MAX as usize]);
    let offset_of = |page: u8| u64::from(page % PAGE_COUNT_MAX) * DATA_START;
    loop {
        let (page, length) = (reader.u8()? % PAGE_COUNT_MAX, reader.u16()?);
        let mut part = reader.take(usize::from(length))?.to_vec();
        let mut rest = part.as_mut_slice();
        while let Some(word) = rest.first_chunk_mut::<4>() {
            let is_marked = word.starts_with(&MARK);
            if is_marked {
                *word = checksums[usize::from(word[3] % PAGE_COUNT_MAX)].to_le_bytes();
            }
            rest = &mut rest[if is_marked { 4 } else { 1 }..];
        }
        if page == 0 {
            let (&[all, used], detail) = part.split_first_chunk()?;
            output.allocate(offset_of(all)).expect(IN_MEMORY);
            return Some(Root {
                edition: 100,
                file_bytes: offset_of(all),
                used_bytes: offset_of(used),
                entries: 0,
                detail: Bytes::copy_from_slice(detail),
            });
        }
        checksums[usize::from(page)] = file.checksum(offset_of(page), &part);
        output.write_at(&part, offset_of(page)).expect(IN_MEMORY);
    }
}

fn passes_check(state: &Arc<dyn State>) -> bool {
    Arc::clone(state).check().step(usize::MAX).is_ok()
}

fn readers_find(state: &Arc<dyn State>, entries: &[(Bytes, Change)]) -> bool {
    let [forward, reverse] = [Direction::Forward, Direction::Reverse].map(|direction| {
        let mut cursor = Arc::clone(state).cursor((Bound::Unbounded, Bound::Unbounded), direction);
        std::iter::from_fn(|| cursor.next().ok()?).collect::<Vec<_>>()
    });
    let found = entries.iter().filter(|(key, change)| {
        let found = state.get(HashedKey::new(key));
        let ttl = |change: &Change| change.ttl(WallMillis::default());
        let omitted = state.get_omitting_value(HashedKey::new(key));
        found.is_ok_and(|found| found.as_ref() == Some(change))
            && omitted.is_ok_and(|found| found.as_ref().map(ttl) == Some(ttl(change)))
    });
    found.count() == entries.len() && forward == entries && reverse.iter().rev().eq(entries)
}

fn updated(state: Arc<dyn State>, output: Arc<dyn VfsFile>) -> Option<Arc<dyn State>> {
    let deleted = RangeSet::new([(Bytes::from_static(b"c"), Bytes::from_static(b"l"))]);
    let mut update = state.update(output, deleted);
    update.apply(b"", Kind::Delete, b"").ok()?;
    update.apply(b"d", Kind::Put, &[1; 5000]).ok()?;
    update.apply(b"t", Kind::Put, &[2; 3000]).ok()?;
    update.finish().ok()
}
