//! Index entries that describe a block with one large value, so that reads of keys can skip it.
//!
//! In a table with one version of each key, an ordinary separator has [`Trailer::AFTER_ALL`]. Three
//! other trailers mark a separator that holds the key: alone, with the expiry time, or with the head
//! of the value. It still sorts between its block and the next, so every release reads the table.
//! Format page: docs/formats/sstable.md.

use bytes::Bytes;

use super::block::{Block, BlockBuilder};
use crate::entries::expiring::TIME_BYTES;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::sequence_number::SequenceNumber;

/// A shorter value costs no more to read than a usual block.
const VALUE_BYTES_MIN: usize = 4 << 10;

/// Heads are for scans, which read a block for each value from half the usual block size on.
const VALUE_WITH_HEAD_BYTES_MIN: usize = 2 << 10;

/// The key is repeated in the index only if the value is this many times as long.
const VALUE_FACTOR_MIN: usize = 16;

/// A partition of the index holds several keys of this length, so the root in memory stays small.
const KEY_BYTES_MAX: usize = 1 << 10;

/// The sequence numbers that mark a separator.
const PLAIN: SequenceNumber = SequenceNumber::ZERO;
const EXPIRING: SequenceNumber = SequenceNumber::new(1);
const WITH_HEAD: SequenceNumber = SequenceNumber::new(2);

/// The separator for a block that has only this version, if its value is large. It can be used only
/// if it is below the next key.
pub(super) fn separator(
    key: &[u8],
    kind: Kind,
    value: &[u8],
    head_bytes: u8,
) -> Option<(Vec<u8>, Trailer)> {
    let has_head = head_bytes > 0 && kind == Kind::Put;
    let bytes_min = if has_head {
        VALUE_WITH_HEAD_BYTES_MIN
    } else {
        VALUE_BYTES_MIN
    };
    if value.len() < bytes_min.max(key.len() * VALUE_FACTOR_MIN) || key.len() > KEY_BYTES_MAX {
        return None;
    }
    let (key, mark) = match kind {
        Kind::Put if has_head => {
            let head = &value[..usize::from(head_bytes)];
            ([key, &[0], head, &[head_bytes]].concat(), WITH_HEAD)
        }
        Kind::Put => (key.to_vec(), PLAIN),
        Kind::PutUntil => ([key, &[0], &value[..TIME_BYTES]].concat(), EXPIRING),
        Kind::Delete => return None,
    };
    Some((key, Trailer::new(mark, Kind::Put)))
}

/// The block that a marked separator describes, with `sequence` and the first `head_bytes` of the
/// value. `None` if it does not have that many.
pub(super) fn block(
    separator: &[u8],
    mark: Trailer,
    sequence: SequenceNumber,
    head_bytes: u8,
) -> Option<Block> {
    let (key, kind, value) = match (mark.kind(), mark.sequence()) {
        (Kind::Put, PLAIN) if head_bytes == 0 => (separator, Kind::Put, &[][..]),
        (Kind::Put, EXPIRING) if head_bytes == 0 => {
            let (rest, time) = separator.split_last_chunk::<TIME_BYTES>()?;
            (rest.strip_suffix(&[0])?, Kind::PutUntil, &time[..])
        }
        (Kind::Put, WITH_HEAD) => {
            let (length, rest) = separator.split_last()?;
            let (rest, head) = rest.split_at(rest.len().checked_sub(usize::from(*length))?);
            let head = head.get(..usize::from(head_bytes))?;
            (rest.strip_suffix(&[0])?, Kind::Put, head)
        }
        _ => return None,
    };
    let mut builder = BlockBuilder::default();
    builder.add(key, Trailer::new(sequence, kind), value);
    let block = Block::decode(builder.finish(Bytes::copy_from_slice));
    Some(block.expect("it was just built"))
}
