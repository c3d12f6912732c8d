//! Reads an RDB file: its header, the sections, and the checksum at the end.

use std::io::Read;

use bytes::Bytes;

use super::decoder::{Decoder, RdbError, Result, VALKEY_VERSION, is_known, require};
use super::value::TYPE_MODULE;
use super::{Format, OPCODE_FUNCTION};
use crate::arguments::shown;

const OPCODE_MIN: u8 = 240;
const OPCODE_SLOT_SIZES: u8 = 244;
const OPCODE_MODULE: u8 = 247;
const OPCODE_IDLE_TIME: u8 = 248;
const OPCODE_FREQUENCY: u8 = 249;
pub(super) const OPCODE_PROPERTY: u8 = 250;
const OPCODE_DATABASE_SIZES: u8 = 251;
pub(super) const OPCODE_EXPIRY_MILLIS: u8 = 252;
const OPCODE_EXPIRY_SECONDS: u8 = 253;
pub(super) const OPCODE_DATABASE: u8 = 254;
pub(super) const OPCODE_END: u8 = 255;
/// The array of Redis 8.8, which Kelp does not have.
const TYPE_ARRAY: u8 = 28;
/// The first version with a checksum.
const CHECKSUM_VERSION: u16 = 5;

/// The name in [`Section::Module`] for an array. The name of a module's type has nine letters.
pub const ARRAY_TYPE_NAME: &str = "array";

/// An RDB file that is being read. Input after its end stays unread.
#[derive(Debug)]
pub struct RdbFile<R> {
    decoder: Decoder<R>,
    version: u16,
    database: u64,
}

/// One item of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Section {
    /// A key. The caller must read its value from [`RdbFile::decoder`] before the next section.
    Key {
        /// The user key.
        key: Bytes,
        /// When it expires, in Unix milliseconds.
        expires_at: Option<u64>,
        /// The encoding of its value.
        format: Format,
    },
    /// The source of a function library.
    Function(Bytes),
    /// The name and value of a property, such as `redis-ver`.
    Property(Bytes, Bytes),
    /// Data of a module or an array, which was skipped.
    Module {
        /// The name of the module's type, or [`ARRAY_TYPE_NAME`].
        name: String,
        /// The key, unless the data is global.
        key: Option<Bytes>,
    },
}

impl RdbFile<()> {
    /// The version of a file that starts with these bytes; `None` if it is not an RDB file.
    pub fn version_of(head: &[u8]) -> Option<u16> {
        let head = head.get(..9)?;
        let digits = head
            .strip_prefix(b"REDIS")
            .or_else(|| head.strip_prefix(b"VALKEY"))?;
        str::from_utf8(digits).ok()?.parse().ok()
    }
}

impl<R: Read> RdbFile<R> {
    /// Reads the header.
    pub fn open(input: R) -> Result<Self> {
        let mut decoder = Decoder::new(input, u64::MAX);
        let head: [u8; 9] = decoder.array()?;
        let version = RdbFile::version_of(&head).ok_or(RdbError::Malformed("RDB header"))?;
        if !is_known(version) || head.starts_with(b"VALKEY") != (version == VALKEY_VERSION) {
            return Err(RdbError::Unsupported(format!("RDB version {version}")));
        }
        Ok(Self {
            decoder,
            version,
            database: 0,
        })
    }

    /// The database of the last key.
    pub fn database(&self) -> u64 {
        self.database
    }

    /// The decoder, for the value of the last key.
    pub fn decoder(&mut self) -> &mut Decoder<R> {
        &mut self.decoder
    }

    /// The next section; `None` at the end of an intact file.
    pub fn next_section(&mut self) -> Result<Option<Section>> {
        let decoder = &mut self.decoder;
        let mut expires_at = None;
        let section = loop {
            match decoder.byte()? {
                OPCODE_DATABASE => self.database = decoder.length()?,
                OPCODE_EXPIRY_MILLIS => expires_at = decoder.time()?.or(Some(0)),
                OPCODE_EXPIRY_SECONDS => {
                    expires_at = Some(1_000 * u64::from(u32::from_le_bytes(decoder.array()?)));
                }
                OPCODE_FREQUENCY => _ = decoder.byte()?,
                OPCODE_IDLE_TIME => _ = decoder.length()?,
                OPCODE_DATABASE_SIZES => _ = (decoder.length()?, decoder.length()?),
                OPCODE_SLOT_SIZES => _ = (decoder.length()?, decoder.length()?, decoder.length()?),
                OPCODE_PROPERTY => break Section::Property(decoder.string()?, decoder.string()?),
                OPCODE_FUNCTION => break Section::Function(decoder.string()?),
                OPCODE_MODULE => {
                    let name = skip_module(decoder)?;
                    break Section::Module { name, key: None };
                }
                TYPE_MODULE => {
                    let (key, name) = (Some(decoder.string()?), skip_module(decoder)?);
                    break Section::Module { name, key };
                }
                TYPE_ARRAY if self.version != VALKEY_VERSION => {
                    let (key, name) = (Some(decoder.string()?), ARRAY_TYPE_NAME.to_owned());
                    skip_array(decoder)?;
                    break Section::Module { name, key };
                }
                OPCODE_END if self.version < CHECKSUM_VERSION => return Ok(None),
                OPCODE_END => {
                    let (computed, stated) =
                        (decoder.checksum, u64::from_le_bytes(decoder.array()?));
                    // `rdbchecksum no` writes zero.
                    return require(stated == computed || stated == 0, "checksum").map(|()| None);
                }
                number @ OPCODE_MIN.. => {
                    return Err(RdbError::Unsupported(format!("RDB opcode {number}")));
                }
                number => {
                    let key = decoder.string()?;
                    let format = decoder.format_of(number, self.version);
                    break Section::Key {
                        format: format.map_err(|error| naming_key(error, &key))?,
                        key,
                        expires_at,
                    };
                }
            }
        };
        Ok(Some(section))
    }
}

/// A value has no length, so a file cannot be read beyond one of an unknown type.
fn naming_key(error: RdbError, key: &[u8]) -> RdbError {
    match error {
        RdbError::Unsupported(what) => {
            RdbError::Unsupported(format!("key \"{}\": {what}", shown(key).escape_debug()))
        }
        other => other,
    }
}

/// Skips an array: its optional insert position, and each element's index, tag and value.
fn skip_array(decoder: &mut Decoder<impl Read>) -> Result<()> {
    let count = decoder.length()?;
    match decoder.length()? {
        0 => {}
        1 => _ = decoder.length()?,
        _ => return Err(RdbError::Malformed("array")),
    }
    for _ in 0..count {
        match (decoder.length()?, decoder.length()?) {
            (_, 0 | 3) => _ = decoder.string()?,
            (_, 1 | 2) => _ = decoder.array::<8>()?,
            _ => return Err(RdbError::Malformed("array")),
        }
    }
    Ok(())
}

/// Skips a module's tagged integers, floats, doubles and strings, and returns the name of its type.
fn skip_module(decoder: &mut Decoder<impl Read>) -> Result<String> {
    let name = decoder.module_name()?;
    loop {
        match decoder.length()? {
            0 => return Ok(name),
            1 | 2 => _ = decoder.length()?,
            3 => _ = decoder.array::<4>()?,
            4 => _ = decoder.array::<8>()?,
            5 => _ = decoder.string()?,
            _ => return Err(RdbError::Malformed("module data")),
        }
    }
}
