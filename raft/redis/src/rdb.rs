//! The RDB format of Redis and Valkey.

mod checksum;
mod decoder;
mod encoder;
mod lzf;

use crate::table::commands;

pub use decoder::{Decoder, RdbError, unseal};
pub use encoder::{put_length, put_string, seal};

/// The opcode before the source of a function library.
pub const OPCODE_FUNCTION: u8 = 245;

commands! {
    "generic":
}
