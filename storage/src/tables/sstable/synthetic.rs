//! Wraps fuzzer input in a table with valid checksums, so that it reaches the decoders.

use std::convert::Infallible;

use bytes::Bytes;

use super::format::{Compression, Footer, SstableFormat, append_block};
use super::index::{IndexBuilder, IndexLimits};
use super::properties::{Birth, Properties};
use crate::base::codec::long;
use crate::disk::salt::Salt;
use crate::entries::internal_key::Trailer;
use crate::entries::sequence_number::SequenceNumber;

/// Sorts after all keys of interest.
const LAST_KEY: &[u8] = &[0xFF; 16];

/// A table with the single block `data`, `filter` if not empty, and `index` or else a valid one.
pub(crate) fn table(birth: Birth, data: &[u8], filter: &[u8], index: Option<&[u8]>) -> Vec<u8> {
    let salt = Salt::new(birth.origin, birth.number);
    let mut file = Vec::new();
    let mut append = |payload: &[u8]| {
        let offset = long(file.len());
        append_block(&mut file, payload, offset, salt, Compression::None)
    };
    let data = append(data);
    let filter = (!filter.is_empty()).then(|| append(filter));
    let mut builder = IndexBuilder::default();
    builder.add((LAST_KEY, Trailer::AFTER_ALL), None, data);
    let limits = IndexLimits {
        single_bytes_max: usize::MAX,
        partition_bytes_target: usize::MAX,
    };
    let Ok((index, two_level_index)) = builder.finish(limits, |block| {
        Ok::<_, Infallible>(append(index.unwrap_or(block)))
    });
    let properties = Properties {
        entry_count: 1,
        user_key_count: 1,
        data_block_count: 1,
        sequence_min: SequenceNumber::ZERO,
        sequence_max: SequenceNumber::MAX,
        largest: Bytes::from_static(LAST_KEY),
        expires: true,
        ..Properties::empty(birth)
    };
    let footer = Footer {
        properties: append(&properties.encode()),
        index,
        filter,
        salt,
        two_level_index,
        format: SstableFormat::V2,
    };
    file.extend_from_slice(&footer.encode());
    file
}
