//! The contents of a scan cache: spans of keys, each with all its rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Direction, Row, Span};

/// The cache is emptied after so many bytes were added. Scans are charged for those bytes, so a
/// request can empty it about 32 times.
const BYTES_MAX: usize = 16 << 20;
/// The memory of a segment besides its bounds and rows.
const SEGMENT_OVERHEAD_BYTES: usize = 256;

/// Invariant: segments do not overlap, and none has an empty span.
#[derive(Debug, Default)]
pub(super) struct Segments {
    by_start: BTreeMap<Bytes, Segment>,
    added_bytes: usize,
}

#[derive(Debug)]
struct Segment {
    end: Bytes,
    rows: PackedRows,
}

/// The next part of a scan.
pub(super) enum Part {
    Known(PackedRows),
    Unknown(Span),
}

impl Segments {
    pub(super) fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }

    /// Takes the part of `rest` that a scan reaches first.
    pub(super) fn take_part(&self, rest: &mut Span, direction: Direction) -> Option<Part> {
        if rest.is_empty() {
            return None;
        }
        let Some((start, segment)) = self.first_within(rest, direction) else {
            return Some(Part::Unknown(std::mem::take(rest)));
        };
        let end = &segment.end;
        Some(match direction {
            Direction::Forward if *start > rest.start => {
                Part::Unknown(std::mem::replace(&mut rest.start, start.clone())..start.clone())
            }
            Direction::Reverse if *end < rest.end => {
                Part::Unknown(end.clone()..std::mem::replace(&mut rest.end, end.clone()))
            }
            _ => {
                let rows = segment.rows.within(rest);
                match direction {
                    Direction::Forward => rest.start = end.clone(),
                    Direction::Reverse => rest.end = start.clone(),
                }
                Part::Known(rows)
            }
        })
    }

    /// Adds a span with all its rows, unless a concurrent scan has added a part of it.
    ///
    /// A segment without rows is merged with its neighbours, since a scan is charged only for rows.
    pub(super) fn insert(&mut self, mut span: Span, mut rows: PackedRows) {
        if span.is_empty() || self.first_within(&span, Direction::Reverse).is_some() {
            return;
        }
        if self.added_bytes > BYTES_MAX {
            *self = Self::default();
        }
        self.added_bytes += rows.bytes();
        while let Some((start, before)) = self.by_start.range::<Bytes, _>(..&span.start).next_back()
            && before.end == span.start
            && rows.absorb(&before.rows)
        {
            span.start = start.clone();
            self.by_start.remove(&span.start);
        }
        while let Some(after) = self.by_start.get(&span.end)
            && rows.absorb(&after.rows)
        {
            let start = std::mem::replace(&mut span.end, after.end.clone());
            self.by_start.remove(&start);
        }
        self.put(span, rows);
    }

    /// Makes `span` unknown.
    pub(super) fn remove(&mut self, span: &Span) {
        while !span.is_empty()
            && let Some((start, _)) = self.first_within(span, Direction::Reverse)
            && let Some((start, segment)) = self.by_start.remove_entry(&start.clone())
        {
            for kept in [start..span.start.clone(), span.end.clone()..segment.end] {
                if !kept.is_empty() {
                    let rows = segment.rows.within(&kept);
                    self.put(kept, rows);
                }
            }
        }
    }

    fn put(&mut self, Span { start, end }: Span, rows: PackedRows) {
        self.added_bytes += SEGMENT_OVERHEAD_BYTES + start.len() + end.len();
        self.by_start.insert(start, Segment { end, rows });
    }

    /// The first segment that overlaps `span`, which is not empty.
    fn first_within(&self, span: &Span, direction: Direction) -> Option<(&Bytes, &Segment)> {
        let last_reaching_from_before = |key| {
            let last = self.by_start.range::<Bytes, _>(..key).next_back();
            last.filter(|(_, segment)| segment.end > span.start)
        };
        match direction {
            Direction::Forward => last_reaching_from_before(&span.start).or_else(|| {
                self.by_start
                    .range::<Bytes, _>(&span.start..&span.end)
                    .next()
            }),
            Direction::Reverse => last_reaching_from_before(&span.end),
        }
    }
}

/// Where a key starts, where its value starts, and where that ends.
type Offsets = [usize; 3];

/// Rows in key order. They are copies, because a row of the engine keeps its whole block in memory.
#[derive(Clone, Debug)]
pub(super) struct PackedRows {
    data: Bytes,
    offsets: Arc<[Offsets]>,
    /// The part of `offsets` that is valid.
    indexes: Range<usize>,
}

impl PackedRows {
    pub(super) fn into_rows(self) -> impl DoubleEndedIterator<Item = Row> {
        self.indexes.map(move |index| {
            let [key, value, end] = self.offsets[index];
            (self.data.slice(key..value), self.data.slice(value..end))
        })
    }

    fn within(&self, span: &Span) -> Self {
        let valid = &self.offsets[self.indexes.clone()];
        let index_of = |bound: &[u8]| {
            self.indexes.start
                + valid.partition_point(|[key, value, _]| self.data[*key..*value] < *bound)
        };
        Self {
            indexes: index_of(&span.start)..index_of(&span.end),
            ..self.clone()
        }
    }

    /// Becomes the union with `other` if one of them is empty, and returns whether it did.
    fn absorb(&mut self, other: &Self) -> bool {
        if self.indexes.is_empty() {
            self.clone_from(other);
            return true;
        }
        other.indexes.is_empty()
    }

    fn bytes(&self) -> usize {
        self.data.len() + size_of_val(&*self.offsets)
    }
}

/// Collects the rows of a scan.
#[derive(Default)]
pub(super) struct RowPacker {
    data: Vec<u8>,
    offsets: Vec<Offsets>,
}

impl RowPacker {
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        let start = self.data.len();
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        self.offsets
            .push([start, start + key.len(), self.data.len()]);
    }

    pub(super) fn last_key(&self) -> Option<&[u8]> {
        let [key, value, _] = *self.offsets.last()?;
        Some(&self.data[key..value])
    }

    pub(super) fn bytes(&self) -> usize {
        self.data.len()
    }

    /// `direction` is the order in which the rows were pushed.
    pub(super) fn finish(mut self, direction: Direction) -> PackedRows {
        if direction == Direction::Reverse {
            self.offsets.reverse();
        }
        PackedRows {
            data: self.data.into_boxed_slice().into(),
            indexes: 0..self.offsets.len(),
            offsets: self.offsets.into(),
        }
    }
}
