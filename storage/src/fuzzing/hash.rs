//! Entry points for the hash store.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;

use super::{IN_MEMORY, store_file};
use crate::base::codec::{Reader, long};
use crate::base::direction::Direction;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::stores::{DATA_START, Root, Salvaged, StoreFile, StoreKind, hash};

/// Opens a hash store. The input is the edition, the count of entries and the detail of the
/// root, and then the pages after the header.
pub fn hash_store(bytes: &[u8]) {
    let mut reader = Reader::new(bytes);
    let (Some(edition), Some(entries), Some(detail)) =
        (reader.u32(), reader.u64(), reader.take(16))
    else {
        return;
    };
    let mut pages = reader.rest().to_vec();
    pages.resize(pages.len().next_multiple_of(4096), 0);
    let root = Root {
        edition: u64::from(edition),
        file_bytes: DATA_START + long(pages.len()),
        entries,
        detail: Bytes::copy_from_slice(detail),
        ..Root::EMPTY
    };
    exercise(&store_file(StoreKind::Hash, 0), &pages, &root);
}

/// Opens a hash store whose checksums are all valid. The input is one byte with the length of a
/// block of the map, that block, and the pages of the extents.
pub fn hash_store_resealed(bytes: &[u8]) {
    resealed(bytes);
}

fn resealed(bytes: &[u8]) -> Option<u64> {
    let (length, rest) = bytes.split_first()?;
    let (block, data) = rest.split_at_checked(usize::from(*length))?;
    let file = store_file(StoreKind::Hash, 0);
    let (pages, root) = hash::synthetic::store(&file, block, data);
    exercise(&file, &pages, &root)
}

/// A store that opens must be consistent and take an update. Returns its count of entries.
fn exercise(file: &Arc<StoreFile>, pages: &[u8], root: &Root) -> Option<u64> {
    let output = file.create().expect(IN_MEMORY);
    output.write_at(pages, DATA_START).expect(IN_MEMORY);
    let mut salvaged = Vec::new();
    hash::salvage(file, root, &mut |found| {
        if let Salvaged::Entry(key, change) = found {
            salvaged.push((key, change));
        }
        ControlFlow::Continue(())
    });
    let state = hash::open(Arc::clone(file), root.clone()).ok()?;
    // The first lookup verifies all keys, and a walk all values.
    state.get(HashedKey::new(b"")).ok()?;
    let all = || (Bound::Unbounded, Bound::Unbounded);
    let mut walk = Arc::clone(&state).cursor(all(), Direction::Forward);
    while walk.advance().ok()? {}
    assert_eq!(long(salvaged.len()), root.entries);
    // The open does not read the second copy of the directory, so this may fail.
    let _ = Arc::clone(&state).check().step(usize::MAX);

    let mut cursor = Arc::clone(&state).cursor(all(), Direction::Forward);
    let mut update = Arc::clone(&state).update(output, RangeSet::default());
    for (position, entry) in salvaged.into_iter().enumerate() {
        let found = state.get(HashedKey::new(&entry.0));
        assert_eq!(found.expect("it was verified").as_ref(), Some(&entry.1));
        if let Some(kind) = [Kind::Put, Kind::Delete].get(position % 3) {
            let applied = update.apply(&entry.0, *kind, &[]);
            applied.expect("it was verified");
        }
        assert_eq!(cursor.next().expect("it was verified"), Some(entry));
    }
    let next = update.finish().expect("it was verified");
    let reopened = hash::open(Arc::clone(file), next.root().clone());
    assert!(reopened.is_ok(), "an update leaves a valid store");
    Some(root.entries)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::golden;

    /// An extent of three slots of 16 bytes at offset 4096, with the live slots `live`.
    fn extent(live: u8) -> Vec<u8> {
        [&[16, 3, 0x80, 0x20, 1][..], b"the salt", &[live]].concat()
    }

    /// Records with the keys `a`, `b` and `a`.
    fn input(block: &[u8]) -> Vec<u8> {
        let slots = [
            *b"....\x02\x01a1........",
            *b"....\x03\x09b--time--2",
            *b"....\x02\x01a3........",
        ];
        let length = u8::try_from(block.len()).unwrap();
        [&[length], block, slots.as_flattened()].concat()
    }

    #[test]
    fn a_made_up_store_opens_unless_it_contradicts_itself() {
        golden::check("hash_seed.bin", &input(&extent(0b011)));
        assert_eq!(resealed(&input(&extent(0b011))), Some(2));
        assert_eq!(resealed(&input(&extent(0b110))), Some(2));
        assert_eq!(resealed(&input(&[])), Some(0));
        let page_twice = [extent(0b001), extent(0b010)].concat();
        let too_many = [vec![0; 32], extent(0b001)].concat();
        let (key_twice, no_record, stray_bit) = (extent(0b101), extent(0), extent(0b1001));
        for block in [page_twice, too_many, key_twice, no_record, stray_bit] {
            assert_eq!(resealed(&input(&block)), None, "{block:?}");
        }
    }

    proptest! {
        #[test]
        fn changed_bytes_with_valid_checksums_never_panic(
            changes in vec((0..56_usize, prop_oneof![0..20_u8, any::<u8>()]), 1..4),
        ) {
            let mut bytes = input(&extent(0b011));
            for (position, byte) in changes {
                bytes[position] = byte;
            }
            hash_store_resealed(&bytes);
            hash_store(&bytes);
        }
    }
}
