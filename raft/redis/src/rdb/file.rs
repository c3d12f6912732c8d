//! Reads an RDB file: its header, the sections, and the checksum at the end.

use std::io::Read;

use bytes::Bytes;

use super::decoder::{Decoder, RdbError, Result, require};
use super::value::{OPCODE_METADATA, TYPE_MODULE};
use super::version::Version;
use super::{Format, OPCODE_FUNCTION};
use crate::arguments::shown;
use crate::number::parse_integer;

/// Forks count their opcodes up from here, and Redis and Valkey down from 255.
const OPCODE_MIN: u8 = 100;
/// Redis Enterprise notes how recently a key was used, and its slot.
const OPCODE_RAM_IDLE_TIME: u8 = 107;
const OPCODE_SLOT: u8 = 121;
const OPCODE_NO_EVICTION: u8 = 241;
const OPCODE_TEMPLATE: u8 = 242;
const OPCODE_VALKEY_COMMAND: u8 = 242;
const OPCODE_VALKEY_SLOT_IMPORT: u8 = 243;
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
const TYPE_VALKEY_PATH_HASH: u8 = 23;
const TYPE_ARRAY: u8 = 28;
const TYPE_KEYDB_CRON_JOB: u8 = 64;
const KEYDB_VERSION: u16 = 9;
/// A longer string after an unknown type is hardly its key.
const NAMED_KEY_BYTES_MAX: u64 = 64 << 10;
/// A line of a command has a sign, a number and its end.
const LINE_BYTES_MAX: usize = 24;
/// The first version with a checksum.
const CHECKSUM_VERSION: u16 = 5;

/// Why an array of Redis 8.8 is skipped.
pub const NO_ARRAYS: &str = "the type array is not supported";
/// Why a path hash of Valkey 9.2 is skipped.
pub const NO_PATH_HASHES: &str = "the type pathhash is not supported";

/// An RDB file that is being read. Input after its end stays unread.
#[derive(Debug)]
pub struct RdbFile<R> {
    decoder: Decoder<R>,
    version: Version,
    database: u64,
    /// The expiry time of the next key.
    expires_at: Option<u64>,
    has_protected_keys: bool,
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
    /// A write that Valkey executed while it sent the file, in [`RdbFile::database`].
    Command(Vec<Bytes>),
    /// Data that Kelp has no type for.
    Skipped {
        /// The key, if the data is its value.
        key: Option<Bytes>,
        /// What it is.
        cause: String,
    },
}

impl RdbFile<()> {
    /// The version of a file that starts with these bytes; `None` if it is not an RDB file.
    pub fn version_of(head: &[u8]) -> Option<u16> {
        Version::of_file(head).map(|version| version.number)
    }
}

impl<R: Read> RdbFile<R> {
    /// Reads the header. Any version is tried.
    pub fn open(input: R) -> Result<Self> {
        let mut decoder = Decoder::new(input, u64::MAX);
        let head: [u8; 9] = decoder.array()?;
        let version = Version::of_file(&head).ok_or(RdbError::Malformed("RDB header"))?;
        Ok(Self {
            decoder,
            version,
            database: 0,
            expires_at: None,
            has_protected_keys: false,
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

    /// Whether a key so far was marked as exempt from eviction.
    pub fn has_protected_keys(&self) -> bool {
        self.has_protected_keys
    }

    /// The next section; `None` at the end of an intact file.
    pub fn next_section(&mut self) -> Result<Option<Section>> {
        let (decoder, is_valkey) = (&mut self.decoder, self.version.is_valkey);
        let skipped = |cause: String| Section::Skipped { key: None, cause };
        let section = loop {
            match decoder.byte()? {
                OPCODE_DATABASE => self.database = decoder.length()?,
                OPCODE_EXPIRY_MILLIS => self.expires_at = decoder.time()?.or(Some(0)),
                OPCODE_EXPIRY_SECONDS => {
                    let seconds = u32::from_le_bytes(decoder.array()?);
                    self.expires_at = Some(1_000 * u64::from(seconds));
                }
                OPCODE_FREQUENCY => _ = decoder.byte()?,
                OPCODE_IDLE_TIME | OPCODE_RAM_IDLE_TIME | OPCODE_SLOT => _ = decoder.length()?,
                OPCODE_DATABASE_SIZES => _ = (decoder.length()?, decoder.length()?),
                OPCODE_SLOT_SIZES => _ = (decoder.length()?, decoder.length()?, decoder.length()?),
                OPCODE_PROPERTY => break Section::Property(decoder.string()?, decoder.string()?),
                OPCODE_FUNCTION => break Section::Function(decoder.string()?),
                OPCODE_MODULE => break skipped(skip_module(decoder)?),
                OPCODE_VALKEY_COMMAND if is_valkey => break Section::Command(command(decoder)?),
                OPCODE_VALKEY_SLOT_IMPORT if is_valkey => {
                    decoder.skip_slot_import()?;
                    break skipped(
                        "slots were moving to the server, so it has keys of another one".into(),
                    );
                }
                OPCODE_NO_EVICTION if !is_valkey => self.has_protected_keys = true,
                OPCODE_TEMPLATE => decoder.keep_template()?,
                OPCODE_METADATA => {
                    if !decoder.skip_metadata()? {
                        break skipped("the metadata of a module is not supported".into());
                    }
                }
                OPCODE_END if self.version.number < CHECKSUM_VERSION => return Ok(None),
                OPCODE_END => {
                    let (computed, stated) =
                        (decoder.checksum, u64::from_le_bytes(decoder.array()?));
                    // `rdbchecksum no` writes zero.
                    let is_intact = stated == computed || stated == 0;
                    return is_intact.then_some(None).ok_or(RdbError::Checksum);
                }
                number @ OPCODE_MIN.. => {
                    return Err(RdbError::Unsupported(format!("RDB opcode {number}")));
                }
                number => break self.key(number)?,
            }
        };
        Ok(Some(section))
    }

    /// Reads what follows a type number, up to a value that Kelp can hold.
    fn key(&mut self, number: u8) -> Result<Section> {
        let (decoder, version) = (&mut self.decoder, self.version);
        let expires_at = self.expires_at.take();
        if let Some(format) = Format::of(number, version) {
            return Ok(Section::Key {
                key: decoder.string()?,
                expires_at,
                format,
            });
        }
        let skip: fn(&mut Decoder<R>) -> Result<String> = match number {
            TYPE_MODULE => skip_module,
            TYPE_ARRAY if !version.is_valkey => {
                |decoder| decoder.skip_array().map(|()| NO_ARRAYS.into())
            }
            TYPE_VALKEY_PATH_HASH if version.is_recent() => {
                |decoder| decoder.skip_path_hash().map(|()| NO_PATH_HASHES.into())
            }
            TYPE_KEYDB_CRON_JOB if version.number == KEYDB_VERSION => |decoder| {
                let cause = "the cron jobs of KeyDB are not supported";
                decoder.skip_cron_job().map(|()| cause.into())
            },
            _ => return Err(unknown_type(decoder, number)),
        };
        Ok(Section::Skipped {
            key: Some(decoder.string()?),
            cause: skip(decoder)?,
        })
    }
}

/// A value has no length, so a file cannot be read beyond one of an unknown type. Even its key may
/// be absent, because the number may be an opcode.
fn unknown_type(decoder: &mut Decoder<impl Read>, number: u8) -> RdbError {
    decoder.allowance = NAMED_KEY_BYTES_MAX;
    let named = |key: Bytes| format!("key \"{}\": ", shown(&key).escape_debug());
    let key = decoder.string().map_or_default(named);
    RdbError::Unsupported(format!("{key}RDB type {number}"))
}

/// Skips the data of a module, and says which it was.
fn skip_module<R: Read>(decoder: &mut Decoder<R>) -> Result<String> {
    let name = decoder.module_name()?;
    decoder.skip_module_data()?;
    Ok(format!("the module type {name} is not supported"))
}

/// Reads a command in the Redis protocol. It is not empty.
fn command(decoder: &mut Decoder<impl Read>) -> Result<Vec<Bytes>> {
    let count = counted_line(decoder, b'*')?;
    require(count > 0, "command")?;
    let words = (0..count).map(|_| {
        let length = counted_line(decoder, b'$')?;
        let word = decoder.bytes(length)?;
        require(decoder.array()? == *b"\r\n", "command").map(|()| word)
    });
    words.collect()
}

/// The number in a line that starts with `sign`.
fn counted_line(decoder: &mut Decoder<impl Read>, sign: u8) -> Result<u64> {
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") && line.len() < LINE_BYTES_MAX {
        line.push(decoder.byte()?);
    }
    let digits = line
        .strip_prefix(&[sign])
        .and_then(|rest| rest.strip_suffix(b"\r\n"));
    let number = digits
        .and_then(parse_integer)
        .and_then(|number| number.try_into().ok());
    number.ok_or(RdbError::Malformed("command"))
}
