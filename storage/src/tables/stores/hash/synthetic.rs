//! Stores with arbitrary contents and valid checksums, for fuzzers and tests.

use super::extent::Extent;
use super::record::{renew_checksum, toggle_mask};
use super::space::PAGE_BYTES;
use crate::base::codec::{Reader, index, long, short};
use crate::tables::stores::{DATA_START, Root, StoreFile};

/// The bytes of `file` after its header, and their root in edition 1. They begin with `data`,
/// and the map is `block`. Each live record that has possible lengths gets a valid check.
pub(crate) fn store(file: &StoreFile, block: &[u8], data: &[u8]) -> (Vec<u8>, Root) {
    let mut bytes = data.to_vec();
    bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
    let (mut reader, mut entries) = (Reader::new(block), 0);
    while let Ok(entry) = Extent::decode(&mut reader) {
        let Some(extent) = entry else { continue };
        entries += long(extent.live_count());
        let start = extent.offset.wrapping_sub(DATA_START);
        if start.saturating_add(long(extent.bytes())) > long(bytes.len()) {
            continue;
        }
        for slot in extent.live_slots() {
            let record = &mut bytes[index(start)..][extent.slot_range(slot)];
            renew_checksum(record);
            toggle_mask(record, extent.mask(slot));
        }
    }
    let directory = append(file, &mut bytes, block);
    let detail = append(file, &mut bytes, &directory);
    append(file, &mut bytes, &directory);
    let file_bytes = DATA_START + long(bytes.len());
    let root = Root {
        edition: 1,
        file_bytes,
        used_bytes: file_bytes,
        entries,
        detail: detail.into(),
    };
    (bytes, root)
}

/// Appends `part` in whole pages, and returns the reference to it.
fn append(file: &StoreFile, bytes: &mut Vec<u8>, part: &[u8]) -> Vec<u8> {
    let offset = DATA_START + long(bytes.len());
    bytes.extend_from_slice(part);
    bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
    let (length, check) = (short(part.len()), file.checksum(offset, part));
    [
        &offset.to_le_bytes()[..],
        &length.to_le_bytes(),
        &check.to_le_bytes(),
    ]
    .concat()
}
