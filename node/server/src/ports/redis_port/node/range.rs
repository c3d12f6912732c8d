//! KELP.RANGE: a page of a scan of the client port. Its cursor is in Base64, so that it is text.

use std::ops::Bound;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kelp_redis::own::range::RangeQuery;
use kelp_redis::own::{KeyState, revision_reply};
use kelp_redis::{Kind, Reply, Request};
use kelp_state::shard::Target;
use kelp_state::{Revision, StateError, StateView};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, RespVersion, Scan, ScanBound, ScanEntry, WithoutValue};

use super::NodeCall;
use crate::ports::connections::PortContext;
use crate::ports::connections::disk_read::ReadLimit;
use crate::ports::connections::scan::{
    PageEnd, PageReader, ScanFault, ScanJob, ScanRunner, TOO_MANY_SNAPSHOTS,
};
use crate::ports::failure::{Effect, Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{Call, UserView, read_unexpired};
use crate::ports::redis_port::long_trial::within_memory;
use crate::ports::redis_port::relay::{Relayed, spread_of};
use crate::ports::relay::Origin;
use crate::ports::shard::check_read;

const BAD_CURSOR: &str = "ERR invalid cursor; send it with the arguments of the first page";

pub(crate) async fn range(call: NodeCall, database: u8, origin: Origin) -> Result<Reply> {
    let (context, query) = (&call.context, RangeQuery::parse(&call.arguments)?);
    let (start, end) = &query.range;
    let target = match check_read(&context.replica().raft, |served| {
        served.check_range(database, start, end.as_deref())
    }) {
        Ok(()) => match own_range(&call, database, &query).await {
            Err(failure) if let Effect::Moved(target) = failure.effect => target,
            result => return result,
        },
        Err(target) => target,
    };
    if target == Target::AllSlots {
        let job = job_of(&query, database, &context.port)?;
        let spread = spread_of(context, origin, database);
        let (page, cursor) = spread.page(&job, &call.arguments).await?;
        let entries = page
            .entries()
            .map(|(entry, without_value)| entry_reply(&job, entry, without_value));
        return Ok(page_reply(&cursor, page.revision, entries.collect()));
    }
    let (command, request) = (
        call.command,
        Request::command(call.arguments, RespVersion::V3),
    );
    let call = Arc::new(Call {
        database,
        request,
        credential: origin.credential,
        number: None,
    });
    let mut relayed = Relayed::new(context, origin);
    relayed.push(command, call, target);
    let mut reply = relayed.next().await?.reply;
    Reply::decode(&mut reply).ok_or(Failure::of("ERR malformed relayed reply"))
}

async fn own_range(call: &NodeCall, database: u8, query: &RangeQuery) -> Result<Reply> {
    let context = &call.context;
    let job = job_of(query, database, &context.port)?;
    let credential = call.actor.credential;
    let view = || context.view_for(credential, database, call.command, &call.arguments);
    let read = |newest: UserView| own_page(context, job.clone(), newest.view);
    read_unexpired(context.replica(), view, read).await
}

async fn own_page(context: &RedisContext, job: ScanJob, newest: StateView) -> Result<Reply> {
    let started = context.port.clock.monotonic();
    let view = job.view(started).map_err(error_of)?.unwrap_or(newest);
    let read = move |limit: ReadLimit| {
        let reader = PageReader {
            started,
            value_bytes_max: LARGE_VALUE_BYTES_MAX,
            reply_bytes_max: limit.reply_bytes_max,
            runner: ScanRunner::Thread,
        };
        page(&job, &view, reader)
    };
    let bytes = |page: &Result<Reply>| page.as_ref().map_or(0, Reply::bytes);
    within_memory(context, bytes, read).await?
}

fn job_of(query: &RangeQuery, database: u8, port: &PortContext) -> Result<ScanJob> {
    let cursor = query
        .cursor
        .as_ref()
        .map(|text| URL_SAFE_NO_PAD.decode(text));
    let cursor = cursor.transpose().map_err(|_| Failure::of(BAD_CURSOR))?;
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
        Err(Failure::of(BAD_CURSOR))
    }
}

/// The reply; `None` if it is over the reader's limit.
fn page(
    job: &ScanJob,
    view: &StateView,
    reader: PageReader,
) -> Result<Option<Result<Reply>>, StateError> {
    let mut entries = Vec::new();
    let end = job.page(view, reader, &mut |entry, without_value| {
        entries.push(entry_reply(job, entry, without_value));
    })?;
    Ok(match end {
        PageEnd::Complete { cursor, revision } => Some(Ok(page_reply(&cursor, revision, entries))),
        PageEnd::OverLimit => None,
        PageEnd::TooManySnapshots => Some(Err(Failure::overloaded(TOO_MANY_SNAPSHOTS))),
    })
}

fn entry_reply(job: &ScanJob, entry: ScanEntry<'_>, without_value: Option<WithoutValue>) -> Reply {
    let has_value = !job.keys_only && without_value.is_none();
    let state = KeyState {
        value: has_value.then(|| Bytes::copy_from_slice(entry.value)),
        revision: entry.revision.get(),
        kind: match without_value {
            Some(WithoutValue::Collection(kind)) => Kind::from_number(kind as u8),
            Some(WithoutValue::String) | None => Some(Kind::String),
        },
    };
    state.entry(Bytes::copy_from_slice(entry.key))
}

fn page_reply(cursor: &[u8], revision: Revision, entries: Vec<Reply>) -> Reply {
    let cursor = (!cursor.is_empty()).then(|| URL_SAFE_NO_PAD.encode(cursor).into());
    Reply::Array(vec![
        Reply::optional(cursor),
        revision_reply(revision.get()),
        Reply::Array(entries),
    ])
}

fn error_of(fault: ScanFault) -> Failure {
    Failure::of(match fault {
        ScanFault::Bad(_) => BAD_CURSOR,
        ScanFault::Gone => {
            "NOSNAPSHOT the snapshot has ended or is on another node; start again without a cursor"
        }
    })
}
