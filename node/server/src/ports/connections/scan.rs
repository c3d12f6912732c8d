//! One page of an ordered range, for the scans of the client port and for KELP.RANGE.

mod bounds;
pub(crate) mod cursor;
mod snapshots;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Kind;
use kelp_redis::cluster::slot_of;
use kelp_seams::Monotonic;
use kelp_state::{NodeId, Revision, ScanRange, ScanStep, ScanSteps, StateError, StateView};
use kelp_wire::{CollectionType, Scan, ScanEntry, WithoutValue};

use super::PortContext;
use bounds::Bounds;
pub(crate) use bounds::half_open;
pub(crate) use bounds::{check_range, check_scan, range_of, snapshot_range};
use cursor::Cursor;
pub(crate) use snapshots::ScanSnapshots;
use snapshots::TooMany;

/// Approximate maximum of deleted keys that a page skips (0.1 s). After a mass delete there may be
/// millions between two live keys, and the page must meet its deadline.
pub(crate) const SKIPPED_MAX: usize = 1 << 16;

/// The same limit on the connection's task. Beyond it the page is read on a blocking thread.
const SKIPPED_INLINE_MAX: usize = 1 << 11;

/// The limit is checked after this many consecutive deleted keys.
pub(crate) const SKIPPED_STEP: usize = 64;

/// Of a value of another shard, this many bytes count as one deleted key.
const BYTES_PER_SKIPPED: usize = 1 << 10;

pub(crate) const TOO_MANY_SNAPSHOTS: &str =
    "this node has reached its limit of open snapshot scans; try again later";

/// One page of a scan.
#[derive(Clone)]
pub(crate) struct ScanJob {
    pub(crate) range: ScanRange,
    pub(crate) entry_count_max: usize,
    pub(crate) bytes_max: usize,
    pub(crate) keys_only: bool,
    /// The length of the common prefix of the range.
    pub(crate) prefix_bytes: u16,
    pub(crate) snapshot: Option<Snapshot>,
    /// The only hash slots whose keys are returned.
    pub(crate) slots: Option<Range<usize>>,
}

/// The state of a snapshot scan.
#[derive(Clone)]
pub(crate) struct Snapshot {
    node: NodeId,
    scan_snapshots: Arc<ScanSnapshots>,
    /// The snapshot's number, from the second page on.
    held: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanFault {
    /// The request is invalid.
    Bad(&'static str),
    /// The snapshot has expired or is on another node.
    Gone,
}

/// Who reads a page, and what they can take.
#[derive(Clone, Copy)]
pub(crate) struct PageReader {
    pub(crate) started: Monotonic,
    /// A key with a longer value is listed without it.
    pub(crate) value_bytes_max: usize,
    /// Unlike the limit of the scan, it also holds for the first entry.
    pub(crate) reply_bytes_max: usize,
    pub(crate) runner: ScanRunner,
}

/// What reads a page.
#[derive(Clone, Copy)]
pub(crate) enum ScanRunner {
    Connection,
    /// A thread that may block. After many deleted keys, the page ends early there.
    Thread,
}

pub(crate) enum PageEnd {
    /// The cursor is empty at the end of the range.
    Complete {
        cursor: Bytes,
        revision: Revision,
    },
    /// It needs more time or memory than the reader has.
    OverLimit,
    TooManySnapshots,
}

impl ScanJob {
    /// Turns the request into a range of the state.
    ///
    /// # Errors
    /// The cursor or the bounds are invalid, or the snapshot is on another node.
    pub(crate) fn new(scan: &Scan<'_>, port: &PortContext) -> Result<Self, ScanFault> {
        let Bounds {
            start,
            end,
            prefix_bytes,
            snapshot_id,
        } = Bounds::of(scan).map_err(ScanFault::Bad)?;
        let snapshot = match snapshot_id {
            Some((node, _)) if node != port.node => return Err(ScanFault::Gone),
            snapshot_id => (scan.snapshot || snapshot_id.is_some()).then(|| Snapshot {
                node: port.node,
                scan_snapshots: Arc::clone(&port.scan_snapshots),
                held: snapshot_id.map(|(_, number)| number),
            }),
        };
        Ok(Self {
            snapshot,
            slots: None,
            range: ScanRange {
                database: scan.database,
                start,
                end,
                reverse: scan.reverse,
            },
            entry_count_max: scan.page_entries_max(),
            bytes_max: scan.page_bytes_max(),
            keys_only: scan.keys_only,
            prefix_bytes,
        })
    }

    /// The snapshot that an earlier page pinned, if any.
    pub(crate) fn view(&self, now: Monotonic) -> Result<Option<StateView>, ScanFault> {
        let Some((snapshot, held)) = self.snapshot.as_ref().and_then(|it| Some((it, it.held?)))
        else {
            return Ok(None);
        };
        let view = snapshot.scan_snapshots.find(held, now);
        view.map(Some).ok_or(ScanFault::Gone)
    }

    /// Gives the entries of a page to `take`. They count only if the page is complete.
    pub(crate) fn page(
        &self,
        view: &StateView,
        reader: PageReader,
        take: &mut dyn FnMut(ScanEntry<'_>, Option<WithoutValue>),
    ) -> Result<PageEnd, StateError> {
        let bytes_max = self.bytes_max.min(reader.reply_bytes_max);
        let mut last_key = Bytes::new();
        let (mut entry_count, mut bytes, mut passed) = (0, 0, 0);
        let mut steps = self.steps(view);
        while let Some(found) = steps.next() {
            let found = match found? {
                ScanStep::Record(key, record)
                    if self
                        .slots
                        .as_ref()
                        .is_some_and(|own| !own.contains(&slot_of(&key))) =>
                {
                    ScanStep::Passed(1 + record.value.len() / BYTES_PER_SKIPPED, key)
                }
                found => found,
            };
            let is_full = entry_count > 0 && entry_count >= self.entry_count_max;
            let (key, record) = match found {
                ScanStep::Record(key, record) => (key, record),
                ScanStep::Passed(count, through) => {
                    (passed, last_key) = (passed + count, through);
                    match reader.runner {
                        _ if is_full => {}
                        ScanRunner::Connection if passed >= SKIPPED_INLINE_MAX => {
                            return Ok(PageEnd::OverLimit);
                        }
                        ScanRunner::Thread if passed >= SKIPPED_MAX => {}
                        ScanRunner::Connection | ScanRunner::Thread => continue,
                    }
                    return self.end_after(view, reader, &last_key);
                }
            };
            let is_too_long = steps.is_too_long() || record.value.len() > reader.value_bytes_max;
            let without_value = Some(without_value(steps.kind()))
                .filter(|kind| *kind != WithoutValue::String || is_too_long);
            let has_value = without_value.is_none();
            let entry = ScanEntry {
                key: &key,
                value: if has_value { &record.value } else { &[] },
                revision: record.revision,
            };
            bytes += entry.encoded_bytes();
            if is_full || (entry_count > 0 && bytes > bytes_max) {
                return self.end_after(view, reader, &last_key);
            }
            if bytes > reader.reply_bytes_max {
                return Ok(PageEnd::OverLimit);
            }
            take(entry, without_value);
            if is_too_long {
                // A value that was read costs its time, also if it is not sent.
                bytes += record.value.len();
            }
            entry_count += 1;
            last_key = key;
        }
        self.release();
        Ok(PageEnd::Complete {
            cursor: Bytes::new(),
            revision: view.revision()?,
        })
    }

    fn steps(&self, view: &StateView) -> ScanSteps {
        let mut scan = view.scan(self.range.clone()).with_collections();
        if self.keys_only {
            scan = scan.without_values();
        }
        scan.steps(SKIPPED_STEP)
    }

    /// Releases the view that an earlier page pinned.
    fn release(&self) {
        if let Some(snapshot) = &self.snapshot
            && let Some(held) = snapshot.held
        {
            snapshot.scan_snapshots.release(held);
        }
    }

    /// Ends a page with the cursor for the one after `last_key`.
    fn end_after(
        &self,
        view: &StateView,
        reader: PageReader,
        last_key: &[u8],
    ) -> Result<PageEnd, StateError> {
        // The clock of a snapshot never moves, so later pages could not wait for it.
        let is_first = self.snapshot.as_ref().is_some_and(|own| own.held.is_none());
        let may_be_overdue = || match reader.runner {
            ScanRunner::Connection => Ok(view.may_be_overdue()),
            ScanRunner::Thread => view.may_be_overdue_on_disk(),
        };
        if is_first && may_be_overdue()? {
            return Err(StateError::Overdue);
        }
        let Ok(snapshot_id) = self.hold(view, reader.started) else {
            return Ok(PageEnd::TooManySnapshots);
        };
        let cursor = Cursor {
            prefix_bytes: self.prefix_bytes,
            snapshot_id,
            last_key,
        };
        Ok(PageEnd::Complete {
            cursor: cursor.encode(),
            revision: view.revision()?,
        })
    }

    /// Pins the view for the next page of a snapshot scan.
    fn hold(&self, view: &StateView, now: Monotonic) -> Result<Option<(NodeId, u64)>, TooMany> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let held = match snapshot.held {
            Some(held) => held,
            None => snapshot.scan_snapshots.hold(view, now)?,
        };
        Ok(Some((snapshot.node, held)))
    }
}

/// The type in an entry that has no value.
pub(crate) fn without_value(kind: Kind) -> WithoutValue {
    CollectionType::from_byte(kind as u8).map_or(WithoutValue::String, WithoutValue::Collection)
}
