//! The encoding of table metadata in the manifest and in snapshot descriptions.

use bytes::Bytes;

use crate::base::codec::{Reader, push_bytes32};
use crate::base::limits::KEY_BYTES_MAX;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::Birth;
use crate::tables::table::TableMeta;

pub(crate) fn encode_table(out: &mut Vec<u8>, table: &TableMeta) {
    let mut number = |number: u64| out.extend_from_slice(&number.to_le_bytes());
    number(table.number.get());
    number(table.bytes);
    number(table.hash);
    number(table.birth.number.get());
    number(table.sequence_min.get());
    number(table.sequence_max.get());
    number(table.entries);
    number(table.tombstones);
    number(table.epoch);
    out.extend_from_slice(table.birth.origin.as_bytes());
    push_bytes32(out, &table.smallest);
    push_bytes32(out, &table.largest);
}

/// Decodes one table. Returns `None` if it is truncated or inconsistent.
pub(crate) fn decode_table(reader: &mut Reader<'_>) -> Option<TableMeta> {
    let (number, bytes, hash) = (reader.u64()?, reader.u64()?, reader.u64()?);
    let born_number = reader.u64()?;
    let (sequence_min, sequence_max) = (reader.u64()?, reader.u64()?);
    let (entries, tombstones, epoch) = (reader.u64()?, reader.u64()?, reader.u64()?);
    let origin = DatabaseId::from_bytes(reader.array()?);
    // A deleted range may start at the successor of a maximum-length key.
    let smallest = reader.bytes32(KEY_BYTES_MAX + 1)?;
    let largest = reader.bytes32(KEY_BYTES_MAX + 1)?;
    let ordered = smallest <= largest && sequence_min <= sequence_max;
    let counted = entries > 0 && tombstones <= entries && epoch < EPOCH_MAX;
    if !ordered || !counted {
        return None;
    }
    Some(TableMeta {
        number: FileNumber::from_encoded(number)?,
        bytes,
        hash,
        birth: Birth {
            origin,
            number: FileNumber::from_encoded(born_number)?,
        },
        smallest: Bytes::copy_from_slice(smallest),
        largest: Bytes::copy_from_slice(largest),
        sequence_min: SequenceNumber::from_encoded(sequence_min)?,
        sequence_max: SequenceNumber::from_encoded(sequence_max)?,
        entries,
        tombstones,
        epoch,
    })
}

/// Above any real flush count, and low enough that additions cannot overflow.
const EPOCH_MAX: u64 = 1 << 62;
