//! The bytes of a write-ahead log file: header, frames, record headers.
//!
//! Pure encoding and decoding; format page: docs/formats/wal.md. Frame and record checksums are
//! salted with database, file and offset, so that misplaced data fails verification.

use crc32fast::Hasher;
use kelp_seams::mutant;

use super::buffer::WriteBuffer;
use crate::base::codec::{FormatFault, Reader, decode_checked, index, long, short};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;

/// The file header; the first frame follows it.
pub(crate) const FILE_HEADER_BYTES: usize = 64;
/// The header of a frame; frames start at multiples of [`ALIGNMENT`].
pub(crate) const FRAME_HEADER_BYTES: usize = 40;
/// The header of a record in a frame's body.
pub(crate) const RECORD_HEADER_BYTES: usize = 8;
/// Frames and records start at multiples of this, so that frames can be found again by scanning.
pub(crate) const ALIGNMENT: usize = 8;
/// Target size of a frame body; a larger record gets its own frame. Large enough to amortize the
/// 40-byte header, small enough that a damaged frame loses little.
pub(crate) const FRAME_BODY_BYTES_TARGET: usize = 1 << 20;
/// Alignment of a witness frame: the largest unit that a drive writes or loses at once.
pub(crate) const WITNESS_ALIGNMENT: u64 = 4096;
/// The largest body in a file below [`VERSION`].
const FRAME_BODY_BYTES_MAX: usize = 16 << 20;
/// The largest body, and so the largest allocation that a file on the disk can ask for.
pub(crate) const LARGE_FRAME_BODY_BYTES_MAX: usize = 40 << 20;
/// The largest record payload, unless it is a large entry.
pub(crate) const RECORD_BYTES_MAX: usize = FRAME_BODY_BYTES_MAX - RECORD_HEADER_BYTES;
/// The record of the largest entry.
pub(crate) const LARGE_RECORD_BYTES_MAX: usize = LARGE_FRAME_BODY_BYTES_MAX - RECORD_HEADER_BYTES;
/// Above any real record count, and low enough that additions cannot overflow.
const RECORD_SEQUENCE_MAX: u64 = 1 << 62;
/// The newest version of the format: that of files with a record over [`RECORD_BYTES_MAX`].
pub(crate) const VERSION: u16 = 3;
/// The version of other files with split batches.
pub(crate) const SPLIT_VERSION: u16 = 2;
/// The version of files without split batches, which older releases can read.
pub(crate) const FIRST_VERSION: u16 = 1;

const FILE_MAGIC: u32 = u32::from_le_bytes(*b"KWAL");
const FRAME_MAGIC: u32 = u32::from_le_bytes(*b"KFRM");
const FLAG_PREDECESSOR_DURABLE: u8 = 1;

const _: () = assert!(FILE_HEADER_BYTES.is_multiple_of(ALIGNMENT));
const _: () = assert!(FRAME_HEADER_BYTES.is_multiple_of(ALIGNMENT));
const _: () = assert!(RECORD_HEADER_BYTES.is_multiple_of(ALIGNMENT));

/// Rounds a length up to the alignment.
pub(crate) const fn padded(length: usize) -> usize {
    length.next_multiple_of(ALIGNMENT)
}

/// The previous file, as recorded in a file header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    pub(crate) number: FileNumber,
    /// Its length up to the end of its seal.
    pub(crate) length: u64,
    /// The sequence of its last record; 0 when there was never any.
    pub(crate) last_sequence: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileHeader {
    pub(crate) number: FileNumber,
    pub(crate) database: DatabaseId,
    /// None in the first file of a database.
    pub(crate) predecessor: Option<Predecessor>,
}

impl FileHeader {
    /// The sequence of the first record in the file.
    pub(crate) fn first_sequence(&self) -> u64 {
        self.predecessor.map_or(0, |known| known.last_sequence) + 1
    }

    /// The header of a file of `version`.
    pub(crate) fn encode(&self, version: u16) -> [u8; FILE_HEADER_BYTES] {
        let none = Predecessor {
            number: FileNumber::new(0),
            length: 0,
            last_sequence: 0,
        };
        let predecessor = self.predecessor.unwrap_or(none);
        let mut bytes = [0; FILE_HEADER_BYTES];
        bytes[0..4].copy_from_slice(&FILE_MAGIC.to_le_bytes());
        bytes[4..6].copy_from_slice(&version.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.number.get().to_le_bytes());
        bytes[16..32].copy_from_slice(self.database.as_bytes());
        bytes[32..40].copy_from_slice(&predecessor.number.get().to_le_bytes());
        bytes[40..48].copy_from_slice(&predecessor.length.to_le_bytes());
        bytes[48..56].copy_from_slice(&predecessor.last_sequence.to_le_bytes());
        let check = crc32fast::hash(&bytes[..60]);
        bytes[60..].copy_from_slice(&check.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; FILE_HEADER_BYTES]) -> Result<Self, FormatFault> {
        decode_checked(bytes, FILE_MAGIC, 0..=VERSION, Self::decode_fields)
    }

    fn decode_fields(mut reader: Reader<'_>) -> Option<Self> {
        let _flags = reader.u16()?;
        let number = FileNumber::new(reader.u64()?);
        let database = DatabaseId::from_bytes(reader.array()?);
        let before = FileNumber::new(reader.u64()?);
        let (length, last_sequence) = (reader.u64()?, reader.u64()?);
        if last_sequence > RECORD_SEQUENCE_MAX {
            return None;
        }
        let predecessor = (before.get() != 0).then_some(Predecessor {
            number: before,
            length,
            last_sequence,
        });
        Some(Self {
            number,
            database,
            predecessor,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// Holds records, or none if it is a witness frame.
    Data,
    /// Nothing follows it in its file.
    Seal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub(crate) kind: FrameKind,
    pub(crate) body_bytes: u32,
    pub(crate) record_count: u32,
    /// The sequence of the first record, or of the next one when there is none.
    pub(crate) first_sequence: u64,
    /// Every byte of the file below this offset was durable when the frame was written.
    pub(crate) synced_upto: u64,
    /// The whole file before this one was durable when the frame was written.
    pub(crate) predecessor_durable: bool,
}

impl FrameHeader {
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(crate) fn encode(&self, salt: Salt, offset: u64) -> [u8; FRAME_HEADER_BYTES] {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        bytes[0..4].copy_from_slice(&FRAME_MAGIC.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.body_bytes.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.record_count.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.first_sequence.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.synced_upto.to_le_bytes());
        bytes[32] = match self.kind {
            FrameKind::Data => 1,
            FrameKind::Seal => 2,
        };
        bytes[33] = if self.predecessor_durable {
            FLAG_PREDECESSOR_DURABLE
        } else {
            0
        };
        let check = salt.apply(crc32fast::hash(&bytes[8..]), offset);
        bytes[4..8].copy_from_slice(&check.to_le_bytes());
        bytes
    }

    /// Decodes the header at the start of `bytes`, if it is valid for this file and offset.
    pub(crate) fn decode(bytes: &[u8], salt: Salt, offset: u64) -> Option<Self> {
        let mut reader = Reader::new(bytes.get(..FRAME_HEADER_BYTES)?);
        if reader.u32()? != FRAME_MAGIC {
            return None;
        }
        let check = reader.u32()?;
        if check != salt.apply(crc32fast::hash(reader.rest()), offset) {
            return None;
        }
        let (body_bytes, record_count) = (reader.u32()?, reader.u32()?);
        let (first_sequence, synced_upto) = (reader.u64()?, reader.u64()?);
        let kind = match reader.u8()? {
            1 => FrameKind::Data,
            2 => FrameKind::Seal,
            _ => return None,
        };
        let predecessor_durable = reader.u8()? & FLAG_PREDECESSOR_DURABLE != 0;
        Some(Self {
            kind,
            body_bytes,
            record_count,
            first_sequence,
            synced_upto,
            predecessor_durable,
        })
    }

    /// Whether `bytes` start with the frame magic; cheap enough to test at every offset.
    pub(crate) fn has_magic(bytes: &[u8]) -> bool {
        bytes.starts_with(&FRAME_MAGIC.to_le_bytes())
    }
}

/// Appends a record: header, payload, padding. `fill` appends the payload of `length` bytes and
/// returns its checksum. `offset` is the record's file offset.
#[inline]
pub(super) fn push_record(
    out: &mut WriteBuffer,
    length: usize,
    salt: Salt,
    offset: u64,
    fill: impl FnOnce(&mut WriteBuffer) -> u32,
) {
    let (header, end) = (out.own.len(), out.len() + RECORD_HEADER_BYTES + length);
    out.own.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    let check = salt.apply(fill(out), offset);
    assert_eq!(
        out.len(),
        end,
        "a record has another length than its header"
    );
    out.own[header..][..RECORD_HEADER_BYTES].copy_from_slice(&record_header(length, check));
    out.own.resize(out.own.len() + padded(length) - length, 0);
}

/// The header of a record whose payload has `length` bytes and the salted checksum `check`.
#[inline]
pub(super) fn record_header(length: usize, check: u32) -> [u8; RECORD_HEADER_BYTES] {
    (u64::from(check) << 32 | u64::from(short(length))).to_le_bytes()
}

/// The checksum of a payload in two parts.
pub(crate) fn record_check(parts: [&[u8]; 2]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(parts[0]);
    hasher.update(parts[1]);
    hasher.finalize()
}

/// The payload of the record at `position` of `body`, which starts at file offset `body_offset`.
/// `None` if its length or checksum is invalid.
pub(crate) fn record_at(
    body: &[u8],
    position: usize,
    salt: Salt,
    body_offset: u64,
) -> Option<&[u8]> {
    let mut reader = Reader::new(body.get(position..)?);
    let (length, check) = (reader.u32()?, reader.u32()?);
    let payload = reader.take(index(u64::from(length)))?;
    let expected = salt.apply(crc32fast::hash(payload), body_offset + long(position));
    let intact = check == expected || mutant!("accept_torn_tail");
    intact.then_some(payload)
}

#[cfg(test)]
mod tests;
