//! This shard's count of publishing entries, as other shards get it. Format: docs/formats/peer.md.

use std::sync::Arc;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::Role;
use kelp_redis::Reply;
use kelp_seams::mutant;
use kelp_state::shard::PublishCount;
use kelp_state::{GroupId, Revision, StateView};
use tokio::time::{sleep, timeout};

use super::{RETRY_PAUSE, peer_streams};
use crate::ports::redis_port::RedisContext;

/// How often a leader checks for a new map. It sees a new term at once.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the applied count known, and sends it when this node begins to lead or the nodes change.
/// Runs until the port closes.
pub(crate) async fn announce_counts(context: Arc<RedisContext>) {
    let raft = &context.replica().raft;
    drop(raft.shard_watch().wait_for(Option::is_some).await);
    let (mut changes, mut announced) = (raft.status_watch(), None);
    loop {
        if lock(&context.registry().published).is_none() {
            load(&context, raft.state().view()).await;
        }
        let status = raft.status();
        let now = raft
            .shard_state()
            .map(|state| (status.term, state.map.version));
        // A linearizable view has the entries of all former leaders.
        if status.role == Role::Leader
            && announced != now
            && !mutant!("leader_sends_no_count")
            && let Ok(view) = context.view().await
            && let Some(count) = load(&context, view).await
        {
            announced = now;
            for stream in peer_streams(&context).by_node.values_mut() {
                stream.count = stream.is_foreign.then_some(count);
            }
            context.publisher.has_work.notify_one();
        }
        if let Ok(Err(_stopped)) = timeout(CHECK_INTERVAL, changes.changed()).await {
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn load(context: &RedisContext, view: StateView) -> Option<PublishCount> {
    let shard = context.peers.group;
    // Until its first snapshot is visible, a new member does not know the base.
    let read = move || match view.shard_state()? {
        Some(state) if state.own == shard => view.publish_count(shard).map(Some),
        _ => Ok(None),
    };
    let count = context.on_disk(read).await.ok()?;
    let mut known = lock(&context.registry().published);
    *known = count.max(*known);
    count
}

pub(crate) fn encode_count(count: Option<PublishCount>) -> Reply {
    count.map_or(Reply::Null, |count| {
        let numbers = [count.shard.get().into(), count.base.get(), count.entries];
        Reply::Array(
            numbers
                .map(|number| Reply::Integer(number.cast_signed()))
                .into(),
        )
    })
}

/// Reads what `encode_count` wrote.
pub(crate) fn decode_count(reply: &Reply) -> Result<Option<PublishCount>, &'static str> {
    match reply {
        Reply::Null => Ok(None),
        Reply::Array(items)
            if let [
                Reply::Integer(shard),
                Reply::Integer(base),
                Reply::Integer(entries @ 0..),
            ] = items[..]
                && let Ok(shard) = u8::try_from(shard) =>
        {
            Ok(Some(PublishCount {
                shard: GroupId::new(shard.into()),
                base: Revision::new(base.cast_unsigned()),
                entries: entries.cast_unsigned(),
            }))
        }
        _ => Err("it is no count"),
    }
}
