//! Keyspace options, which are stored with the keyspace and sent with its snapshots.
//!
//! The encoding is versioned bincode: this rarely read metadata grows field by field, and the
//! decoder's memory use is bounded.

use crate::base::codec::index;
use crate::base::error::{StorageError, check_size};
use crate::base::kind::KeyspaceKind;
use crate::tables::sstable::{Compression, FilterKind, SstableFormat, SstableOptions};
use crate::tables::stores::StoreKind;

/// The compaction strategy of a keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompactionStyle {
    /// Each level is ten times as large as the one above: low read and space amplification.
    #[default]
    Leveled,
    /// A few sorted runs of growing size, merged when similar in size. Writes cost far less, but
    /// reads check more tables, and data takes up to twice its size (three times during a full
    /// merge). Suits write-heavy, rarely read data such as time series.
    SizeTiered,
}

/// Tunables of one keyspace, fixed when it is made. The default is an LSM keyspace. Of the fields,
/// only `is_logged` applies to [`tree`](Self::tree) and [`hash`](Self::hash) keyspaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyspaceOptions {
    /// Whether writes go to the write-ahead log. If not, a restart recovers only the flushed prefix
    /// of the writes, so the caller needs its own log. Default true.
    pub is_logged: bool,
    /// The compaction strategy.
    pub compaction: CompactionStyle,
    /// The length of data blocks before compression, from 1 byte to 256 KiB. Smaller ones favour single lookups,
    /// larger ones scans and compression. Default 4 KiB.
    pub block_bytes: u32,
    /// Whether blocks are compressed with LZ4 where that helps. Default true.
    pub compressed: bool,
    /// The size of the filters in the upper levels; 0 for none in any level, at most 20. Deeper levels take nine
    /// bits. Default 10. The kinds without filters keep their marker here: do not change it.
    pub filter_bits_per_key: u8,
}

/// The stored form is a version, then [`Tables`]. This one is a leveled, unlogged keyspace.
const V1: u32 = 0;
/// In this version [`Kind`] follows.
const V2: u32 = 1;
/// In this version the number of a [`StoreKind`] follows that.
const V3: u32 = 2;

/// The values of `filter_bits_per_key` that name a kind. A field of its own would break programs
/// that name all fields; see docs/adr/0030.
const TREE_MARKER: u8 = 201;
const HASH_MARKER: u8 = 202;

/// `block_bytes`, `compressed` and `filter_bits_per_key`.
type Tables = (u32, bool, u8);

/// Whether the keyspace is logged, and whether it is size-tiered.
type Kind = (bool, bool);

/// Larger blocks would take the part of the cache that is meant for large values.
const BLOCK_BYTES_MAX: usize = 256 * 1024;
/// More bits do not help.
const FILTER_BITS_MAX: u8 = 20;

const LIMIT: usize = KeyspaceOptions::ENCODED_BYTES_MAX;

type Config = bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Fixint,
    bincode::config::Limit<LIMIT>,
>;

const CONFIG: Config = bincode::config::standard()
    .with_little_endian()
    .with_fixed_int_encoding()
    .with_limit::<LIMIT>();

impl Default for KeyspaceOptions {
    fn default() -> Self {
        Self {
            is_logged: true,
            compaction: CompactionStyle::Leveled,
            block_bytes: 4096,
            compressed: true,
            filter_bits_per_key: 10,
        }
    }
}

impl From<KeyspaceKind> for KeyspaceOptions {
    /// The default options of a keyspace of `kind`.
    fn from(kind: KeyspaceKind) -> Self {
        let defaults = Self::default();
        let filter_bits_per_key = match kind {
            KeyspaceKind::Lsm => defaults.filter_bits_per_key,
            KeyspaceKind::Tree => TREE_MARKER,
            KeyspaceKind::Hash => HASH_MARKER,
        };
        Self {
            filter_bits_per_key,
            ..defaults
        }
    }
}

impl KeyspaceOptions {
    /// Ten times the current encoded size.
    pub(crate) const ENCODED_BYTES_MAX: usize = 256;

    /// The default options of an unlogged keyspace.
    pub fn unlogged() -> Self {
        Self {
            is_logged: false,
            ..Self::default()
        }
    }

    /// The options of a B+tree keyspace; see [`KeyspaceKind::Tree`].
    pub fn tree() -> Self {
        Self::from(KeyspaceKind::Tree)
    }

    /// The options of a hash keyspace; see [`KeyspaceKind::Hash`].
    pub fn hash() -> Self {
        Self::from(KeyspaceKind::Hash)
    }

    /// The kind of keyspace that these options create.
    pub fn kind(self) -> KeyspaceKind {
        match self.filter_bits_per_key {
            TREE_MARKER => KeyspaceKind::Tree,
            HASH_MARKER => KeyspaceKind::Hash,
            _ => KeyspaceKind::Lsm,
        }
    }

    /// Fails if an option is out of range.
    pub(crate) fn check(self) -> Result<(), StorageError> {
        let block_bytes = index(u64::from(self.block_bytes));
        if block_bytes == 0 || block_bytes > BLOCK_BYTES_MAX {
            return Err(StorageError::too_large(
                "block length",
                block_bytes,
                BLOCK_BYTES_MAX,
            ));
        }
        let bits = usize::from(self.filter_bits());
        check_size("filter bits per key", bits, usize::from(FILTER_BITS_MAX))
    }

    /// The size of filters, without the marker of a kind.
    fn filter_bits(self) -> u8 {
        match self.kind() {
            KeyspaceKind::Lsm => self.filter_bits_per_key,
            KeyspaceKind::Tree | KeyspaceKind::Hash => 0,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let tables: Tables = (self.block_bytes, self.compressed, self.filter_bits());
        let kind: Kind = (
            self.is_logged,
            self.compaction == CompactionStyle::SizeTiered,
        );
        let encoded = match (kind, StoreKind::of(self.kind())) {
            ((false, false), None) => bincode::encode_to_vec((V1, tables), CONFIG),
            (_, None) => bincode::encode_to_vec((V2, tables, kind), CONFIG),
            (_, Some(store)) => bincode::encode_to_vec((V3, tables, kind, store as u8), CONFIG),
        };
        encoded.expect("a few numbers have no form that cannot be written")
    }

    /// Returns `None` for damaged bytes, a newer version or an option out of range.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (version, tables): (u32, Tables) = decode_next(&mut bytes)?;
        let (block_bytes, compressed, filter_bits_per_key) = tables;
        let (is_logged, is_size_tiered): Kind = match version {
            V1 => (false, false),
            V2 | V3 => decode_next(&mut bytes)?,
            _ => return None,
        };
        let filter_bits_per_key = match (version, filter_bits_per_key) {
            (V3, 0) => {
                let store = StoreKind::from_number(decode_next(&mut bytes)?)?;
                Self::from(store.of_keyspace()).filter_bits_per_key
            }
            (V1 | V2, bits @ ..=FILTER_BITS_MAX) => bits,
            _ => return None,
        };
        let options = Self {
            is_logged,
            compaction: if is_size_tiered {
                CompactionStyle::SizeTiered
            } else {
                CompactionStyle::Leveled
            },
            block_bytes,
            compressed,
            filter_bits_per_key,
        };
        (bytes.is_empty() && options.check().is_ok()).then_some(options)
    }

    /// The writer options for a table of `format` in `level`.
    pub(crate) fn table(self, level: usize, format: SstableFormat) -> SstableOptions {
        SstableOptions {
            block_bytes_target: index(u64::from(self.block_bytes)),
            compression: if self.compressed {
                Compression::Lz4
            } else {
                Compression::None
            },
            filter: match (self.filter_bits_per_key, level, format) {
                (0, _, _) => FilterKind::None,
                (bits, 0 | 1, _) | (bits, _, SstableFormat::V1) => FilterKind::Bloom(bits),
                (_, _, SstableFormat::V2) => FilterKind::Fuse,
            },
            hash_index: format == SstableFormat::V2,
            ..SstableOptions::default()
        }
    }
}

/// Decodes a value from the front of `bytes` and moves past it.
fn decode_next<T: bincode::Decode<()>>(bytes: &mut &[u8]) -> Option<T> {
    let (value, read) = bincode::decode_from_slice(bytes, CONFIG).ok()?;
    *bytes = bytes.get(read..)?;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_levels_get_the_filter_that_is_built_fast_and_deeper_ones_the_small_one() {
        let filters = |bits, format| {
            let options = KeyspaceOptions {
                filter_bits_per_key: bits,
                ..KeyspaceOptions::default()
            };
            [0, 1, 2, 6].map(|level| options.table(level, format).filter)
        };
        let (bloom, fuse) = (FilterKind::Bloom(12), FilterKind::Fuse);
        assert_eq!(filters(12, SstableFormat::V2), [bloom, bloom, fuse, fuse]);
        assert_eq!(filters(12, SstableFormat::V1), [bloom; 4]);
        assert_eq!(filters(0, SstableFormat::V2), [FilterKind::None; 4]);
    }
}
