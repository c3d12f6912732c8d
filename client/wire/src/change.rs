//! The sequence of changes in the value of a watch response.
//!
//! Change: kind u8 (0 gone, 1 written), then an entry as in a scan page.

use bytes::{BufMut, BytesMut};

use crate::{ScanEntries, ScanEntry, ScanFault};

const GONE: u8 = 0;
const WRITTEN: u8 = 1;

/// A change to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchChange<'a> {
    /// Whether it is gone; the value is empty then.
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
        out.put_u8(if self.is_gone { GONE } else { WRITTEN });
        self.entry.encode(out);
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

    fn split(&mut self) -> Option<WatchChange<'a>> {
        let (kind, rest) = self.rest.split_first()?;
        let is_gone = match *kind {
            GONE => true,
            WRITTEN => false,
            _ => return None,
        };
        let mut entries = ScanEntries::new(rest);
        let entry = entries.next()?.ok()?;
        self.rest = entries.rest();
        Some(WatchChange { is_gone, entry })
    }
}

impl<'a> Iterator for WatchChanges<'a> {
    type Item = Result<WatchChange<'a>, ScanFault>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let change = self.split();
        if change.is_none() {
            self.rest = &[];
        }
        Some(change.ok_or(ScanFault))
    }
}
