//! Merges the pending writes into a scan of the store.

use std::cmp::Ordering;
use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use super::{Overlay, UNCACHED_STEPS_MAX};
use crate::{Direction, Result, Rows, Span, Store};

/// Passing a deleted span starts a scan of the store, which costs as much as this many deletes.
const SPAN_STEPS: u64 = 32;

impl Overlay {
    /// The rows of `store` after the pending writes. `step` is called for each seek in the store
    /// (with true) and for each pending delete that is passed (with false); its error ends the scan.
    pub fn scan<'a>(
        &'a self,
        store: &'a dyn Store,
        span: Span,
        direction: Direction,
        step: impl Fn(bool) -> Result<()> + Copy + 'a,
    ) -> Rows<'a> {
        if span.is_empty() {
            return Box::new(std::iter::empty());
        }
        let pending = self.points.within(&span).map(|at| self.points.at(at));
        let mut pending = direction.order(pending).peekable();
        let mut rest = span;
        let gaps = std::iter::from_fn(move || self.next_gap(&mut rest, direction));
        let stored = gaps.flat_map(move |gap| -> Rows<'a> {
            match step(true) {
                Ok(()) if !gap.is_empty() => store.scan(gap, direction),
                other => Box::new(other.err().map(Err).into_iter()),
            }
        });
        let mut stored = stored.peekable();
        Box::new(std::iter::from_fn(move || {
            loop {
                let order = match (stored.peek(), pending.peek(), direction) {
                    (Some(Ok((old, _))), Some((new, _)), Direction::Forward) => old.cmp(new),
                    (Some(Ok((old, _))), Some((new, _)), Direction::Reverse) => (*new).cmp(old),
                    (None, Some(_), _) => Ordering::Greater,
                    _ => Ordering::Less,
                };
                match order {
                    Ordering::Less => return stored.next(),
                    Ordering::Equal => drop(stored.next()),
                    Ordering::Greater => {}
                }
                let (key, point) = pending.next()?;
                if let Some(value) = point.and_then(|point| point.value.as_ref()) {
                    return Some(Ok((key.clone(), value.clone())));
                }
                if let Err(error) = step(false) {
                    return Some(Err(error));
                }
            }
        }))
    }

    /// Like `scan`, for a caller that does not pay for pending deletes. Repeated scans do not pass
    /// them again.
    pub fn scan_uncharged<'a>(
        &'a self,
        store: &'a dyn Store,
        span: Span,
        direction: Direction,
    ) -> Rows<'a> {
        let source = move |span| self.scan_counting(store, span, direction);
        if self.steps.get() < UNCACHED_STEPS_MAX {
            source(span)
        } else {
            self.scans.scan(span, direction, source)
        }
    }

    /// Scans up to one deleted span at a time. `scan` looks for the next stored row beyond all of
    /// them even if a pending row comes first, and the cache would not learn of that.
    fn scan_counting<'a>(
        &'a self,
        store: &'a dyn Store,
        mut rest: Span,
        direction: Direction,
    ) -> Rows<'a> {
        let count = move |steps: u64| self.steps.update(|sum| sum + steps);
        let step = move |is_seek: bool| {
            count((!is_seek).into());
            Ok(())
        };
        if self.spans.is_empty() {
            let is_unchanged = !rest.is_empty()
                && (self.points.is_empty() || self.points.within(&rest).next().is_none());
            if is_unchanged {
                return store.scan(rest, direction);
            }
            return self.scan(store, rest, direction, step);
        }
        let parts = std::iter::from_fn(move || {
            let before = rest.clone();
            self.next_gap(&mut rest, direction)?;
            if rest.is_empty() {
                return Some(before);
            }
            count(SPAN_STEPS);
            Some(match direction {
                Direction::Forward => before.start..rest.start.clone(),
                Direction::Reverse => rest.end.clone()..before.end,
            })
        });
        Box::new(parts.flat_map(move |part| self.scan(store, part, direction, step)))
    }

    /// Takes the part of `rest` up to the next deleted span, and drops that span. It may be empty.
    fn next_gap(&self, rest: &mut Span, direction: Direction) -> Option<Span> {
        if rest.is_empty() {
            return None;
        }
        let deleted = match direction {
            Direction::Forward => self.span_around(&rest.start).or_else(|| {
                self.spans
                    .range::<Bytes, _>((Included(&rest.start), Excluded(&rest.end)))
                    .next()
            }),
            Direction::Reverse => self
                .spans
                .range::<Bytes, _>(..&rest.end)
                .next_back()
                .filter(|(_, end)| **end > rest.start),
        };
        Some(match (deleted, direction) {
            (None, _) => std::mem::take(rest),
            (Some((start, end)), Direction::Forward) => {
                std::mem::replace(&mut rest.start, end.clone())..start.clone()
            }
            (Some((start, end)), Direction::Reverse) => {
                end.clone()..std::mem::replace(&mut rest.end, start.clone())
            }
        })
    }
}
