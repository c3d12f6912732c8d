//! The servers for which an RDB file is written (`docs/formats/rdb.md`).

use super::SizeForm;

/// The property with the highest revision of a shard, in decimal digits.
pub const REVISION_PROPERTY: &[u8] = b"kelp-revision";

/// In [`Dialect::Records`], the property before a long string. That string follows as a hash whose
/// fields are offsets, so that its reader needs neither its zeros nor all of it in memory.
pub const LONG_STRING_PROPERTY: &[u8] = b"kelp-long-string";

/// Who reads a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Version 11, for Redis 7.2 and later and for Valkey. Fields lose their TTL.
    #[default]
    Common,
    /// Version 12, for Redis 7.4 and later.
    Redis,
    /// Version 14, for Redis 8.8 and later.
    Redis8_8,
    /// Version 80, for Valkey 9 and later.
    Valkey,
    /// For `kelp export`, which makes lines of text from it. It has all 256 databases, and each shard
    /// writes a complete file.
    Records,
}

impl Dialect {
    pub(super) fn header(self) -> &'static [u8] {
        match self {
            Self::Common => b"REDIS0011",
            Self::Redis | Self::Records => b"REDIS0012",
            // Releases that have gone back to padded sizes convert the shortest ones of this version.
            Self::Redis8_8 => b"REDIS0014",
            Self::Valkey => b"VALKEY080",
        }
    }

    pub(crate) fn size_form(self) -> SizeForm {
        match self {
            Self::Common | Self::Redis | Self::Records => SizeForm::Padded,
            Self::Redis8_8 | Self::Valkey => SizeForm::Shortest,
        }
    }
}
