//! Reads the numbers and strings that all parts of the format consist of.
//!
//! Memory grows with the bytes that arrive, never with a length that the input only claims.

use std::collections::BTreeMap;
use std::io::{self, Read};

use bytes::Bytes;

use super::checksum::crc64;
use super::lzf;
use super::template::Template;

/// The longest string: Redis keeps each packed node below this size.
const STRING_BYTES_MAX: u64 = 1 << 30;
/// What is reserved for a string before its bytes have arrived.
const RESERVED_BYTES_MAX: usize = 64 << 10;

pub(super) type Result<T, E = RdbError> = std::result::Result<T, E>;

/// Why RDB data cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbError {
    /// The input failed.
    #[error(transparent)]
    Io(io::Error),
    /// The input ends too early.
    #[error("the data is cut off")]
    Truncated,
    /// The named part is not valid.
    #[error("invalid {0}")]
    Malformed(&'static str),
    /// The named part is unknown to Kelp.
    #[error("{0} is not supported")]
    Unsupported(String),
    /// Kelp cannot hold a value, for this reason. The value was read to its end.
    #[error("{0}")]
    Unfit(&'static str),
    /// The bytes of a file are not those that were saved.
    #[error("the checksum is wrong, so the data is damaged")]
    Checksum,
    /// A string or all strings together are over their limit.
    #[error("a value is too large")]
    TooLarge,
}

impl From<io::Error> for RdbError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Truncated,
            _ => Self::Io(error),
        }
    }
}

/// Reads from an input, and never beyond the requested item.
#[derive(Debug)]
pub struct Decoder<R> {
    input: R,
    pub(super) checksum: u64,
    /// Bytes of strings that may still be returned. Those of a stream also count their overhead.
    pub(super) allowance: u64,
    /// The field names that the hashes of a file share, by their number.
    pub(super) templates: BTreeMap<u64, Template>,
}

impl Decoder<&[u8]> {
    /// Whether all input was read.
    pub fn is_empty(&self) -> bool {
        self.input.is_empty()
    }
}

impl<R: Read> Decoder<R> {
    /// Starts to read. All strings together may have `bytes_max` bytes after decompression.
    pub fn new(input: R, bytes_max: u64) -> Self {
        Self {
            input,
            checksum: 0,
            allowance: bytes_max,
            templates: BTreeMap::new(),
        }
    }

    /// A type or an opcode.
    pub fn byte(&mut self) -> Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    /// A length or another unsigned number.
    pub fn length(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.length_after(first)
    }

    /// A plain, integer or compressed string.
    pub fn string(&mut self) -> Result<Bytes> {
        let number: i32 = match self.byte()? {
            0xC0 => i8::from_le_bytes(self.array()?).into(),
            0xC1 => i16::from_le_bytes(self.array()?).into(),
            0xC2 => i32::from_le_bytes(self.array()?),
            0xC3 => {
                let (packed, length) = (self.length()?, self.length()?);
                let text = lzf::decompress(&self.bytes(packed)?, self.reserve(length)?);
                return Ok(text.ok_or(RdbError::Malformed("compressed string"))?.into());
            }
            first => {
                return self
                    .length_after(first)
                    .and_then(|length| self.bytes(length));
            }
        };
        Ok(number.to_string().into())
    }

    /// A time in Unix milliseconds; `None` if it is negative.
    pub(super) fn time(&mut self) -> Result<Option<u64>> {
        Ok(i64::from_le_bytes(self.array()?).try_into().ok())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes)?;
        self.add_to_checksum(&bytes);
        Ok(bytes)
    }

    pub(super) fn bytes(&mut self, length: u64) -> Result<Bytes> {
        let expected = self.reserve(length)?;
        let mut bytes = Vec::with_capacity(expected.min(RESERVED_BYTES_MAX));
        self.input.by_ref().take(length).read_to_end(&mut bytes)?;
        self.add_to_checksum(&bytes);
        if bytes.len() < expected {
            return Err(RdbError::Truncated);
        }
        Ok(bytes.into())
    }

    fn length_after(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3F, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(RdbError::Malformed("length")),
        })
    }

    /// Takes bytes from the allowance.
    pub(super) fn reserve(&mut self, length: u64) -> Result<usize> {
        if length > self.allowance.min(STRING_BYTES_MAX) {
            return Err(RdbError::TooLarge);
        }
        self.allowance -= length;
        usize::try_from(length).map_err(|_| RdbError::TooLarge)
    }

    fn add_to_checksum(&mut self, bytes: &[u8]) {
        self.checksum = crc64(self.checksum, bytes);
    }
}

/// The body and version of a DUMP payload; `None` for a wrong checksum. Zero stands for none, as in
/// the payloads by which Redis replicates HIMPORT.
pub fn unseal(payload: &[u8]) -> Option<(&[u8], u16)> {
    let (covered, checksum) = payload.split_last_chunk::<8>()?;
    let (body, version) = covered.split_last_chunk()?;
    (*checksum == [0; 8] || has_checksum(payload)).then_some((body, u16::from_le_bytes(*version)))
}

/// Whether a payload ends with the checksum of its other bytes.
pub(super) fn has_checksum(payload: &[u8]) -> bool {
    let parts = payload.split_last_chunk();
    parts.is_some_and(|(covered, checksum)| crc64(0, covered) == u64::from_le_bytes(*checksum))
}

/// Fails with the name of a part unless it is valid.
pub(super) fn require(is_valid: bool, part: &'static str) -> Result<()> {
    is_valid.then_some(()).ok_or(RdbError::Malformed(part))
}
