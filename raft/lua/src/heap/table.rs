//! Tables without metamethods. Iteration visits the array, then other keys in insertion order.
//!
//! The hash function is fixed, so a script can choose colliding keys. Each collision costs a step.

use std::mem;

use super::{Heap, Object, VALUE_BYTES, hash_bytes};
use crate::{Id, Result, Value, number};

const TABLE_BYTES: usize = 96;
const ENTRY_BYTES: usize = 48;
/// Up to this many entries, a scan is faster than building buckets.
const SCANNED_ENTRIES_MAX: usize = 8;
/// A new entry pays for its share of later resizing, and for cache misses in a large table.
const ENTRY_STEPS: usize = 6;
const NO_ENTRY: u32 = u32::MAX;

/// Invariants:
/// - No entry with a value has a key from 1 to `array.len() + 1`.
/// - A removed key keeps its position until a key is added, so a traversal may remove keys.
#[derive(Clone, Default)]
pub(crate) struct Table {
    /// The values of the keys from 1 on. Any of them may be `nil`.
    pub(crate) array: Vec<Value>,
    entries: Vec<Entry>,
    /// The first entry of each chain. The length is zero or a power of two.
    buckets: Box<[u32]>,
    pub(crate) metatable: Option<Id>,
    pub(crate) is_read_only: bool,
}

#[derive(Clone)]
struct Entry {
    key: Value,
    value: Value,
    hash: u32,
    next: u32,
}

impl Object for Table {
    const STEPS: usize = 4;

    fn bytes(&self) -> usize {
        TABLE_BYTES + self.array.len() * VALUE_BYTES + self.entries.len() * ENTRY_BYTES
    }
}

impl Table {
    pub(crate) fn from_array(array: Vec<Value>) -> Self {
        Self {
            array,
            ..Self::default()
        }
    }

    /// The result of `#`: a key with a value whose successor has none, or 0.
    pub(crate) fn length(&self) -> usize {
        let (mut present, mut absent) = (0, self.array.len());
        if !matches!(self.array.last(), Some(Value::Nil)) {
            return absent;
        }
        while absent - present > 1 {
            let middle = present.midpoint(absent);
            if self.array[middle - 1].is_nil() {
                absent = middle;
            } else {
                present = middle;
            }
        }
        present
    }

    pub(super) fn references(&self) -> impl Iterator<Item = Value> {
        let pair = |entry: &Entry| [entry.key, entry.value];
        self.array
            .iter()
            .copied()
            .chain(self.entries.iter().flat_map(pair))
            .chain(self.metatable.map(Value::Table))
    }

    fn add(&mut self, key: Value, value: Value, hash: u32) {
        if self.entries.len() >= self.buckets.len().max(SCANNED_ENTRIES_MAX) {
            self.entries.retain(|entry| !entry.value.is_nil());
            let size = (2 * self.entries.len())
                .max(SCANNED_ENTRIES_MAX)
                .next_power_of_two();
            self.entries.shrink_to(size);
            self.buckets = vec![NO_ENTRY; size].into();
            (0..self.entries.len()).for_each(|index| self.link(index));
        }
        self.entries.push(Entry {
            key,
            value,
            hash,
            next: NO_ENTRY,
        });
        if !self.buckets.is_empty() {
            self.link(self.entries.len() - 1);
        }
    }

    fn link(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        let bucket = entry.hash as usize & (self.buckets.len() - 1);
        entry.next = mem::replace(&mut self.buckets[bucket], index as u32);
    }
}

impl Heap {
    #[inline]
    pub(crate) fn get(&self, table: Id, key: Value) -> Value {
        let table = &self.tables[table];
        match array_index(key).and_then(|index| table.array.get(index)) {
            Some(value) => *value,
            None => self
                .find(table, key)
                .map_or(Value::Nil, |index| table.entries[index].value),
        }
    }

    pub(crate) fn field(&self, table: Id, name: &[u8]) -> Value {
        let table = &self.tables[table];
        if table.entries.is_empty() {
            return Value::Nil;
        }
        let is_name = |key| matches!(key, Value::String(id) if self.has_text(id, name));
        self.probe(table, hash_bytes(name), is_name)
            .map_or(Value::Nil, |index| table.entries[index].value)
    }

    /// The key is neither `nil` nor NaN.
    pub(crate) fn set(&mut self, table: Id, key: Value, value: Value) -> Result {
        if let Some(index) = array_index(key) {
            let array = &mut self.tables[table].array;
            if index < array.len() || (index == array.len() && !value.is_nil()) {
                return self.set_element(table, index, value);
            }
        }
        if let Some(index) = self.find(&self.tables[table], key) {
            self.tables[table].entries[index].value = value;
        } else if !value.is_nil() {
            self.meter.count(ENTRY_STEPS);
            self.meter.allocate(ENTRY_BYTES)?;
            let hash = self.hash(key);
            self.tables[table].add(key, value, hash);
        }
        Ok(())
    }

    /// Stores a value, also `nil`, in the array or directly behind it. `index` counts from 0.
    pub(crate) fn set_element(&mut self, table: Id, index: usize, mut value: Value) -> Result {
        if let Some(slot) = self.tables[table].array.get_mut(index) {
            *slot = value;
            return Ok(());
        }
        loop {
            self.meter.count(1);
            self.meter.allocate(VALUE_BYTES)?;
            self.tables[table].array.push(value);
            let next = Value::from(self.tables[table].array.len() + 1);
            let Some(entry) = self.find(&self.tables[table], next) else {
                return Ok(());
            };
            value = mem::take(&mut self.tables[table].entries[entry].value);
            if value.is_nil() {
                return Ok(());
            }
        }
    }

    /// The cursor behind `key`, if the table has or had that key.
    pub(crate) fn cursor_after(&self, table: Id, key: Value) -> Option<usize> {
        let table = &self.tables[table];
        match array_index(key) {
            Some(index) if index < table.array.len() => Some(index + 1),
            _ if key.is_nil() => Some(0),
            _ => self
                .find(table, key)
                .map(|index| table.array.len() + index + 1),
        }
    }

    pub(crate) fn next(&self, table: Id, cursor: &mut usize) -> Option<(Value, Value)> {
        let table = &self.tables[table];
        let start = *cursor;
        let pair = loop {
            let pair = match cursor.checked_sub(table.array.len()) {
                None => Some((Value::from(*cursor + 1), table.array[*cursor])),
                Some(index) => table
                    .entries
                    .get(index)
                    .map(|entry| (entry.key, entry.value)),
            };
            *cursor += 1;
            if !matches!(pair, Some((_, Value::Nil))) {
                break pair;
            }
        };
        self.meter.count(1 + (*cursor - start) / 4);
        pair
    }

    #[inline]
    fn find(&self, table: &Table, key: Value) -> Option<usize> {
        if table.entries.is_empty() {
            return None;
        }
        self.probe(table, self.hash(key), |other| self.equal(key, other))
    }

    #[inline]
    fn probe(&self, table: &Table, hash: u32, is_key: impl Fn(Value) -> bool) -> Option<usize> {
        let matches = |entry: &Entry| entry.hash == hash && is_key(entry.key);
        self.meter.count(1);
        if table.buckets.is_empty() {
            return table.entries.iter().position(matches);
        }
        let mut index = table.buckets[hash as usize & (table.buckets.len() - 1)] as usize;
        while !matches(table.entries.get(index)?) {
            self.meter.count(1);
            index = table.entries[index].next as usize;
        }
        Some(index)
    }

    #[inline]
    fn hash(&self, key: Value) -> u32 {
        let bits = match key {
            Value::String(id) => return self.strings[id].hash(),
            // Adding zero turns -0 into 0.
            Value::Number(number) => number::double_bits(number + 0.0),
            Value::Table(id) | Value::Function(id) | Value::Coroutine(id) => id.0 as u64,
            other => other.is_true().into(),
        };
        hash_bytes(&bits.to_le_bytes())
    }
}

/// The position from 0 that `key` would have in the array.
#[inline]
fn array_index(key: Value) -> Option<usize> {
    let Value::Number(number) = key else {
        return None;
    };
    let index = number as u32;
    (f64::from(index) == number && index > 0).then(|| index as usize - 1)
}
