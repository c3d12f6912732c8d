//! The sequence of changes in the value of a watch response.
//!
//! Change: kind u8 (0 gone, 1 written), then an entry as in a scan page. A change without a value
//! has kind 0 too, and its type in the entry. Only a typed watch gets one.

use bytes::{BufMut, BytesMut};

use crate::{ScanEntries, ScanEntry, ScanFault, Typed, WithoutValue};

const GONE: u8 = 0;
const WRITTEN: u8 = 1;

/// A change to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchChange<'a> {
    /// Whether it has no value. The key is gone then, unless the change has a type.
    pub is_gone: bool,
    /// The key, its value, and when it changed.
    pub entry: ScanEntry<'a>,
}

impl WatchChange<'_> {
    /// Bytes that [`WatchChange::encode`] appends.
    pub fn encoded_bytes(&self) -> usize {
        1 + self.entry.encoded_bytes()
    }

    /// Appends the change.
    ///
    /// # Panics
    /// When the key or value is longer than the data model allows.
    pub fn encode(&self, out: &mut BytesMut) {
        self.encode_typed(None, out);
    }

    /// As [`WatchChange::encode`], for the reply to a typed watch.
    pub fn encode_typed(&self, without_value: Option<WithoutValue>, out: &mut BytesMut) {
        out.put_u8(if self.is_gone { GONE } else { WRITTEN });
        self.entry.encode_typed(without_value, out);
    }
}

/// Iterates over the changes of a response. Truncated input yields one error and then ends.
#[derive(Clone, Debug)]
pub struct WatchChanges<'a> {
    rest: &'a [u8],
}

impl<'a> WatchChanges<'a> {
    /// Reads from the value of a watch response.
    pub fn new(value: &'a [u8]) -> Self {
        Self { rest: value }
    }

    /// Reads the reply to a typed watch.
    pub fn typed(mut self) -> impl Iterator<Item = Result<Typed<WatchChange<'a>>, ScanFault>> {
        std::iter::from_fn(move || self.take_change(true))
    }

    fn take_change(&mut self, is_typed: bool) -> Option<Result<Typed<WatchChange<'a>>, ScanFault>> {
        (!self.rest.is_empty()).then(|| self.split(is_typed).ok_or(ScanFault))
    }

    /// Leaves nothing to read after a fault.
    fn split(&mut self, is_typed: bool) -> Option<Typed<WatchChange<'a>>> {
        let (kind, rest) = std::mem::take(&mut self.rest).split_first()?;
        let is_gone = match *kind {
            GONE => true,
            WRITTEN => false,
            _ => return None,
        };
        let mut entries = ScanEntries::new(rest);
        let (entry, without_value) = entries.take_entry(is_typed)?.ok()?;
        self.rest = entries.rest();
        Some((WatchChange { is_gone, entry }, without_value))
    }
}

impl<'a> Iterator for WatchChanges<'a> {
    type Item = Result<WatchChange<'a>, ScanFault>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.take_change(false)?.map(|(change, _)| change))
    }
}
