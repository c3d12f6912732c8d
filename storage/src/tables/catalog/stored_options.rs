//! The options of a keyspace inside the engine. They are stored with it and sent with its snapshots.
//!
//! The encoding is versioned bincode: this rarely read metadata grows field by field, and the
//! decoder's memory use is bounded.

use super::CompactionStyle;
use crate::base::codec::index;
use crate::base::error::{StorageError, check_size};
use crate::base::kind::KeyspaceKind;
use crate::tables::sstable::{Compression, FilterKind, SstableOptions};
use crate::tables::stores::StoreKind;

/// [`KeyspaceOptions`](super::KeyspaceOptions) with the kind as a field of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredOptions {
    pub(crate) kind: KeyspaceKind,
    pub(crate) is_logged: bool,
    pub(crate) compaction: CompactionStyle,
    pub(crate) block_bytes: u32,
    pub(crate) compressed: bool,
    /// 0 unless the kind is LSM.
    pub(crate) filter_bits_per_key: u8,
}

/// The stored form is a version, then [`Tables`]. This one is a leveled, unlogged keyspace.
const V1: u32 = 0;
/// In this version [`Kind`] follows.
const V2: u32 = 1;
/// In this version the number of a [`StoreKind`] follows that.
const V3: u32 = 2;

/// `block_bytes`, `compressed` and `filter_bits_per_key`.
type Tables = (u32, bool, u8);

/// Whether the keyspace is logged, and whether it is size-tiered.
type Kind = (bool, bool);

/// Larger blocks would take the part of the cache that is meant for large values.
const BLOCK_BYTES_MAX: usize = 256 * 1024;
/// More bits do not help.
const FILTER_BITS_MAX: u8 = 20;

const LIMIT: usize = StoredOptions::ENCODED_BYTES_MAX;

type Config = bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Fixint,
    bincode::config::Limit<LIMIT>,
>;

const CONFIG: Config = bincode::config::standard()
    .with_little_endian()
    .with_fixed_int_encoding()
    .with_limit::<LIMIT>();

impl StoredOptions {
    /// Ten times the current encoded size.
    pub(crate) const ENCODED_BYTES_MAX: usize = 256;

    pub(crate) fn kind(self) -> KeyspaceKind {
        self.kind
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
        let bits = usize::from(self.filter_bits_per_key);
        check_size("filter bits per key", bits, usize::from(FILTER_BITS_MAX))
    }

    /// Fails unless a state with these options can be installed in a keyspace of `kind`.
    pub(crate) fn check_replaces(self, kind: KeyspaceKind) -> Result<(), StorageError> {
        if self.kind == kind {
            return Ok(());
        }
        let operation = "snapshots of another kind";
        Err(StorageError::Unsupported { kind, operation })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let tables: Tables = (self.block_bytes, self.compressed, self.filter_bits_per_key);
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
        let kind = match (version, filter_bits_per_key) {
            (V3, 0) => StoreKind::from_number(decode_next(&mut bytes)?)?.of_keyspace(),
            (V1 | V2, _) => KeyspaceKind::Lsm,
            _ => return None,
        };
        let options = Self {
            kind,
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

    /// The writer options for a table in `level`.
    pub(crate) fn table(self, level: usize) -> SstableOptions {
        SstableOptions {
            block_bytes_target: index(u64::from(self.block_bytes)),
            compression: if self.compressed {
                Compression::Lz4
            } else {
                Compression::None
            },
            filter: match (self.filter_bits_per_key, level) {
                (0, _) => FilterKind::None,
                (bits, 0 | 1) => FilterKind::Bloom(bits),
                _ => FilterKind::Fuse,
            },
            hash_index: true,
            // The state of a node is unlogged, and keeps its indexes within the cache.
            keeps_short_index: self.is_logged,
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

    impl StoredOptions {
        pub(crate) fn unlogged() -> Self {
            crate::KeyspaceOptions::unlogged().stored()
        }
    }

    #[test]
    fn upper_levels_get_the_filter_that_is_built_fast_and_deeper_ones_the_small_one() {
        let filters = |bits| {
            let options = StoredOptions {
                filter_bits_per_key: bits,
                ..StoredOptions::unlogged()
            };
            [0, 1, 2, 6].map(|level| options.table(level).filter)
        };
        let (bloom, fuse) = (FilterKind::Bloom(12), FilterKind::Fuse);
        assert_eq!(filters(12), [bloom, bloom, fuse, fuse]);
        assert_eq!(filters(0), [FilterKind::None; 4]);
    }
}
