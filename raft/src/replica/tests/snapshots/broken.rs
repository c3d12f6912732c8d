//! Transfers that are interrupted, corrupted or wrongly described.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Mutex;

use kelp_seams::{Rng, SeededRng};
use kelp_state::testing::KNOWN_FEATURES;
use kelp_storage::DatabaseOptions;

use super::*;
use crate::base::codec::Codec;
use crate::rpc::message::{
    CHUNK_BYTES_MAX, PeerReply, PeerRequest, Position, SnapshotBegin, SnapshotChunk, SnapshotReply,
};
use crate::testing::Message;

/// A state of several files, some of which take several chunks.
fn bulky() -> ClusterOptions {
    let database = DatabaseOptions {
        memtable_bytes: 3 << 20,
        table_bytes: 5 << 20,
        hot_tail_bytes: 1 << 20,
        wal_file_bytes: 4 << 20,
        ..DatabaseOptions::for_tests()
    };
    ClusterOptions {
        database,
        retention: LogRetention {
            kept_bytes: 1 << 20,
            flush_bytes: 3 << 20,
            ..LogRetention::default()
        },
        ..ClusterOptions::new(3)
    }
}

/// A value of 64 KiB, different for each seed.
fn incompressible(seed: u64) -> String {
    let rng = SeededRng::new(seed);
    let mut value = String::new();
    while value.len() < 64 << 10 {
        write!(value, "{:016x}", rng.next_u64()).unwrap();
    }
    value
}

/// A group whose follower misses a bulky state, and that follower.
async fn bulky_left_behind() -> (Cluster, NodeId) {
    let mut cluster = Cluster::start(bulky()).await;
    let (_, victim) = cluster.leader_and_follower().await;
    let last = cluster.status(victim).last_log;
    cluster.crash(victim);
    let mut number = 0;
    loop {
        // Not compressible, and different for each key.
        let value = incompressible(number);
        cluster.put(&format!("key-{number}"), &value).await;
        number += 1;
        let leader = cluster.leader().await;
        let purged = cluster.status(leader).snapshots.purged;
        if number > 150 && purged > last.map(LogIndex::next) {
            return (cluster, victim);
        }
        assert!(number < 1_000, "the log was never purged");
    }
}

/// Where the chunk in a request starts, if it is one.
fn chunk_at(message: Message<'_>) -> Option<Position> {
    let body = || PeerRequest::decode(message.bytes.clone()).unwrap().body;
    let is_chunk = message.is_request(RaftKind::SnapshotChunk);
    is_chunk.then(|| SnapshotChunk::decode(body()).unwrap().at)
}

/// A begin request after `change`.
fn changed_begin(request: &Bytes, change: fn(&mut SnapshotBegin)) -> Bytes {
    let envelope = PeerRequest::decode(request.clone()).unwrap();
    let mut begin = SnapshotBegin::decode(envelope.body).unwrap();
    change(&mut begin);
    message::encode_request(RaftKind::SnapshotBegin, envelope.group, &begin)
}

/// Like `Cluster::wait_for_install`, for a transfer that may take many timeouts.
async fn wait_long_for_install(cluster: &Cluster, node: NodeId) {
    let deadline = Instant::now() + Duration::from_secs(1_000);
    while cluster.status(node).snapshots.installed == 0 {
        assert!(Instant::now() < deadline, "never installed");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_transfer_resumes_within_the_file() {
    let (mut cluster, victim) = bulky_left_behind().await;
    let arrived = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&arrived);
    // Every third chunk is lost, with all that follows for a while.
    let mut count = 0;
    let mut silent_until = Instant::now();
    cluster.network.filter(move |message| {
        if message.class != PeerClass::Snapshot {
            return Verdict::Pass;
        }
        let now = Instant::now();
        if now < silent_until {
            return Verdict::Lose;
        }
        if message.to == victim
            && let Some(at) = chunk_at(message)
        {
            count += 1;
            if count % 3 == 0 {
                silent_until = now + Duration::from_secs(20);
                return Verdict::Lose;
            }
            seen.lock().unwrap().push(at);
        }
        Verdict::Pass
    });
    cluster.restart(victim).await;
    wait_long_for_install(&cluster, victim).await;
    cluster.network.heal();
    cluster.assert_agreement().await;
    let arrived = arrived.lock().unwrap().clone();
    let distinct: BTreeSet<Position> = arrived.iter().copied().collect();
    assert_eq!(
        distinct.len(),
        arrived.len(),
        "something was sent twice: {arrived:?}"
    );
    let inside = arrived.iter().filter(|at| at.offset > 0).count();
    assert!(inside > 0, "no file takes more than one chunk");
    let files: BTreeSet<u32> = arrived.iter().map(|at| at.file).collect();
    assert!(files.len() > 1, "there is one file only");
    let largest = u64::try_from(CHUNK_BYTES_MAX).unwrap();
    assert!(arrived.iter().all(|at| at.offset % largest == 0));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_takes_the_place_of_the_one_that_died_while_sending() {
    let (mut cluster, victim) = bulky_left_behind().await;
    let leader = cluster.leader().await;
    let chunks = Arc::new(Mutex::new(0));
    let seen = Arc::clone(&chunks);
    cluster.network.filter(move |message| {
        let stuck = message.from == leader && message.to == victim;
        if stuck && chunk_at(message).is_some() {
            *seen.lock().unwrap() += 1;
            if *seen.lock().unwrap() > 3 {
                return Verdict::Lose;
            }
        }
        Verdict::Pass
    });
    cluster.restart(victim).await;
    until("a transfer", || *chunks.lock().unwrap() > 3).await;
    cluster.crash(leader);
    cluster.network.heal();
    let next = cluster.leader_other_than(Some(leader)).await;
    assert_ne!(next, victim, "a node without the log cannot lead");
    cluster.wait_for_install(victim).await;
    cluster.restart(leader).await;
    cluster.put("after", "value").await;
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_last_reply_installs_nothing_twice() {
    let (mut cluster, victim) = bulky_left_behind().await;
    let (lost, begun) = (Arc::new(Mutex::new(0)), Arc::new(Mutex::new(0)));
    let (losing, counting) = (Arc::clone(&lost), Arc::clone(&begun));
    cluster.network.filter(move |message| {
        if message.class != PeerClass::Snapshot {
            return Verdict::Pass;
        }
        if message.from == victim {
            let reply = PeerReply::decode(message.bytes.clone()).unwrap();
            let is_finish = RaftKind::from_u8(reply.kind) == Some(RaftKind::SnapshotFinish);
            let answer = SnapshotReply::decode(reply.body);
            if is_finish && matches!(answer, Ok(SnapshotReply::Vote(_))) {
                *losing.lock().unwrap() += 1;
                return Verdict::Lose;
            }
        } else if message.is_request(RaftKind::SnapshotBegin) {
            *counting.lock().unwrap() += 1;
        }
        Verdict::Pass
    });
    cluster.restart(victim).await;
    cluster.settle().await;
    let status = cluster.status(victim);
    assert_eq!(status.snapshots.installed, 1);
    assert_eq!((*lost.lock().unwrap(), *begun.lock().unwrap()), (1, 2));
    cluster.assert_agreement().await;
}

/// Lets `change` alter the first message of `kind` to `victim`, then waits until it is caught up.
async fn change_once(kind: RaftKind, change: fn(&Bytes) -> Bytes) {
    let (mut cluster, victim) = bulky_left_behind().await;
    let changed = Arc::new(Mutex::new(false));
    let done = Arc::clone(&changed);
    cluster
        .network
        .apply(Verdict::Change(change), move |message| {
            let is_wanted = message.to == victim && message.is_request(kind);
            is_wanted && !std::mem::replace(&mut *done.lock().unwrap(), true)
        });
    cluster.restart(victim).await;
    let before = cluster.status(victim).applied;
    wait_long_for_install(&cluster, victim).await;
    assert!(*changed.lock().unwrap());
    assert!(cluster.status(victim).applied > before);
    let received = cluster.status(victim).snapshots.received_bytes;
    let leader = cluster.leader().await;
    let sent = cluster.status(leader).snapshots.sent_bytes;
    cluster.assert_agreement().await;
    assert!(sent > received / 2, "{sent} {received}");
}

#[tokio::test(start_paused = true)]
async fn a_chunk_with_a_flipped_bit_is_never_installed() {
    change_once(RaftKind::SnapshotChunk, |request| {
        let mut bytes = request.to_vec();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        Bytes::from(bytes)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_with_a_wrong_log_position_is_refused() {
    change_once(RaftKind::SnapshotBegin, |request| {
        changed_begin(request, |begin| {
            begin.meta.last_log_id.as_mut().unwrap().index += 1;
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_read_the_snapshot_of_the_leader_ends_with_the_reason() {
    let (mut cluster, victim, _) = left_behind(minimal_retention(3)).await;
    let too_new = Verdict::Change(|request| {
        changed_begin(request, |begin| begin.features = KNOWN_FEATURES.newest + 1)
    });
    cluster.network.apply(too_new, move |message| {
        message.to == victim && message.is_request(RaftKind::SnapshotBegin)
    });
    cluster.restart(victim).await;
    let reason = cluster.raft(victim).stopped().await;
    assert_matches!(&reason, StopReason::Features(unknown) if unknown.used > KNOWN_FEATURES.newest);
    let status = cluster.status(victim).snapshots;
    assert_eq!((status.received_bytes, status.installed), (0, 0));
}
