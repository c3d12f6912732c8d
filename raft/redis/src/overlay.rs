//! Pending writes on top of a store, with rollback of the running request.
//!
//! A key that several requests change is written once.

mod kept;
mod patch;
mod points;
mod scan;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::layout::RECORD;
use crate::script::RecentPrograms;
use crate::{Result, ScanCache, Span, Store};
use kept::Kept;
use patch::UndoPatch;
pub(crate) use patch::{OpenRow, Patch};
pub(crate) use points::Key;
use points::{Point, Points};

/// Scans are cached once they have passed this many pending deletes: tens of microseconds.
const UNCACHED_STEPS_MAX: u64 = 1_024;
/// A longer undo list is freed before the writes are stored, when a request needs the most memory.
const KEPT_UNDO_COUNT_MAX: usize = 4_096;

/// One write to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a key.
    Put(Bytes, Bytes),
    /// Deletes a key.
    Delete(Bytes),
    /// Deletes a range of keys.
    DeleteSpan(Span),
}

/// Pending writes.
///
/// Invariants:
/// - Deleted spans do not overlap.
/// - A point within a deleted span is newer than the span.
/// - While writes are pending, the store changes only with a call of [`Overlay::note_stored`].
#[derive(Debug, Default)]
pub struct Overlay {
    points: Points,
    /// Start to end.
    spans: BTreeMap<Bytes, Bytes>,
    /// The number of the running request.
    request: u64,
    /// The positions of `points` that are older than the running request.
    older_count: usize,
    /// What the running request replaced, oldest first.
    undo_points: Vec<(usize, Option<Point>)>,
    /// The patches of a position are older than its entries in `undo_points`.
    undo_patches: Vec<UndoPatch>,
    undo_spans: Vec<(Bytes, Option<Bytes>)>,
    growth: Growth,
    kept: Option<Kept>,
    /// Decides what a script call is charged. Neither a rollback nor `drain` changes it.
    pub(crate) recent_programs: RefCell<RecentPrograms>,
    /// The pending deletes that `scan_uncharged` has passed, and what it has found since then.
    steps: Cell<u64>,
    scans: ScanCache,
}

/// What the running request has added. It decides replies, so it is part of the log format.
#[derive(Debug, Default)]
struct Growth {
    /// The keys and newest values of its writes.
    written_bytes: usize,
    /// The writes of earlier requests that these replace.
    replaced_bytes: usize,
    /// The keys and spans that were not pending before.
    count: usize,
}

impl Overlay {
    /// Whether nothing is pending.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.points.is_empty() && self.spans.is_empty()
    }

    /// Takes the writes, in an order in which they can be stored.
    pub fn drain(&mut self) -> impl Iterator<Item = Write> + use<> {
        if self.undo_points.capacity() > KEPT_UNDO_COUNT_MAX {
            self.undo_points = Vec::new();
        }
        self.kept = None;
        let spans = std::mem::take(&mut self.spans).into_iter();
        let points =
            std::mem::take(&mut self.points)
                .into_writes()
                .map(|(key, value)| match value {
                    Some(value) => Write::Put(key, value),
                    None => Write::Delete(key),
                });
        self.start_request();
        spans
            .map(|(start, end)| Write::DeleteSpan(start..end))
            .chain(points)
    }

    /// Starts a request. Earlier writes can no longer be rolled back.
    #[inline]
    pub fn begin(&mut self) {
        // `drain` and `roll_back` leave nothing to undo.
        if !self.is_empty() || self.steps.get() > 0 {
            self.start_request();
        }
    }

    fn start_request(&mut self) {
        self.request += 1;
        self.older_count = self.points.len();
        self.growth = Growth::default();
        self.undo_points.clear();
        self.undo_patches.clear();
        self.undo_spans.clear();
        if self.is_empty() && self.steps.take() >= UNCACHED_STEPS_MAX {
            self.scans = ScanCache::default();
        }
    }

    /// Undoes the writes of the running request.
    #[inline]
    pub fn roll_back(&mut self) {
        if !self.is_empty() {
            self.undo();
        }
    }

    fn undo(&mut self) {
        self.kept = None;
        for (position, old) in self.undo_points.drain(..).rev() {
            self.scans.forget_key(self.points.at(position).0);
            self.points.replace(position, old);
        }
        self.roll_back_patches();
        self.points.truncate(self.older_count);
        for (start, _) in &self.undo_spans {
            if let Some(end) = self.spans.get(start) {
                self.scans.forget(&(start.clone()..end.clone()));
            }
        }
        self.growth = Growth::default();
        for (start, end) in self.undo_spans.drain(..).rev() {
            match end {
                Some(end) => self.spans.insert(start, end),
                None => self.spans.remove(&start),
            };
        }
    }

    /// Sets or deletes a key. Returns the length of the pending value that this replaces.
    pub fn set(&mut self, key: Bytes, value: Option<Bytes>) -> usize {
        self.set_key(Key::Owned(key), value)
    }

    /// Like `set`, for a key that may be borrowed.
    pub(crate) fn set_key(&mut self, key: Key<'_>, value: Option<Bytes>) -> usize {
        let (request, key_bytes) = (self.request, key.bytes().len());
        let position = self.points.position(key);
        self.kept.take_if(|kept| kept.position == position);
        self.scans.forget_key(self.points.at(position).0);
        self.growth.written_bytes += key_bytes + value.as_ref().map_or(0, Bytes::len);
        let old = self.points.replace(
            position,
            Some(Point {
                value,
                request,
                is_patched: false,
            }),
        );
        let replaced = old
            .as_ref()
            .and_then(|old| old.value.as_ref())
            .map_or(0, Bytes::len);
        match &old {
            Some(old) if old.request == request => {
                self.growth.written_bytes -= key_bytes + replaced;
                if !old.is_patched {
                    return replaced;
                }
            }
            Some(_) => self.growth.replaced_bytes += key_bytes + replaced,
            None => self.growth.count += 1,
        }
        self.undo_points.push((position, old));
        replaced
    }

    /// The bytes of the keys and values that the running request has written, each key once.
    pub(crate) fn written_bytes(&self) -> usize {
        self.growth.written_bytes
    }

    /// By how much the running request has enlarged the pending writes, if each new row takes
    /// `row_bytes` besides its key and value.
    pub fn added_bytes(&self, row_bytes: usize) -> usize {
        let added = self.growth.written_bytes + self.growth.count * row_bytes;
        added.saturating_sub(self.growth.replaced_bytes)
    }

    /// Deletes a range of keys.
    pub fn delete_span(&mut self, mut span: Span) {
        if span.is_empty() {
            return;
        }
        self.kept = None;
        self.scans.forget(&span);
        self.growth.written_bytes += span.start.len() + span.end.len();
        self.growth.count += 1;
        for position in self.points.within(&span).collect::<Vec<_>>() {
            let old = self.points.replace(position, None);
            self.undo_points.push((position, old));
        }
        if let Some((start, _)) = self.span_around(&span.start) {
            span.start = start.clone();
        }
        for (start, end) in self.spans.extract_if(span.clone(), |_, _| true) {
            span.end = span.end.max(end.clone());
            self.undo_spans.push((start, Some(end)));
        }
        self.undo_spans.push((span.start.clone(), None));
        self.spans.insert(span.start, span.end);
    }

    /// Follows a write of `key` to the store itself.
    pub fn note_stored(&mut self, key: &Bytes) {
        self.scans.forget_key(key);
    }

    /// The value of `key` in `store` after the pending writes.
    pub fn get(&self, store: &dyn Store, key: &[u8]) -> Result<Option<Bytes>> {
        match self.pending(key) {
            Some(value) => Ok(value.cloned()),
            None => store.get(key),
        }
    }

    /// Like `get`; see [`Store::with_value`].
    pub(crate) fn with_value(
        &self,
        store: &dyn Store,
        key: &[u8],
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<()> {
        match self.pending(key) {
            Some(Some(value)) => read(value),
            Some(None) => {}
            None => return store.with_value(key, read),
        }
        Ok(())
    }

    /// What the pending writes make of `key`, if they change it.
    #[expect(clippy::option_option, reason = "unchanged, deleted or set")]
    #[inline]
    pub(crate) fn pending(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        match self.points.get(key) {
            Some((_, point)) => Some(point.value.as_ref()),
            None => self.is_in_span(key).then_some(None),
        }
    }

    /// The keys of the records that the running request has set or deleted, with their values now.
    /// The database and the user key start at bytes 1 and 2.
    pub fn written_records(&self) -> impl Iterator<Item = (&Bytes, Option<&Bytes>)> {
        self.undo_points.iter().filter_map(|(position, _)| {
            let (key, point) = self.points.at(*position);
            let point = point.filter(|_| key.first() == Some(&RECORD))?;
            Some((key, point.value.as_ref()))
        })
    }

    #[inline]
    fn is_in_span(&self, key: &[u8]) -> bool {
        !self.spans.is_empty() && self.span_around(key).is_some()
    }

    fn span_around(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        let before = self
            .spans
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back();
        before.filter(|(_, end)| key < &end[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Direction;
    use crate::MemoryStore;
    use crate::testing::Random;

    #[test]
    fn reads_rollbacks_and_commits_agree_with_a_map() {
        let mut random = Random::new(1);
        let (mut store, mut overlay) = (MemoryStore::default(), Overlay::default());
        let (mut model, mut saved) = (BTreeMap::new(), BTreeMap::new());
        for step in 0..20_000 {
            let [key, end, from, to] = [(); 4].map(|()| Bytes::from(random.below(30).to_string()));
            match random.below(20) {
                0 => {
                    store.commit(&mut overlay);
                    assert_eq!(store.rows, model);
                    saved.clone_from(&model);
                }
                1 | 2 => {
                    overlay.begin();
                    saved.clone_from(&model);
                }
                3 => {
                    overlay.roll_back();
                    model.clone_from(&saved);
                }
                4..8 => {
                    model.retain(|found, _| !(&key..&end).contains(&found));
                    overlay.delete_span(key..end);
                }
                8 | 9 => {
                    model.remove(&key);
                    overlay.set(key, None);
                }
                10..16 if model.contains_key(&key) => {
                    for _ in 0..random.pick(&[1, 1, 1, 2, 70]) {
                        let (offset, bytes) = (random.below(3), [random.pick(b"abc"); 6]);
                        let mut value = model[&key].to_vec();
                        value[offset..offset + 6].copy_from_slice(&bytes);
                        model.insert(key.clone(), value.into());
                        let row = overlay.open(&store, &key).unwrap().unwrap();
                        overlay.patch(&key, row, Patch { offset, bytes });
                    }
                    assert!(overlay.undo_patches.len() <= 64);
                }
                _ => {
                    model.insert(key.clone(), Bytes::from(format!("{step:8}")));
                    overlay.set(key, Some(format!("{step:8}").into()));
                }
            }
            assert_eq!(overlay.get(&store, &from), Ok(model.get(&from).cloned()));
            let (span, direction) = (
                from..to,
                random.pick(&[Direction::Forward, Direction::Reverse]),
            );
            let within = model.iter().filter(|(key, _)| span.contains(*key));
            let expected: Vec<_> = direction
                .order(within.map(|(key, value)| Ok((key.clone(), value.clone()))))
                .collect();
            let found = overlay.scan(&store, span.clone(), direction, |_| Ok(()));
            assert_eq!(found.collect::<Vec<_>>(), expected, "step {step}");
            if step % 4 == 0 {
                overlay.steps.update(|steps| steps + UNCACHED_STEPS_MAX);
            }
            let found = overlay.scan_uncharged(&store, span.clone(), direction);
            assert_eq!(found.collect::<Vec<_>>(), expected, "step {step}");
        }
    }

    #[test]
    fn a_rollback_frees_its_keys_and_keeps_the_older_ones() {
        let (store, mut overlay) = (MemoryStore::default(), Overlay::default());
        let key = |number: u32| Bytes::from(number.to_string());
        for round in 1..=20 {
            overlay.begin();
            for number in 50 * (round - 1)..50 * round {
                overlay.set(key(number), Some(key(number)));
            }
            overlay.begin();
            for number in 0..200 * round {
                overlay.set(key(number), Some(Bytes::new()));
            }
            overlay.roll_back();
            assert_eq!(overlay.points.len(), 50 * round as usize);
            for number in 0..200 * round {
                let expected = (number < 50 * round).then(|| key(number));
                assert_eq!(overlay.get(&store, &key(number)), Ok(expected));
            }
        }
    }
}
