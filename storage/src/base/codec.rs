//! Little-endian encoding primitives of the durable formats.
//!
//! [`Reader`] returns `None` on short input. [`StackBuffer`] holds an encoded record on the stack.

use std::ops::RangeInclusive;

const UNKNOWN_VERSION: &str = "it has a version that is not known";

/// Why bytes are not the header or the content of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormatFault {
    Damaged,
    /// They are intact and have this version, which is newer than all that are known.
    Newer(u16),
}

/// Appends the CRC-32 of `bytes`, which begin with a magic number and a version.
pub(crate) fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let check = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&check.to_le_bytes());
    bytes
}

/// Verifies the magic number, version and trailing CRC-32, and returns the body between them.
///
/// # Errors
/// A description of the failed check.
pub(crate) fn checked_body(
    bytes: &[u8],
    magic: u32,
    version: u16,
) -> Result<Reader<'_>, &'static str> {
    let (found, body) = version_and_body(bytes, magic)?;
    (found == version).then_some(body).ok_or(UNKNOWN_VERSION)
}

/// Like [`checked_body`], but distinguishes a newer version from damage, and decodes the body.
pub(crate) fn decode_checked<T>(
    bytes: &[u8],
    magic: u32,
    versions: RangeInclusive<u16>,
    decode_body: fn(Reader<'_>) -> Option<T>,
) -> Result<T, FormatFault> {
    let decoded = match version_and_body(bytes, magic) {
        Ok((version, _)) if version > *versions.end() => return Err(FormatFault::Newer(version)),
        Ok((version, body)) if versions.contains(&version) => decode_body(body),
        _ => None,
    };
    decoded.ok_or(FormatFault::Damaged)
}

fn version_and_body(bytes: &[u8], magic: u32) -> Result<(u16, Reader<'_>), &'static str> {
    let (content, check) = bytes.split_last_chunk().ok_or("it is cut off")?;
    if crc32fast::hash(content) != u32::from_le_bytes(*check) {
        return Err("it does not match its check");
    }
    let mut reader = Reader::new(content);
    if reader.u32() != Some(magic) {
        return Err("wrong magic number");
    }
    Ok((reader.u16().ok_or(UNKNOWN_VERSION)?, reader))
}

/// Takes values off the front of a slice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    #[inline]
    pub(crate) const fn rest(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    pub(crate) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// A number written by [`push_varint`]; none when it does not end or is over 64 bits.
    #[inline]
    pub(crate) fn varint(&mut self) -> Option<u64> {
        let (&first, rest) = self.0.split_first()?;
        if first < 0x80 {
            self.0 = rest;
            return Some(u64::from(first));
        }
        self.long_varint()
    }

    /// A field written by [`push_field`]; none when it is cut off.
    pub(crate) fn field(&mut self) -> Option<(u64, &'a [u8])> {
        let (tag, length) = (self.varint()?, self.varint()?);
        if length > long(self.0.len()) {
            return None;
        }
        Some((tag, self.take(index(length))?))
    }

    /// Bytes with a u32 length prefix; `None` if truncated or longer than `bytes_max`.
    pub(crate) fn bytes32(&mut self, bytes_max: usize) -> Option<&'a [u8]> {
        let length = index(u64::from(self.u32()?));
        (length <= bytes_max).then(|| self.take(length))?
    }

    #[inline]
    fn long_varint(&mut self) -> Option<u64> {
        let Some(eight) = self.0.first_chunk() else {
            return self.varint_by_byte();
        };
        let bytes = u64::from_le_bytes(*eight);
        let ends = !bytes & 0x8080_8080_8080_8080;
        if ends == 0 {
            return self.varint_by_byte();
        }
        // Keep the low 7 bits of each byte of the varint, then pack groups of 7, 14 and 28 bits.
        let groups = bytes & (ends ^ (ends - 1)) & 0x7F7F_7F7F_7F7F_7F7F;
        let groups = groups & 0x007F_007F_007F_007F | (groups & 0x7F00_7F00_7F00_7F00) >> 1;
        let groups = groups & 0x0000_3FFF_0000_3FFF | (groups & 0x3FFF_0000_3FFF_0000) >> 2;
        let value = groups & 0x0000_0000_0FFF_FFFF | (groups & 0x0FFF_FFFF_0000_0000) >> 4;
        self.0 = &self.0[ends.trailing_zeros() as usize / 8 + 1..];
        Some(value)
    }

    #[cold]
    fn varint_by_byte(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7F);
            if shift == 63 && bits > 1 {
                return None;
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

/// What an encoder appends to.
pub(crate) trait Output {
    fn put(&mut self, bytes: &[u8]);

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        self.put(&[byte]);
    }
}

impl Output for Vec<u8> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        self.push(byte);
    }
}

/// The unwritten rest of a buffer that is long enough.
impl Output for &mut [u8] {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        let (first, rest) = std::mem::take(self).split_at_mut(bytes.len());
        first.copy_from_slice(bytes);
        *self = rest;
    }
}

/// Up to `N` bytes, kept on the stack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StackBuffer<const N: usize> {
    bytes: [u8; N],
    length: usize,
}

impl<const N: usize> StackBuffer<N> {
    pub(crate) const fn new() -> Self {
        Self {
            bytes: [0; N],
            length: 0,
        }
    }

    /// # Panics
    /// When the bytes do not fit: the caller's layout is larger than its buffer.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        let end = self.length + bytes.len();
        self.bytes[self.length..end].copy_from_slice(bytes);
        self.length = end;
    }

    pub(crate) fn push_u8(&mut self, value: u8) {
        self.push(&[value]);
    }

    pub(crate) fn push_u32(&mut self, value: u32) {
        self.push(&value.to_le_bytes());
    }

    pub(crate) fn push_u64(&mut self, value: u64) {
        self.push(&value.to_le_bytes());
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// Appends `value` in groups of seven bits, lowest first; all but the last have the high bit set.
#[inline]
pub(crate) fn push_varint(out: &mut impl Output, mut value: u64) {
    loop {
        let [low, ..] = value.to_le_bytes();
        value >>= 7;
        if value == 0 {
            out.put_byte(low);
            return;
        }
        out.put_byte(low | 0x80);
    }
}

/// The length of what [`push_varint`] appends.
#[inline]
pub(crate) const fn varint_bytes(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// Appends the tag, the length and `value`.
pub(crate) fn push_field(out: &mut Vec<u8>, tag: u64, value: &[u8]) {
    push_varint(out, tag);
    push_varint(out, long(value.len()));
    out.extend_from_slice(value);
}

/// Appends `bytes` with a u32 length prefix. The caller has checked the length.
pub(crate) fn push_bytes32(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&short(bytes.len()).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Converts a length to a file length or offset.
#[inline]
pub(crate) fn long(length: usize) -> u64 {
    u64::try_from(length).expect("a length fits 64 bits")
}

/// Converts a length that was already checked against a limit.
#[inline]
pub(crate) fn short(length: usize) -> u32 {
    u32::try_from(length).expect("the length is bounded by a limit far below 4 GiB")
}

/// Converts an offset within an in-memory buffer.
#[inline]
pub(crate) fn index(distance: u64) -> usize {
    usize::try_from(distance).expect("a distance within a buffer fits the address space")
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_varint_gives_its_number_back(value: u64, bits in 0..64_u32, behind in vec(any::<u8>(), 0..12)) {
            let value = value >> bits;
            let mut bytes = Vec::new();
            push_varint(&mut bytes, value);
            bytes.extend_from_slice(&behind);
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(reader.varint(), Some(value));
            prop_assert_eq!(reader.rest(), behind);
        }

        #[test]
        fn a_varint_of_arbitrary_bytes_is_read_the_same_in_both_ways(bytes: [u8; 12], length in 0..=12_usize) {
            let mut fast = Reader::new(&bytes[..length]);
            let mut slow = fast;
            prop_assert_eq!(fast.varint(), slow.varint_by_byte());
            prop_assert_eq!(fast.rest().len(), slow.rest().len());
        }
    }

    #[test]
    fn a_varint_over_64_bits_is_none() {
        let mut bytes = vec![0xFF; 9];
        bytes.push(1);
        assert_eq!(Reader::new(&bytes).varint(), Some(u64::MAX));
        bytes[9] = 2;
        assert_eq!(Reader::new(&bytes).varint(), None);
        bytes[9] = 0x81;
        bytes.push(0);
        assert_eq!(Reader::new(&bytes).varint(), None);
    }
}
