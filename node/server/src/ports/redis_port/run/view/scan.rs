//! Starts SCAN from its cursor.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_raft::{PeerBus, PeerClass};
use kelp_wire::RespEncoder;

use super::read;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::cursors::{self, Cursor};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::node::clients::Client;
use crate::ports::redis_port::node::cluster::division::{OUTDATED, agreed, listed_slots};
use crate::ports::redis_port::node::cluster::topology::served_slots;
use crate::ports::redis_port::read::{KeyFilter, Read, ScanJob};
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::relay::Spread;

/// Timeout of a cursor lookup on another node. The scan then restarts.
const CURSOR_DEADLINE: Duration = Duration::from_secs(1);

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
pub(crate) fn scan(parts: &mut Parts, mark: Mark, arguments: &[Bytes]) {
    let (cursor, mut job) = match scan_options(&parts.context, arguments) {
        Ok((cursor, job)) if parts.connection.is_cluster() => {
            return scan_own_slots(parts, mark, cursor, job);
        }
        Ok((0, job)) => return read(parts, mark, Read::Scan(parts.connection.database, job)),
        Ok(options) => options,
        Err(error) => return parts.answer(mark, Err(error)),
    };
    let last = last_key(
        Arc::clone(&parts.context),
        parts.connection.database,
        Cursor::from_number(cursor),
    );
    parts.alone(mark, last, move |parts, last| {
        job.filter.after = last;
        read(parts, mark, Read::Scan(parts.connection.database, job));
    });
}

/// Like `scan`, on the cluster-mode port.
fn scan_own_slots(parts: &mut Parts, mark: Mark, cursor: u64, mut job: Box<ScanJob>) {
    let (context, client) = (
        Arc::clone(&parts.context),
        Arc::clone(&parts.connection.client),
    );
    let cursor = (cursor != 0).then(|| Cursor::from_number(cursor));
    let work = async move {
        job.filter.slots = Some(scanned_slots(&context, &client, cursor).await?);
        if let Some(cursor) = cursor {
            job.filter.after = last_key(context, 0, cursor).await;
        }
        Ok(job)
    };
    parts.alone(mark, work, move |parts, job| match job {
        Ok(job) => read(parts, mark, Read::Scan(0, job)),
        Err(error) => parts.refuse(mark, error),
    });
}

/// A scan keeps the slots that it began with, so that it adds up with those of the other nodes.
async fn scanned_slots(
    context: &RedisContext,
    client: &Client,
    cursor: Option<Cursor>,
) -> Result<Range<usize>> {
    let own = cursor.filter(|cursor| cursor.node == context.node());
    match own.and_then(|cursor| context.registry().cursors.find(cursor.entry)?.slots) {
        Some(slots) if slots.end <= served_slots(context).end => Ok(slots),
        // A split has taken some of them.
        Some(_) => Err(OUTDATED),
        None => {
            agreed(context).await?;
            listed_slots(context, client)
        }
    }
}

/// Like `scan`, with a page from each shard.
pub(crate) fn scan_all_shards(
    parts: &mut Parts,
    mark: Mark,
    spread: Spread,
    mut arguments: Vec<Bytes>,
) {
    let (context, options) = (
        Arc::clone(&parts.context),
        scan_options(&parts.context, &arguments),
    );
    let work = async move {
        let (cursor, job) = options?;
        arguments[1] = match cursor {
            0 => Bytes::new(),
            _ => last_key(context, 0, Cursor::from_number(cursor))
                .await
                .unwrap_or_default(),
        };
        let (page, mut reply) = (spread.scan(&arguments).await?, BytesMut::new());
        job.put_reply(0, page, &mut RespEncoder::new(&mut reply, mark.version));
        Ok(reply)
    };
    parts.alone(mark, work, move |parts, result| match result {
        Ok(reply) => parts.answer_read(mark, reply),
        Err(error) => parts.refuse(mark, error),
    });
}

fn scan_options(context: &RedisContext, arguments: &[Bytes]) -> Result<(u64, Box<ScanJob>)> {
    let cursor = str::from_utf8(&arguments[1])
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or(Failure::of("ERR invalid cursor"))?;
    let registry = Arc::clone(&context.peers.registry);
    let job = ScanJob {
        registry,
        filter: KeyFilter::parse(&arguments[2..])?,
    };
    Ok((cursor, Box::new(job)))
}

/// The key after which a scan continues. Without one it restarts, and so misses nothing.
async fn last_key(context: Arc<RedisContext>, database: u8, cursor: Cursor) -> Option<Bytes> {
    if cursor.node.get() == 0 {
        // A script or a transaction has returned this cursor.
        let view = context.view().await.ok()?;
        let stored = move || {
            view.redis(0)?
                .read(|store| kelp_redis::stored_cursor(store, database, cursor.entry))
        };
        return context.on_disk(stored).await.ok()?;
    }
    let position = if cursor.node == context.node() {
        context.registry().cursors.find(cursor.entry)?
    } else {
        let request = cursors::encode_request(context.peers.group, cursor.entry);
        let reply = context
            .peers
            .links
            .call(cursor.node, PeerClass::Control, request, CURSOR_DEADLINE)
            .await;
        cursors::decode_reply(reply.ok()?).ok()??
    };
    (position.database == database).then_some(position.key)
}
