//! A scan in bounded steps, which holds no view between them.

use std::ops::Bound;

use bytes::Bytes;
use kelp_redis::Span;
use kelp_storage::{Direction, ReadView, StorageError};

use crate::state::{INDEXED_HEAD_BYTES, StateError};

/// A step reads about this many bytes, which takes a millisecond or two.
const STEP_BYTES_MAX: usize = 4 << 20;

/// A row counts as at least this much of a step, so a step has at most 4,096 rows.
const ROW_BYTES_MIN: usize = 1 << 10;

/// The limit is checked after this many consecutive deleted rows.
const DELETED_COUNT_MAX: usize = 256;

/// The rows that are left to read. The last span is next.
#[derive(Clone)]
pub(super) struct Spans {
    left: Vec<Span>,
    needs_values: bool,
}

impl Spans {
    pub(super) fn new(mut spans: Vec<Span>) -> Self {
        spans.reverse();
        Self {
            left: spans,
            needs_values: true,
        }
    }

    /// For spans of records, which may then be cut to their heads.
    pub(super) fn of_heads(spans: Vec<Span>) -> Self {
        Self {
            needs_values: false,
            ..Self::new(spans)
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Passes the next keys and values to `visit`.
    pub(super) fn step(
        &mut self,
        view: &ReadView,
        visit: &mut dyn FnMut(&Bytes, Bytes) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let mut bytes = 0;
        while let Some(Span { start, end }) = self.left.pop() {
            let bounds = (Bound::Included(start), Bound::Excluded(end.clone()));
            let mut rows = view.range(bounds, Direction::Forward);
            if !self.needs_values {
                rows = rows.needing_only_heads(INDEXED_HEAD_BYTES);
            }
            for row in rows.pausing_after_deleted(DELETED_COUNT_MAX) {
                let key = match row {
                    Ok((key, value)) => {
                        bytes += ROW_BYTES_MIN.max(key.len() + value.len());
                        visit(&key, value)?;
                        key
                    }
                    Err(StorageError::ManyDeleted { through }) => {
                        bytes += ROW_BYTES_MIN * DELETED_COUNT_MAX;
                        through
                    }
                    Err(error) => return Err(error.into()),
                };
                if bytes >= STEP_BYTES_MAX {
                    self.left.push([&key[..], &[0]].concat().into()..end);
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
