//! The ordered map that commands read.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::{Overlay, Result, Write};

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// Rows in key order or its reverse.
pub type Rows<'a> = Box<dyn Iterator<Item = Result<Row>> + 'a>;

/// A half-open range of keys.
pub type Span = Range<Bytes>;

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending.
    Forward,
    /// Descending.
    Reverse,
}

impl Direction {
    pub(crate) fn order<'a, T>(
        self,
        ascending: impl DoubleEndedIterator<Item = T> + 'a,
    ) -> Box<dyn Iterator<Item = T> + 'a> {
        match self {
            Self::Forward => Box::new(ascending),
            Self::Reverse => Box::new(ascending.rev()),
        }
    }
}

/// A state that does not change while a request runs. Its only error is `Error::Store`.
pub trait Store {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Lends the value of `key` to `read`, if it has one. That saves a copy.
    ///
    /// `read` may run under a lock of the store. It must be short, and must not use the store.
    fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.get(key)? {
            read(&value);
        }
        Ok(())
    }

    /// The rows of `span`, which is not empty.
    fn scan(&self, span: Span, direction: Direction) -> Rows<'_>;

    /// Says that `keys` will be read next. A store may load them faster together.
    fn prefetch(&self, _keys: &mut dyn Iterator<Item = &[u8]>) {}

    /// Appends the values of `span`, which is not empty, in key order. A store can save the cost of the
    /// keys here. `charge` first gets the bytes of each key and value, and its error ends the scan.
    fn scan_values(
        &self,
        span: Span,
        values: &mut Vec<Bytes>,
        charge: &dyn Fn(usize) -> Result<()>,
    ) -> Result<()> {
        for row in self.scan(span, Direction::Forward) {
            let (key, value) = row?;
            charge(key.len() + value.len())?;
            values.push(value);
        }
        Ok(())
    }

    /// Like `scan_values`, and lends each value to `visit`, behind the length of its key.
    fn visit_values(
        &self,
        span: Span,
        visit: &mut dyn FnMut(usize, &[u8]) -> Result<()>,
    ) -> Result<()> {
        for row in self.scan(span, Direction::Forward) {
            let (key, value) = row?;
            visit(key.len(), &value)?;
        }
        Ok(())
    }
}

/// A store in memory, for tests and models.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryStore {
    /// All rows.
    pub rows: BTreeMap<Bytes, Bytes>,
}

impl MemoryStore {
    /// Moves the writes of `overlay` into the store and returns their number.
    pub fn commit(&mut self, overlay: &mut Overlay) -> usize {
        let mut count = 0;
        for write in overlay.drain() {
            count += 1;
            match write {
                Write::Put(key, value) => drop(self.rows.insert(key, value)),
                Write::Delete(key) => drop(self.rows.remove(&key)),
                Write::DeleteSpan(span) => self.rows.extract_if(span, |_, _| true).for_each(drop),
            }
        }
        count
    }
}

impl Store for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.rows.get(key).cloned())
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        direction.order(
            self.rows
                .range(span)
                .map(|(key, value)| Ok((key.clone(), value.clone()))),
        )
    }
}
