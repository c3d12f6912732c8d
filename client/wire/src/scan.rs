//! The sequence of entries in the value of a scan response.
//!
//! Entry: key length u16, value length u32, revision u64, key, value. A keys-only scan has value
//! length 0. The list has no count: it ends with the value. The first byte of the value length is
//! the type of an entry without a value, if it is 2 or more.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{Revision, ScanFault, Typed, WithoutValue};

/// The first key after all keys with `prefix`; `None` if the prefix is empty or all 0xFF.
pub fn key_after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut key = prefix.get(..=last)?.to_vec();
    *key.last_mut()? += 1;
    Some(key.into())
}

/// The encoded size of an entry without its key and value.
pub const SCAN_ENTRY_HEADER_BYTES: usize = 2 + 4 + 8;

/// One record of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanEntry<'a> {
    /// The key, not empty.
    pub key: &'a [u8],
    /// The value; empty in a keys-only scan.
    pub value: &'a [u8],
    /// Revision of the record.
    pub revision: Revision,
}

impl ScanEntry<'_> {
    /// Bytes that [`ScanEntry::encode`] appends.
    pub fn encoded_bytes(&self) -> usize {
        SCAN_ENTRY_HEADER_BYTES + self.key.len() + self.value.len()
    }

    /// Appends the entry to the value of a page.
    ///
    /// # Panics
    /// When the key or value is longer than the data model allows.
    pub fn encode(&self, out: &mut BytesMut) {
        self.encode_typed(None, out);
    }

    /// As [`ScanEntry::encode`], for the reply to a typed scan.
    ///
    /// # Panics
    /// When the key or value is longer than the data model allows.
    pub fn encode_typed(&self, without_value: Option<WithoutValue>, out: &mut BytesMut) {
        let value_bytes = u32::try_from(self.value.len()).expect("values are at most 16 MiB");
        out.put_u16(u16::try_from(self.key.len()).expect("keys are at most 32 KiB"));
        let kind = without_value.map_or(0, WithoutValue::to_byte);
        out.put_u32(u32::from(kind) << 24 | value_bytes);
        out.put_u64(self.revision.get());
        out.put_slice(self.key);
        out.put_slice(self.value);
    }
}

/// Iterates over the entries of a page. A truncated page yields one error and then ends.
#[derive(Clone, Debug)]
pub struct ScanEntries<'a> {
    rest: &'a [u8],
}

impl<'a> ScanEntries<'a> {
    /// Reads from the value of a scan response.
    pub fn new(value: &'a [u8]) -> Self {
        Self { rest: value }
    }

    /// The unread bytes.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the reply to a typed scan.
    pub fn typed(mut self) -> impl Iterator<Item = Result<Typed<ScanEntry<'a>>, ScanFault>> {
        std::iter::from_fn(move || self.take_entry(true))
    }

    pub(crate) fn take_entry(
        &mut self,
        is_typed: bool,
    ) -> Option<Result<Typed<ScanEntry<'a>>, ScanFault>> {
        if self.rest.is_empty() {
            return None;
        }
        let found = self
            .split()
            .filter(|(_, without_value)| is_typed || without_value.is_none());
        if found.is_none() {
            self.rest = &[];
        }
        Some(found.ok_or(ScanFault))
    }

    fn split(&mut self) -> Option<Typed<ScanEntry<'a>>> {
        let (key_bytes, rest) = self.rest.split_first_chunk()?;
        let (&[kind, high, middle, low], rest) = rest.split_first_chunk()?;
        let (without_value, highest) = match kind {
            // A value of exactly 16 MiB.
            1 if [high, middle, low] == [0; 3] => (None, 1),
            0 => (None, 0),
            kind => (Some(WithoutValue::from_byte(kind)?), 0),
        };
        let (revision, rest) = rest.split_first_chunk()?;
        let key_bytes = usize::from(u16::from_be_bytes(*key_bytes));
        let value_bytes = usize::try_from(u32::from_be_bytes([highest, high, middle, low])).ok()?;
        let (key, rest) = rest.split_at_checked(key_bytes)?;
        let (value, rest) = rest.split_at_checked(value_bytes)?;
        self.rest = rest;
        let entry = ScanEntry {
            key,
            value,
            revision: Revision::new(u64::from_be_bytes(*revision)),
        };
        Some((entry, without_value))
    }
}

impl<'a> Iterator for ScanEntries<'a> {
    type Item = Result<ScanEntry<'a>, ScanFault>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.take_entry(false)?.map(|(entry, _)| entry))
    }
}

#[cfg(test)]
mod tests;
