//! The file layout of an sstable: block framing and the footer.
//!
//! Does no I/O and treats block contents as opaque. Format page: docs/formats/sstable.md.

use crate::base::codec::{Reader, index, long, push_varint, short};
use crate::disk::salt::Salt;

/// The table format version. A table has the lowest that can hold its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SstableFormat {
    /// Without range deletes and expiring values.
    V1,
    /// Adds a hash index to blocks, and smaller filters for deep levels.
    V2,
}

/// The footer, the last bytes of every file.
pub(crate) const FOOTER_BYTES: usize = 64;

/// The compression type and checksum that follow a block's payload.
pub(super) const BLOCK_TRAILER_BYTES: usize = 1 + 4;

/// The block size limit, compressed or not, which also bounds allocations. It fits the largest
/// possible value plus its key and overhead.
pub(super) const BLOCK_BYTES_MAX: usize = (1 << 30) + (1 << 20);

const MAGIC: u64 = u64::from_le_bytes(*b"KELPSST\n");
const FOOTER_CHECKED_BYTES: usize = 52;
const CHECK_CRC32: u8 = 1;
const FLAG_TWO_LEVEL_INDEX: u8 = 1;

const RAW: u8 = 0;
const LZ4: u8 = 1;
/// The uncompressed length in front of compressed bytes.
const LZ4_LENGTH_BYTES: usize = 4;
/// No LZ4 stream grows by more than this factor.
const LZ4_GROWTH_MAX: usize = 255;

/// How blocks are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    /// With LZ4, where that saves at least an eighth.
    Lz4,
}

/// Where a block is: `length` bytes of payload from `offset` on, and then the trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handle {
    pub(super) offset: u64,
    pub(super) length: u32,
}

impl Handle {
    /// The first byte after the block, trailer included.
    pub(super) fn end(self) -> Option<u64> {
        let bytes = u64::from(self.length) + long(BLOCK_TRAILER_BYTES);
        self.offset.checked_add(bytes)
    }

    /// The length of the block with its trailer.
    pub(super) fn stored_bytes(self) -> usize {
        index(u64::from(self.length)) + BLOCK_TRAILER_BYTES
    }

    /// Encodes the handle as the value of an index entry.
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        push_varint(out, self.offset);
        push_varint(out, u64::from(self.length));
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let handle = Self {
            offset: reader.varint()?,
            length: reader.varint()?.try_into().ok()?,
        };
        let bounded = index(u64::from(handle.length)) <= BLOCK_BYTES_MAX;
        (bounded && reader.rest().is_empty()).then_some(handle)
    }
}

/// Appends `payload` as the block at file offset `offset`, and returns its handle.
pub(super) fn append_block(
    out: &mut Vec<u8>,
    payload: &[u8],
    offset: u64,
    salt: Salt,
    compression: Compression,
) -> Handle {
    let start = out.len();
    let kind = match compression {
        Compression::Lz4 if append_compressed(out, payload) => LZ4,
        _ => {
            out.extend_from_slice(payload);
            RAW
        }
    };
    let length = short(out.len() - start);
    out.push(kind);
    let check = salt.apply(crc32fast::hash(&out[start..]), offset);
    out.extend_from_slice(&check.to_le_bytes());
    Handle { offset, length }
}

/// Ends the uncompressed block at file offset `offset`, whose payload was given to `check`.
pub(super) fn append_raw_trailer(
    out: &mut Vec<u8>,
    mut check: crc32fast::Hasher,
    offset: u64,
    salt: Salt,
) {
    check.update(&[RAW]);
    out.push(RAW);
    out.extend_from_slice(&salt.apply(check.finalize(), offset).to_le_bytes());
}

/// Appends `payload` compressed, or nothing when that does not save an eighth.
fn append_compressed(out: &mut Vec<u8>, payload: &[u8]) -> bool {
    let start = out.len();
    let bound = lz4_flex::block::get_maximum_output_size(payload.len());
    out.resize(start + LZ4_LENGTH_BYTES + bound, 0);
    let (length, compressed) = out[start..].split_at_mut(LZ4_LENGTH_BYTES);
    length.copy_from_slice(&short(payload.len()).to_le_bytes());
    let written = lz4_flex::block::compress_into(payload, compressed).unwrap_or(bound);
    let length = LZ4_LENGTH_BYTES + written;
    let worth_it = length <= payload.len() - payload.len() / 8;
    out.truncate(if worth_it { start + length } else { start });
    worth_it
}

/// Verifies and decompresses `stored`, a block with its trailer read from `offset`.
pub(super) fn open_block(
    mut stored: Vec<u8>,
    offset: u64,
    salt: Salt,
) -> Result<Vec<u8>, &'static str> {
    let (checked, check) = stored.split_last_chunk().ok_or("a block is cut off")?;
    if salt.apply(crc32fast::hash(checked), offset) != u32::from_le_bytes(*check) {
        return Err("a block does not match its check");
    }
    let (&kind, payload) = checked.split_last().ok_or("a block is cut off")?;
    match kind {
        RAW => {
            stored.truncate(payload.len());
            Ok(stored)
        }
        LZ4 => decompress(payload).ok_or("a block cannot be decompressed"),
        _ => Err("a block is compressed in an unknown way"),
    }
}

/// The length that `stored`, a block with its trailer, claims to have after [`open_block`].
pub(super) fn opened_bytes(stored: &[u8]) -> Option<usize> {
    let (payload, [kind, ..]) = stored.split_last_chunk::<BLOCK_TRAILER_BYTES>()?;
    if *kind != LZ4 {
        return Some(payload.len());
    }
    usize::try_from(u32::from_le_bytes(*payload.first_chunk()?)).ok()
}

fn decompress(payload: &[u8]) -> Option<Vec<u8>> {
    let (length, compressed) = payload.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    if length > BLOCK_BYTES_MAX || length / LZ4_GROWTH_MAX > compressed.len() {
        return None;
    }
    let mut plain = vec![0; length];
    let written = lz4_flex::block::decompress_into(compressed, &mut plain).ok()?;
    (written == length).then_some(plain)
}

/// The end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) properties: Handle,
    pub(super) index: Handle,
    /// None when the table has no filter.
    pub(super) filter: Option<Handle>,
    pub(super) salt: Salt,
    /// Whether the index points to index partitions instead of data blocks.
    pub(super) two_level_index: bool,
    /// The oldest format that supports all features the table uses.
    pub(super) format: SstableFormat,
}

/// Why bytes are not a footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FooterFault {
    Damaged(&'static str),
    Newer(u16),
}

impl SstableFormat {
    /// The newest readable format.
    pub(super) const NEWEST: Self = Self::V2;

    /// The version number stored in the footer.
    pub(super) const fn version(self) -> u16 {
        match self {
            Self::V1 => 1,
            Self::V2 => 2,
        }
    }
}

impl Footer {
    pub(super) fn encode(&self) -> [u8; FOOTER_BYTES] {
        let nothing = Handle {
            offset: 0,
            length: 0,
        };
        let flags = if self.two_level_index {
            FLAG_TWO_LEVEL_INDEX
        } else {
            0
        };
        let mut bytes = [0; FOOTER_BYTES];
        let handles = [self.properties, self.index, self.filter.unwrap_or(nothing)];
        for (handle, field) in handles.into_iter().zip(bytes.as_chunks_mut::<12>().0) {
            field[..8].copy_from_slice(&handle.offset.to_le_bytes());
            field[8..].copy_from_slice(&handle.length.to_le_bytes());
        }
        bytes[36..40].copy_from_slice(&self.salt.get().to_le_bytes());
        bytes[40..42].copy_from_slice(&self.format.version().to_le_bytes());
        bytes[42] = CHECK_CRC32;
        bytes[43] = flags;
        let check = crc32fast::hash(&bytes[..FOOTER_CHECKED_BYTES]);
        bytes[52..56].copy_from_slice(&check.to_le_bytes());
        bytes[56..].copy_from_slice(&MAGIC.to_le_bytes());
        bytes
    }

    /// Decodes the footer of a file of `file_bytes`, and checks that its handles are in order.
    pub(super) fn decode(bytes: &[u8; FOOTER_BYTES], file_bytes: u64) -> Result<Self, FooterFault> {
        let damaged = FooterFault::Damaged;
        let (content, tail) = bytes.split_at(FOOTER_CHECKED_BYTES);
        let mut tail = Reader::new(tail);
        let (check, magic) = (tail.u32(), tail.u64());
        if magic != Some(MAGIC) {
            return Err(damaged("the file does not end like an sstable"));
        }
        if check != Some(crc32fast::hash(content)) {
            return Err(damaged("the footer does not match its check"));
        }
        let (footer, version, check_kind, flags) =
            Self::decode_fields(Reader::new(content)).ok_or(damaged("the footer is cut off"))?;
        if version > SstableFormat::NEWEST.version() {
            return Err(FooterFault::Newer(version));
        }
        if check_kind != CHECK_CRC32 || flags & !FLAG_TWO_LEVEL_INDEX != 0 {
            return Err(damaged("the footer has unknown flags"));
        }
        if !footer.is_in_order(file_bytes) {
            return Err(damaged("the footer names blocks outside of the file"));
        }
        Ok(footer)
    }

    fn decode_fields(mut reader: Reader<'_>) -> Option<(Self, u16, u8, u8)> {
        let mut handle = || {
            Some(Handle {
                offset: reader.u64()?,
                length: reader.u32()?,
            })
        };
        let (properties, index, filter) = (handle()?, handle()?, handle()?);
        let salt = Salt::from_number(reader.u32()?);
        let (version, check_kind, flags) = (reader.u16()?, reader.u8()?, reader.u8()?);
        let footer = Self {
            properties,
            index,
            filter: (filter.length > 0).then_some(filter),
            salt,
            two_level_index: flags & FLAG_TWO_LEVEL_INDEX != 0,
            format: if version < SstableFormat::V2.version() {
                SstableFormat::V1
            } else {
                SstableFormat::V2
            },
        };
        Some((footer, version, check_kind, flags))
    }

    /// Filter, index, properties, footer; each ends where the next one starts, but partitions of
    /// the index may lie between filter and index.
    fn is_in_order(&self, file_bytes: u64) -> bool {
        let blocks = [Some(self.properties), Some(self.index), self.filter];
        let bounded = |handle: Handle| index(u64::from(handle.length)) <= BLOCK_BYTES_MAX;
        let filter_end = self.filter.map_or(Some(0), Handle::end);
        blocks.into_iter().flatten().all(bounded)
            && filter_end.is_some_and(|end| end <= self.index.offset)
            && self.index.end() == Some(self.properties.offset)
            && self.properties.end() == file_bytes.checked_sub(long(FOOTER_BYTES))
    }
}

#[cfg(test)]
mod tests;
