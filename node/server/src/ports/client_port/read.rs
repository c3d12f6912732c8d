//! Serving a read from a view of the state: a get, or one page of a scan.
//!
//! A page is sent as several frames to limit memory use on both sides. The key field of the last
//! frame holds the cursor for the next page; it is empty at the end of the range.

mod bounds;
mod cursor;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_raft::access::check_operation;
use kelp_raft::{
    CachedRecord, NodeId, OperationRef, Record, ReplyStatus, ScanRange, ScanStep, ScanSteps,
    StateError, StateView, Transaction,
};
use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights};
use kelp_seams::Monotonic;
use kelp_wire::{
    CollectionType, Response, ResponseFields, Revision, SCAN_ENTRY_HEADER_BYTES, Scan, ScanEntry,
    SessionToken, Status, encode_response,
};

use super::answer;
use super::scan_snapshots::{ScanSnapshots, TooMany};
use super::session::RequestMark;
use crate::ports::connections::PortContext;
use crate::ports::connections::disk_read::{ReadLimit, Tried};
use crate::ports::connections::lane::footprint::Footprint;

pub(super) use bounds::check_scan;
use bounds::{Bounds, check_range};
use cursor::Cursor;

/// Entries are collected into frames of about this size.
pub(super) const FRAME_BYTES_TARGET: usize = 256 << 10;

/// Approximate maximum of deleted keys that a page skips (0.1 s). After a mass delete there may be
/// millions between two live keys, and the page must meet its deadline.
const SKIPPED_MAX: usize = 1 << 16;

/// The same limit on the connection's task. Beyond it the page is read on a blocking thread.
const SKIPPED_INLINE_MAX: usize = 1 << 11;

/// The limit is checked after this many consecutive deleted keys.
const SKIPPED_STEP: usize = 64;

/// A value that is left out for its length counts as this many deleted keys: it takes as long to read.
const SKIPPED_PER_LONG_VALUE: usize = SKIPPED_MAX / 8;

/// The epoch of every session token.
pub(super) const EPOCH: u64 = 0;

/// A read request.
pub(super) enum Read {
    /// One key.
    Get {
        /// Database of the key.
        database: u8,
        /// The user key.
        key: Bytes,
        /// Whether only the revision and the deadline are wanted.
        without_value: bool,
    },
    /// A page of an ordered range.
    Scan(ScanJob),
    /// A read-only transaction.
    Transaction {
        /// Database of the keys.
        database: u8,
        transaction: Transaction,
    },
    /// Redis commands that only read.
    Redis {
        database: u8,
        request: kelp_redis::Request,
        /// They decide what a listing shows.
        rights: Arc<Rights>,
    },
}

/// One page of a scan.
pub(super) struct ScanJob {
    range: ScanRange,
    entry_count_max: usize,
    bytes_max: usize,
    keys_only: bool,
    /// The length of the common prefix of the range.
    prefix_bytes: u16,
    snapshot: Option<Snapshot>,
}

/// The state of a snapshot scan.
struct Snapshot {
    node: NodeId,
    scan_snapshots: Arc<ScanSnapshots>,
    /// The snapshot's number, from the second page on.
    held: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanFault {
    /// The request is invalid.
    Bad(&'static str),
    /// The snapshot has expired or is on another node.
    Gone,
}

impl Read {
    /// The keys that it reads.
    pub(super) fn footprint(&self) -> Footprint {
        match self {
            Self::Get { database, key, .. } => Footprint::of_key(*database, key),
            Self::Scan(_) | Self::Transaction { .. } | Self::Redis { .. } => Footprint::Everything,
        }
    }

    /// Checks it again, against rights that have changed since it arrived.
    pub(super) fn check(&self, rights: &Rights) -> Result<(), MissingRight> {
        let database = match self {
            Self::Get { database, key, .. } => {
                rights.check_key(Action::Get, key, KeyAccess::Read)?;
                database
            }
            Self::Scan(job) => {
                check_range(rights, &job.range.start, &job.range.end)?;
                &job.range.database
            }
            Self::Transaction {
                database,
                transaction,
            } => {
                check_operation(rights, &OperationRef::Transaction(transaction.borrow()))?;
                database
            }
            Self::Redis {
                database, request, ..
            } => {
                rights.check_request(request)?;
                database
            }
        };
        rights.check_named_database(*database)
    }

    /// Appends the reply to `out` if it needs no disk access and surely fits `bytes_max`. Otherwise
    /// appends nothing and returns `None`: [`Read::serve`] must then run on a blocking thread.
    ///
    /// # Errors
    /// The storage engine failed, or a key has the wrong type; nothing was appended.
    pub(super) fn serve_cached(
        &self,
        view: &StateView,
        mark: RequestMark,
        bytes_max: usize,
        out: &mut BytesMut,
    ) -> Tried {
        match self {
            Self::Get {
                database,
                key,
                without_value,
            } => match view.get_cached(*database, key) {
                Ok(CachedRecord::Hit(Some(record))) if record.value.len() > bytes_max => Ok(None),
                Ok(CachedRecord::Hit(record)) => {
                    get(view, record, *without_value, mark, out).map(Some)
                }
                Ok(CachedRecord::NeedsDisk) => Ok(None),
                Err(StateError::WrongType(_)) if *without_value => Ok(None),
                Err(error) => Err(error),
            },
            Self::Scan(job) if view.is_in_memory() && job.bytes_max <= bytes_max => {
                job.serve(view, mark, out, SKIPPED_INLINE_MAX, false)
            }
            Self::Transaction { .. }
                if view.is_in_memory() && mark.value_bytes_max() <= bytes_max =>
            {
                self.serve(view, mark, ReadLimit::NONE, out)
            }
            Self::Scan(_) | Self::Transaction { .. } | Self::Redis { .. } => Ok(None),
        }
    }

    /// Appends the reply to `out`; may read the disk. Returns `None` if it exceeds `limit`.
    ///
    /// # Errors
    /// The storage engine failed, or a key has the wrong type; nothing was appended.
    pub(super) fn serve(
        &self,
        view: &StateView,
        mark: RequestMark,
        limit: ReadLimit,
        out: &mut BytesMut,
    ) -> Tried {
        match self {
            Self::Get {
                database,
                key,
                without_value,
            } => {
                let record = if *without_value {
                    view.head(*database, key)?
                } else {
                    view.get(*database, key)?
                };
                let bytes = record.as_ref().map_or(0, |record| record.value.len());
                if bytes > limit.reply_bytes_max && !without_value {
                    return Ok(None);
                }
                get(view, record, *without_value, mark, out).map(Some)
            }
            Self::Scan(job) => job.serve(view, mark, out, SKIPPED_MAX, true),
            Self::Transaction {
                database,
                transaction,
            } => {
                let answer = view.transaction(*database, transaction.borrow())?;
                Ok(Some(answered(answer.as_deref(), mark, out)))
            }
            Self::Redis {
                database,
                request,
                rights,
            } => {
                let seed = mark.started.as_nanos();
                let redis = view.redis(seed)?.with_rights(rights);
                let Some(outcome) = limit.execute(redis, *database, request)? else {
                    return Ok(None);
                };
                let reply = outcome.reply.encode(request.version);
                Ok(Some(answer::redis_read(out, mark, &reply, token(view)?)))
            }
        }
    }
}

/// The answer of a transaction, which has no revision when it changed nothing.
fn answered(answer: Option<&[u8]>, mark: RequestMark, out: &mut BytesMut) -> Status {
    let Some(value) = answer.filter(|answer| !answer::has_long_value(mark, answer)) else {
        return answer::refused_command(out, mark, ReplyStatus::TransactionTooLarge);
    };
    answer::value(out, mark, value);
    Status::Ok
}

/// The session token for a read from this view.
fn token(view: &StateView) -> Result<Option<SessionToken>, StateError> {
    let applied = view.applied()?;
    Ok(applied.map(|index| SessionToken {
        index: index.get(),
        epoch: EPOCH,
    }))
}

fn get(
    view: &StateView,
    record: Option<Record>,
    without_value: bool,
    mark: RequestMark,
    out: &mut BytesMut,
) -> Result<Status, StateError> {
    let Some(record) = record else {
        let absent = Response {
            fields: ResponseFields {
                token: token(view)?,
                ..ResponseFields::default()
            },
            ..Response::new(mark.id, mark.opcode, Status::NotFound)
        };
        encode_response(out, &absent);
        return Ok(Status::NotFound);
    };
    if !without_value && record.value.len() > mark.value_bytes_max() {
        return Ok(answer::too_long(out, mark, record.value.len()));
    }
    let fields = ResponseFields {
        time_left: view.time_left(&record)?,
        token: token(view)?,
        ..ResponseFields::with_revision(record.revision)
    };
    let found = Response {
        fields,
        value: if without_value { &[] } else { &record.value },
        ..Response::new(mark.id, mark.opcode, Status::Ok)
    };
    answer::put_response(out, &found);
    Ok(Status::Ok)
}

impl ScanJob {
    /// Turns the request into a range of the state.
    ///
    /// # Errors
    /// The cursor or the bounds are invalid, or the snapshot is on another node.
    pub(super) fn new(scan: &Scan<'_>, port: &PortContext) -> Result<Self, ScanFault> {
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
    pub(super) fn view(&self, now: Monotonic) -> Result<Option<StateView>, ScanFault> {
        let Some((snapshot, held)) = self.snapshot.as_ref().and_then(|it| Some((it, it.held?)))
        else {
            return Ok(None);
        };
        let view = snapshot.scan_snapshots.find(held, now);
        view.map(Some).ok_or(ScanFault::Gone)
    }

    /// Serves a page. After `passed_max` deleted keys it ends early if allowed, or returns `None`.
    fn serve(
        &self,
        view: &StateView,
        mark: RequestMark,
        out: &mut BytesMut,
        passed_max: usize,
        may_end_early: bool,
    ) -> Tried {
        let start = out.len();
        let served = self.stream(view, mark, out, passed_max, may_end_early);
        if !matches!(served, Ok(Some(Status::Ok))) {
            out.truncate(start);
        }
        if let Ok(Some(Status::Overloaded)) = served {
            let text = "this node has reached its limit of open snapshot scans; try again later";
            answer::plain_refusal(out, mark, Status::Overloaded, text);
        }
        served
    }

    fn stream(
        &self,
        view: &StateView,
        mark: RequestMark,
        out: &mut BytesMut,
        passed_max: usize,
        may_end_early: bool,
    ) -> Tried {
        let mut frame = BytesMut::new();
        let mut last_key = Bytes::new();
        let (mut entry_count, mut bytes, mut passed) = (0, 0, 0);
        let mut cursor = Bytes::new();
        let mut steps = self.steps(view, mark);
        while let Some(found) = steps.next() {
            let found = match found? {
                ScanStep::Record(key, record) if self.omits(&record, mark) => {
                    ScanStep::Passed(SKIPPED_PER_LONG_VALUE, key)
                }
                found => found,
            };
            let (key, record) = match found {
                ScanStep::Record(key, record) => (key, record),
                ScanStep::Passed(count, through) => {
                    passed += count;
                    last_key = through;
                    let is_full = entry_count > 0 && entry_count >= self.entry_count_max;
                    if passed < passed_max && !is_full {
                        continue;
                    }
                    if !may_end_early && !is_full {
                        return Ok(None);
                    }
                    let Ok(next) = self.cursor(view, mark, &last_key) else {
                        return Ok(Some(Status::Overloaded));
                    };
                    cursor = next;
                    break;
                }
            };
            let collection = CollectionType::from_byte(steps.kind() as u8);
            let has_value = !self.keys_only && collection.is_none();
            let entry = ScanEntry {
                key: &key,
                value: if has_value { &record.value } else { &[] },
                revision: record.revision,
            };
            let full = entry_count >= self.entry_count_max
                || bytes + entry.encoded_bytes() > self.bytes_max;
            if full && entry_count > 0 {
                let Ok(next) = self.cursor(view, mark, &last_key) else {
                    return Ok(Some(Status::Overloaded));
                };
                cursor = next;
                break;
            }
            if !frame.is_empty() && frame.len() + entry.encoded_bytes() > FRAME_BYTES_TARGET {
                put_frame(out, mark, &frame, None);
                frame.clear();
            }
            entry.encode_typed(collection, &mut frame);
            entry_count += 1;
            bytes += SCAN_ENTRY_HEADER_BYTES + key.len() + entry.value.len();
            last_key = key;
        }
        if cursor.is_empty() {
            self.release();
        }
        let revision = view.revision()?;
        put_frame(out, mark, &frame, Some((&cursor, revision)));
        Ok(Some(Status::Ok))
    }

    /// Whether the page leaves out a key because the client does not take its value.
    fn omits(&self, record: &Record, mark: RequestMark) -> bool {
        !self.keys_only && record.value.len() > mark.value_bytes_max()
    }

    fn steps(&self, view: &StateView, mark: RequestMark) -> ScanSteps {
        let mut scan = view.scan(self.range.clone());
        if mark.is_redis {
            scan = scan.with_collections();
        }
        if self.keys_only {
            scan = scan.keys_only();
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

    /// The cursor for the page after `last_key`.
    fn cursor(
        &self,
        view: &StateView,
        mark: RequestMark,
        last_key: &[u8],
    ) -> Result<Bytes, TooMany> {
        let cursor = Cursor {
            prefix_bytes: self.prefix_bytes,
            snapshot_id: self.hold(view, mark.started)?,
            last_key,
        };
        Ok(cursor.encode())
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

/// Appends one frame of a page of entries or changes. The last one has a cursor, which is empty if
/// no page follows, and the revision up to which the page is complete.
pub(super) fn put_frame(
    out: &mut BytesMut,
    mark: RequestMark,
    entries: &[u8],
    last: Option<(&[u8], Revision)>,
) {
    let response = Response {
        more: last.is_none(),
        fields: ResponseFields {
            revision: last.map(|(_, revision)| revision),
            ..ResponseFields::default()
        },
        key: last.map_or(&[], |(cursor, _)| cursor),
        value: entries,
        ..Response::new(mark.id, mark.opcode, Status::Ok)
    };
    answer::put_response(out, &response);
}

#[cfg(test)]
mod tests;
