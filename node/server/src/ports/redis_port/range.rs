//! KELP.RANGE: a page of a scan of the client port. Its cursor is in Base64, so that it is text.

use std::ops::Bound;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kelp_raft::{StateError, StateView};
use kelp_redis::own::range::RangeQuery;
use kelp_redis::own::{KeyState, revision_reply};
use kelp_redis::{Error, Kind, Reply, Result};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, Scan, ScanBound};

use super::node_call::NodeCall;
use crate::ports::connections::PortContext;
use crate::ports::connections::disk_read::ReadLimit;
use crate::ports::connections::scan::{
    PageEnd, PageReader, Place, ScanFault, ScanJob, TOO_MANY_SNAPSHOTS,
};

const BAD_CURSOR: &str = "ERR invalid cursor; send it with the arguments of the first page";

impl NodeCall {
    pub(super) async fn range(self, database: u8) -> Result<Reply> {
        let (context, query) = (&self.context, RangeQuery::parse(&self.arguments)?);
        let job = job_of(&query, database, &context.port)?;
        let checked = context.view_for(
            self.actor.credential,
            database,
            self.command,
            &self.arguments,
        );
        let newest = checked.await?.view;
        let started = context.port.clock.monotonic();
        let view = job.view(started).map_err(error_of)?.unwrap_or(newest);
        let read = move |limit: ReadLimit| {
            let reader = PageReader {
                started,
                lists_collections: true,
                value_bytes_max: LARGE_VALUE_BYTES_MAX,
                reply_bytes_max: limit.reply_bytes_max,
                place: Place::Thread,
            };
            page(&job, &view, reader)
        };
        context.within_memory(|reply| reply, read).await
    }
}

fn job_of(query: &RangeQuery, database: u8, port: &PortContext) -> Result<ScanJob> {
    let cursor = query
        .cursor
        .as_ref()
        .map(|text| URL_SAFE_NO_PAD.decode(text));
    let cursor = cursor.transpose().map_err(|_| Error::of(BAD_CURSOR))?;
    let (start, end) = &query.range;
    let scan = Scan {
        database,
        start,
        bound: end
            .as_deref()
            .map_or(ScanBound::Unbounded, ScanBound::Before),
        cursor: cursor.as_deref(),
        limit: query.limit,
        reverse: query.is_reverse,
        keys_only: !query.has_values,
        snapshot: query.is_snapshot,
        ..Scan::default()
    };
    let job = ScanJob::new(&scan, port).map_err(error_of)?;
    // The rights were checked for the arguments, so the cursor must not widen the range.
    let starts_within = match &job.range.start {
        Bound::Included(key) | Bound::Excluded(key) => key >= start,
        Bound::Unbounded => start.is_empty(),
    };
    let ends_within = match (&job.range.end, end) {
        (_, None) => true,
        (Bound::Excluded(key), Some(end)) => key <= end,
        (Bound::Included(_) | Bound::Unbounded, Some(_)) => false,
    };
    if starts_within && ends_within {
        Ok(job)
    } else {
        Err(Error::of(BAD_CURSOR))
    }
}

/// The reply; `None` if it is over the reader's limit.
fn page(
    job: &ScanJob,
    view: &StateView,
    reader: PageReader,
) -> std::result::Result<Option<Reply>, StateError> {
    let mut entries = Vec::new();
    let end = job.page(view, reader, &mut |entry, collection| {
        let has_value = !job.keys_only && collection.is_none();
        let state = KeyState {
            value: has_value.then(|| Bytes::copy_from_slice(entry.value)),
            revision: entry.revision.get(),
            kind: collection.map_or(Some(Kind::String), |kind| Kind::from_number(kind as u8)),
        };
        entries.push(state.entry(Bytes::copy_from_slice(entry.key)));
    })?;
    Ok(match end {
        PageEnd::Complete { cursor, revision } => {
            let cursor = (!cursor.is_empty()).then(|| URL_SAFE_NO_PAD.encode(cursor).into());
            let revision = revision_reply(revision.get());
            Some(Reply::Array(vec![
                Reply::optional(cursor),
                revision,
                Reply::Array(entries),
            ]))
        }
        PageEnd::OverLimit => None,
        PageEnd::TooManySnapshots => {
            Some(Error::new(format!("TRYAGAIN {TOO_MANY_SNAPSHOTS}")).into())
        }
    })
}

fn error_of(fault: ScanFault) -> Error {
    Error::of(match fault {
        ScanFault::Bad(_) => BAD_CURSOR,
        ScanFault::Gone => {
            "NOSNAPSHOT the snapshot has ended or is on another node; start again without a cursor"
        }
    })
}
