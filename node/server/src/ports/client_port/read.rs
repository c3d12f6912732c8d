//! Serving a read from a view of the state: a get, or one page of a scan.
//!
//! A page is sent as several frames to limit memory use on both sides. The key field of the last
//! frame holds the cursor for the next page; it is empty at the end of the range.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights};
use kelp_state::access::check_operation;
use kelp_state::shard::{Coverage, Served, SlotGuard, Target, check_served};
use kelp_state::{
    CachedRecord, OperationRef, Record, ReplyStatus, StateError, StateView, Transaction,
};
use kelp_wire::{
    Response, ResponseFields, Revision, ScanEntry, SessionToken, Status, Typed, encode_response,
};

use super::session::RequestMark;
use super::{answer, entry_types};
use crate::access::Access;
use crate::ports::connections::disk_read::{ReadLimit, Tried};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::scan::half_open;
use crate::ports::connections::scan::{
    PageEnd, PageReader, ScanJob, ScanRunner, TOO_MANY_SNAPSHOTS, check_range,
};

/// Entries are collected into frames of about this size.
pub(super) const FRAME_BYTES_TARGET: usize = 256 << 10;

/// A read request.
#[derive(Clone)]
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
        slot_guard: Arc<SlotGuard>,
        access: Arc<Access>,
    },
}

impl Read {
    /// The keys that it reads.
    pub(super) fn footprint(&self) -> Footprint {
        match self {
            Self::Get { database, key, .. } => Footprint::of_key(*database, key),
            Self::Scan(_) | Self::Transaction { .. } | Self::Redis { .. } => Footprint::Everything,
        }
    }

    pub(super) fn check_served(&self, served: Served) -> Result<(), Target> {
        match self {
            Self::Get { database, key, .. } => served.check_key(*database, key),
            Self::Scan(job) => {
                let (first, end) = half_open(&job.range.start, &job.range.end);
                served.check_range(job.range.database, &first, end.as_deref())
            }
            Self::Transaction {
                database,
                transaction,
            } => check_served(
                served,
                *database,
                &OperationRef::Transaction(transaction.borrow()),
            ),
            Self::Redis {
                database, request, ..
            } => served.check_request(*database, request, Coverage::Cluster),
        }
    }

    /// Checks it again, against rights that have changed since it arrived.
    pub(super) fn check(&self, rights: &Rights) -> Result<(), MissingRight> {
        let database = match self {
            Self::Get { database, key, .. } => {
                rights.check_key(Action::Get, *database, key, KeyAccess::Read)?;
                database
            }
            Self::Scan(job) => {
                check_range(rights, job.range.database, &job.range.start, &job.range.end)?;
                &job.range.database
            }
            Self::Transaction {
                database,
                transaction,
            } => {
                check_operation(
                    rights,
                    *database,
                    &OperationRef::Transaction(transaction.borrow()),
                )?;
                database
            }
            Self::Redis {
                database, request, ..
            } => {
                rights.check_request_in(*database, request)?;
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
                scan(job, view, mark, ScanRunner::Connection, out)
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
            Self::Scan(job) => scan(job, view, mark, ScanRunner::Thread, out),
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
                slot_guard,
                access,
            } => {
                let seed = mark.started.as_nanos();
                let redis = view
                    .redis(seed)?
                    .with_rights(rights)
                    .with_slot_guard(slot_guard);
                let Some(outcome) = limit.execute(redis, *database, request)? else {
                    return Ok(None);
                };
                access.log_script_refusals(&outcome);
                let reply = outcome.reply.encode(request.version);
                Ok(Some(answer::redis_read(
                    out,
                    mark,
                    &reply,
                    token(view, mark)?,
                )))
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
fn token(view: &StateView, mark: RequestMark) -> Result<Option<SessionToken>, StateError> {
    let applied = view.applied()?;
    Ok(applied.map(|index| SessionToken {
        index: index.get(),
        epoch: mark.shard.get().into(),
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
                token: token(view, mark)?,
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
        token: token(view, mark)?,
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

/// Appends a page of a scan, or nothing and `None` if it needs a thread that may block.
fn scan(
    job: &ScanJob,
    view: &StateView,
    mark: RequestMark,
    runner: ScanRunner,
    out: &mut BytesMut,
) -> Tried {
    let reader = PageReader {
        started: mark.started,
        value_bytes_max: mark.value_bytes_max(),
        reply_bytes_max: usize::MAX,
        runner,
    };
    let (start, mut frame) = (out.len(), BytesMut::new());
    let mut added = Ok(());
    let end = job.page(view, reader, &mut |entry, without_value| {
        if added.is_ok() {
            added = add_entry(out, mark, &mut frame, (entry, without_value), job.keys_only);
        }
    });
    if let Err((status, text)) = added {
        out.truncate(start);
        answer::plain_refusal(out, mark, status, &text);
        return Ok(Some(status));
    }
    if let Ok(PageEnd::Complete { cursor, revision }) = &end {
        put_frame(out, mark, &frame, Some((cursor, *revision)));
        return Ok(Some(Status::Ok));
    }
    out.truncate(start);
    Ok(matches!(end?, PageEnd::TooManySnapshots).then(|| {
        answer::plain_refusal(out, mark, Status::Overloaded, TOO_MANY_SNAPSHOTS);
        Status::Overloaded
    }))
}

/// Adds an entry to the open `frame` of a page, after appending that if it is full. Returns the
/// refusal of the scan if the client cannot read the entry.
pub(super) fn add_entry(
    out: &mut BytesMut,
    mark: RequestMark,
    frame: &mut BytesMut,
    (entry, without_value): Typed<ScanEntry<'_>>,
    keys_only: bool,
) -> Result<(), (Status, String)> {
    // A client that asks for neither values nor types can read every key.
    let without_value = without_value.filter(|_| mark.is_redis || !keys_only);
    entry_types::check(mark, without_value)?;
    if !frame.is_empty() && frame.len() + entry.encoded_bytes() > FRAME_BYTES_TARGET {
        put_frame(out, mark, frame, None);
        frame.clear();
    }
    entry.encode_typed(without_value, frame);
    Ok(())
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
