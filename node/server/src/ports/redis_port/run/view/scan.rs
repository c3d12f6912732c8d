//! Starts SCAN from its cursor.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_raft::{PeerBus, PeerClass};
use kelp_wire::{RespEncoder, RespVersion};

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::cursors::{self, Cursor};
use crate::ports::redis_port::node::clients::Client;
use crate::ports::redis_port::node::cluster::division::{OUTDATED, agreed, listed_slots};
use crate::ports::redis_port::node::cluster::topology::served_slots;
use crate::ports::redis_port::read::{KeyFilter, Read, ScanJob};
use crate::ports::redis_port::run::Next;
use crate::ports::relay::Spread;

/// Timeout of a cursor lookup on another node. The scan then restarts.
const CURSOR_DEADLINE: Duration = Duration::from_secs(1);

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
pub(crate) fn scan(connection: &Connection, arguments: &[Bytes]) -> Next {
    let database = connection.database;
    let (cursor, mut job) = match scan_options(&connection.context, arguments) {
        Ok((cursor, job)) if connection.is_cluster() => {
            return scan_own_slots(connection, cursor, job);
        }
        Ok((0, job)) => return Next::Read(Read::Scan(database, job)),
        Ok(options) => options,
        Err(error) => return Next::Fail(error),
    };
    let context = Arc::clone(&connection.context);
    Next::alone(async move {
        job.filter.after = last_key(context, database, Cursor::from_number(cursor)).await;
        Next::then(|own, _| Next::Read(Read::Scan(own.connection.database, job)))
    })
}

/// Like `scan`, on the cluster-mode port.
fn scan_own_slots(connection: &Connection, cursor: u64, mut job: Box<ScanJob>) -> Next {
    let (context, client) = connection.handles();
    let cursor = (cursor != 0).then(|| Cursor::from_number(cursor));
    Next::alone(async move {
        match scanned_slots(&context, &client, cursor).await {
            Ok(slots) => job.filter.slots = Some(slots),
            Err(error) => return Next::Refuse(error),
        }
        if let Some(cursor) = cursor {
            job.filter.after = last_key(context, 0, cursor).await;
        }
        Next::Read(Read::Scan(0, job))
    })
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
    connection: &Connection,
    version: RespVersion,
    spread: Spread,
    mut arguments: Vec<Bytes>,
) -> Next {
    let context = Arc::clone(&connection.context);
    let options = scan_options(&context, &arguments);
    let work = async move {
        let (cursor, job) = options?;
        arguments[1] = match cursor {
            0 => Bytes::new(),
            _ => last_key(context, 0, Cursor::from_number(cursor))
                .await
                .unwrap_or_default(),
        };
        let (page, mut reply) = (spread.scan(&arguments).await?, BytesMut::new());
        job.put_reply(0, page, &mut RespEncoder::new(&mut reply, version));
        Ok(reply)
    };
    Next::alone(work.map(|result| result.map_or_else(Next::Refuse, Next::EncodedRead)))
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
