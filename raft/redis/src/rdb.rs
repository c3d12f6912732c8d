//! The RDB format of Redis and Valkey, as listed in `docs/formats/rdb.md`.
//!
//! ```text
//! RdbFile or DUMP payload --> Decoder --> Elements --> RESTORE or `kelp import`
//! DUMP --> Elements --> payload
//! state --> RdbWriter --> file
//! ```
//!
//! A value is read element by element, so memory holds one string or one packed node at a time.

mod bitmap;
mod checksum;
mod decoder;
mod dialect;
pub(crate) mod dump;
mod element;
mod encoder;
mod file;
mod image;
mod joined;
mod listpack;
mod lzf;
mod packed;
mod parts;
mod payload;
mod selection;
mod skipped;
mod split;
mod stream;
mod template;
mod value;
mod version;
mod writer;

use crate::table::commands;

pub use decoder::{Decoder, RdbError, unseal};
pub use dialect::{Dialect, LONG_STRING_PROPERTY, REVISION_PROPERTY};
pub use element::Element;
pub(crate) use encoder::put_length;
pub use encoder::{put_string, seal, seal_as};
pub use file::{NO_ARRAYS, NO_PATH_HASHES, RdbFile, Section};
pub use joined::JoinedFile;
pub use payload::encode_payload;
pub use selection::{DataKinds, Selection};
pub use split::{PAYLOAD_TOO_LARGE, PartCutter, bytes_of_one_part, split_payload};
pub use value::{Format, NO_MEMBER_TTLS};
pub use writer::{RdbOptions, RdbPiece, RdbTotals, RdbWriter};

pub(crate) use listpack::SizeForm;
pub(crate) use parts::{PAGE_COUNT, PIECE_BYTES};
pub(crate) use payload::{
    NO_STATISTICS, NODE_ENTRIES_MAX, put_id, put_node, put_producer, put_raw_id,
};

/// The opcode before the source of a function library.
pub(crate) const OPCODE_FUNCTION: u8 = 245;

commands! {
    Generic:
    "dump" 2 [ReadOnly] OneKey: Read, View => dump::dump, "2.6.0" "Returns a key's value in the RDB format.";
    "restore" -4 [Write DenyOom Dangerous] OneKey: Write, Staged => dump::restore, "2.6.0"
        "Creates a key from the result of DUMP." { staged_payload: () };
}

#[cfg(test)]
mod tests;
