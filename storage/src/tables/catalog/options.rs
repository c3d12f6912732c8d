//! The options of a keyspace as the caller gives them. Only this file knows how they mark the kind.

use super::StoredOptions;
use crate::base::kind::KeyspaceKind;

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

/// The values of `filter_bits_per_key` that name a kind. A field of its own would break programs
/// that name all fields; see docs/adr/0030.
const TREE_MARKER: u8 = 201;
const HASH_MARKER: u8 = 202;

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

    pub(crate) fn stored(self) -> StoredOptions {
        let kind = self.kind();
        StoredOptions {
            kind,
            is_logged: self.is_logged,
            compaction: self.compaction,
            block_bytes: self.block_bytes,
            compressed: self.compressed,
            filter_bits_per_key: match kind {
                KeyspaceKind::Lsm => self.filter_bits_per_key,
                KeyspaceKind::Tree | KeyspaceKind::Hash => 0,
            },
        }
    }
}

impl StoredOptions {
    pub(crate) fn for_caller(self) -> KeyspaceOptions {
        let filter_bits_per_key = match self.kind {
            KeyspaceKind::Lsm => self.filter_bits_per_key,
            kind => KeyspaceOptions::from(kind).filter_bits_per_key,
        };
        KeyspaceOptions {
            is_logged: self.is_logged,
            compaction: self.compaction,
            block_bytes: self.block_bytes,
            compressed: self.compressed,
            filter_bits_per_key,
        }
    }
}
