//! Deletes the rows of collections that no record names, such as one that SET has replaced, and logs
//! the maintenance of the others: their conversion to pages, and the rest of a large removal. It also
//! deletes the old replies of KELP.ONCE, and the obsolete rows of the [`expiry_index`].
//!
//! The leader checks the keys that were replaced (docs/adr/0080). For all else it walks slowly from
//! collection to collection. It proposes only when it finds work.

mod expiry_index;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::own::once;
use kelp_seams::Executor;

use super::disk_space::DiskSpace;
use super::epochs::term_as_leader;
use super::{Replica, maintenance};

/// The pause between walks. Without collections a walk is one seek.
const WALK_PAUSE: Duration = Duration::from_secs(5);
/// The pause between steps. A walk over a million collections takes half an hour.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The collections of a step. Their prefixes fit one command.
const STEP_COUNT: usize = 64;
/// The pause between steps of maintenance, each of which holds up other writes for about 5 ms.
const MAINTENANCE_PAUSE: Duration = Duration::from_millis(10);
/// The pause between checks of replaced keys, so that a key that is put often is checked once.
const REPLACED_PAUSE: Duration = Duration::from_secs(1);
/// A step that has deleted so many orphans was worth its seeks, so the next one follows at once.
const WORTHWHILE_COUNT: usize = 16;

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>, disk: Arc<DiskSpace>) {
    tokio::join!(
        follow_replaced(&replica, &*executor),
        walk(&replica, &*executor, &disk),
        expiry_index::run(&replica, &*executor),
    );
}

async fn follow_replaced(replica: &Replica, executor: &dyn Executor) {
    let mut leader_changes = replica.leadership.changes();
    loop {
        let counts = Arc::clone(replica.raft.counts());
        let mut pause = REPLACED_PAUSE;
        // `leads` follows a change later, and is false during a short loss of contact.
        if counts.follow_replaced(term_as_leader(replica).is_some())
            && let Some((orphans, has_more)) =
                maintenance::read(executor, move || counts.find_replaced()).await
        {
            let count = reclaim(replica, &orphans).await;
            if has_more {
                if count >= WORTHWHILE_COUNT {
                    continue;
                }
                pause = STEP_PAUSE;
            }
        }
        tokio::select! {
            biased;
            Ok(()) = leader_changes.changed() => {}
            () = replica.raft.ticks().next(pause) => {}
        }
    }
}

/// Logs commands until one deletes nothing, and returns the sum of their counts. A command that
/// ends early has handled at least as many of the first prefixes as it counts.
async fn reclaim(replica: &Replica, orphans: &[Bytes]) -> usize {
    let mut done_count = 0;
    while done_count < orphans.len()
        && let Some(Reply::Integer(count)) =
            maintenance::propose(replica, command("kelp.reclaim", &orphans[done_count..])).await
        && let Ok(count @ 1..) = usize::try_from(count)
    {
        done_count += count;
    }
    done_count
}

async fn walk(replica: &Replica, executor: &dyn Executor, disk: &DiskSpace) {
    loop {
        tokio::time::sleep(WALK_PAUSE).await;
        forget_old_replies(replica, executor).await;
        let mut from = Bytes::new();
        while replica.leads()
            && let Some(next) = step(replica, executor, disk, from).await
        {
            from = next;
        }
    }
}

async fn forget_old_replies(replica: &Replica, executor: &dyn Executor) {
    if !replica.leads() {
        return;
    }
    let view = replica.raft.state().view();
    let find = move || {
        let clock = view.clock()?.get();
        view.redis(0)?
            .read(|store| once::has_old_replies(store, clock))
    };
    if maintenance::read(executor, find).await == Some(true) {
        maintenance::propose(replica, command("kelp.forget", &[])).await;
    }
}

/// Returns where the walk continues. It pauses only if it has done nothing.
async fn step(
    replica: &Replica,
    executor: &dyn Executor,
    disk: &DiskSpace,
    from: Bytes,
) -> Option<Bytes> {
    let counts = Arc::clone(replica.raft.counts());
    let find = move || counts.walk_collections(from, STEP_COUNT);
    let found = maintenance::read(executor, find).await?;
    let has_reclaimed = reclaim(replica, &found.orphans).await > 0;
    let has_deleted = maintain(replica, &found.detached, None).await;
    // A conversion takes more space until compaction has dropped the old rows.
    let has_converted = maintain(replica, &found.unconverted, Some(disk)).await;
    if !has_reclaimed && !has_deleted && !has_converted {
        tokio::time::sleep(STEP_PAUSE).await;
    }
    found.next
}

/// Logs steps until the collections need none, or `disk` is full. The next walk finds the rest.
/// Returns whether it has done any.
async fn maintain(replica: &Replica, mut prefixes: &[Bytes], disk: Option<&DiskSpace>) -> bool {
    let mut has_stepped = false;
    while !prefixes.is_empty()
        && replica.leads()
        && disk.is_none_or(|disk| disk.refusal().is_none())
        && let Some(Reply::Integer(finished)) =
            maintenance::propose(replica, command("kelp.maintain", prefixes)).await
    {
        let rest = usize::try_from(finished)
            .ok()
            .and_then(|count| prefixes.get(count..));
        (prefixes, has_stepped) = (rest.unwrap_or_default(), true);
        tokio::time::sleep(MAINTENANCE_PAUSE).await;
    }
    has_stepped
}

fn command(name: &'static str, prefixes: &[Bytes]) -> Vec<Bytes> {
    [&[Bytes::from(name)], prefixes].concat()
}
