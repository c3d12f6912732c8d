//! Lagging followers get entries or a snapshot, whichever is smaller, and the log stays bounded.

use super::*;

/// Bytes of the values that are written, keys that they go to in turn, and writes per second.
const VALUE_BYTES: u64 = 1 << 10;
const KEYS: u64 = 32;
const WRITES: u64 = 64;

/// Bytes that are written per second.
const LOAD: u64 = WRITES * VALUE_BYTES;

/// A group whose log retention is small relative to the load.
fn options(scale: u64) -> ClusterOptions {
    ClusterOptions {
        retention: LogRetention {
            kept_bytes: scale * (4 << 10),
            held_bytes_max: scale * (16 << 10),
            held_per_shipped: 1,
            flush_bytes: scale * (8 << 10),
        },
        ..ClusterOptions::new(3)
    }
}

/// The bound on the log size: retained and unflushed bytes, plus concurrent writes.
fn log_bytes_max(scale: u64) -> u64 {
    let retention = options(scale).retention;
    let snapshot = 2 * scale * KEYS * VALUE_BYTES;
    retention.held_bytes_max + snapshot + 4 * retention.flush_bytes
}

/// A leader with a follower that is slow and one that is not.
struct Group {
    cluster: Cluster,
    scale: u64,
    leader: NodeId,
    slow: NodeId,
    quick: NodeId,
}

impl Group {
    async fn start(scale: u64) -> Self {
        let cluster = Cluster::settled(options(scale)).await;
        let leader = cluster.leader().await;
        let others = cluster.followers(leader);
        Self {
            cluster,
            scale,
            leader,
            slow: others[0],
            quick: others[1],
        }
    }

    /// Limits the bandwidth of one connection class to the slow follower.
    fn limit(&self, limited: PeerClass, bytes_per_second: u64) {
        let (leader, slow) = (self.leader, self.slow);
        let mut free_at = Instant::now();
        self.cluster.network.filter(move |message| {
            if message.from != leader || message.to != slow || message.class != limited {
                return Verdict::Pass;
            }
            let bytes = u64::try_from(message.bytes.len()).unwrap();
            let now = Instant::now();
            let cost = Duration::from_micros(bytes * 1_000_000 / bytes_per_second);
            free_at = free_at.max(now) + cost;
            Verdict::Delay(free_at - now)
        });
    }

    /// Writes `scale` times the load and returns the leader's peak log size.
    async fn write_for(&mut self, time: Duration) -> u64 {
        let value = "v".repeat(usize::try_from(self.scale * VALUE_BYTES).unwrap());
        let pause = Duration::from_secs(1) / u32::try_from(WRITES).unwrap();
        let begun = Instant::now();
        let mut next = begun;
        let mut longest = 0;
        for number in 0.. {
            if begun.elapsed() >= time {
                break;
            }
            let key = format!("key-{}", number % KEYS);
            self.cluster.put(&key, &value).await;
            longest = longest.max(self.log_bytes(self.leader));
            next += pause;
            tokio::time::sleep_until(next).await;
        }
        longest
    }

    fn log_bytes(&self, node: NodeId) -> u64 {
        self.cluster.status(node).snapshots.log_bytes
    }

    fn installed(&self, node: NodeId) -> u64 {
        self.cluster.status(node).snapshots.installed
    }

    fn applied(&self, node: NodeId) -> Option<LogIndex> {
        self.cluster.status(node).applied
    }

    /// Waits until the slow follower has all that the leader has now.
    async fn caught_up(&self) {
        let last = self.applied(self.leader);
        until("the slow follower has all", || {
            self.applied(self.slow) >= last
        })
        .await;
    }
}

/// Followers on links of several rates get what they lack, and the log of the leader stays short.
async fn check_slow_link(scale: u64, bytes_per_second: u64) {
    let mut group = Group::start(scale).await;
    group.limit(PeerClass::Append, scale * bytes_per_second);
    let mut before = group.applied(group.slow);
    for _ in 0..3 {
        let longest = group.write_for(Duration::from_secs(4)).await;
        let most = log_bytes_max(scale);
        assert!(longest <= most, "log of {longest} bytes, at most {most}");
        let now = group.applied(group.slow);
        assert!(now > before, "the follower stands still at {now:?}");
        before = now;
    }
    assert!(group.installed(group.slow) > 0, "no snapshot was needed");
    assert_eq!(group.installed(group.quick), 0);
    assert_eq!(group.cluster.leader().await, group.leader);
    group.caught_up().await;
    group.cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn the_log_stays_short_beside_a_follower_at_half_the_load() {
    check_slow_link(1, LOAD / 2).await;
}

#[tokio::test(start_paused = true)]
async fn the_log_stays_short_beside_a_slow_follower_at_ten_times_the_size() {
    check_slow_link(10, LOAD / 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_by_less_than_is_kept_gets_entries() {
    let mut group = Group::start(1).await;
    // Each entry comes late, but not later than the ones before it.
    let (leader, slow) = (group.leader, group.slow);
    let delay = Verdict::Delay(Duration::from_millis(40));
    group.cluster.network.apply(delay, move |message| {
        message.from == leader && message.to == slow && message.class == PeerClass::Append
    });
    group.write_for(Duration::from_secs(5)).await;
    group.caught_up().await;
    assert_eq!(group.cluster.installs(), 0);
}

#[tokio::test(start_paused = true)]
async fn under_steady_writes_leadership_moves_to_a_follower_that_lags_little() {
    for (millis, is_taken) in [(40, true), (200, false)] {
        let mut group = Group::start(1).await;
        let (leader, slow) = (group.leader, group.slow);
        let delay = Verdict::Delay(Duration::from_millis(millis));
        group.cluster.network.apply(delay, move |message| {
            message.from == leader && message.to == slow && message.class == PeerClass::Append
        });
        let raft = group.cluster.raft(leader).clone();
        let transfer = async {
            sleep(Duration::from_millis(500)).await;
            raft.transfer_leader(slow).await
        };
        let (moved, _) = tokio::join!(transfer, group.write_for(Duration::from_secs(2)));
        let expected = if is_taken {
            (Ok(()), slow)
        } else {
            (Err(RaftError::Lagging { to: slow }), leader)
        };
        assert_eq!((moved, group.cluster.leader().await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_quicker_than_the_load_needs_one_snapshot() {
    let mut group = Group::start(1).await;
    group.cluster.network.isolate(&[group.slow]);
    group.write_for(Duration::from_secs(2)).await;
    // The transfer takes so long that more is written than is kept for a follower without one.
    group.limit(PeerClass::Snapshot, LOAD);
    while group.installed(group.slow) == 0 {
        group.write_for(Duration::from_millis(100)).await;
    }
    group.limit(PeerClass::Append, 2 * LOAD);
    group.write_for(Duration::from_secs(5)).await;
    group.caught_up().await;
    assert_eq!(group.installed(group.slow), 1);
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_that_syncs_for_seconds_causes_no_election_and_no_early_commit() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let (raft, before) = (cluster.raft(leader).clone(), cluster.status(leader));
    let followers = cluster.followers(leader);
    let mut large = cluster.sub_batch(&[put("key", "value")]);
    let command = put("key", &"v".repeat(kelp_state::ENTRY_BYTES_MAX)).command(0);
    let mut commands = bytes::BytesMut::new();
    command.encode_into(&mut commands);
    large.commands = commands.freeze();
    for follower in &followers {
        cluster.pause(*follower, Part::Disk, true);
    }
    let proposal = propose(&raft, &large).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    for status in cluster.statuses() {
        assert_eq!(status.committed, before.committed);
        let heard = status.leader_contact.unwrap();
        assert!(heard < Duration::from_millis(250), "silent for {heard:?}");
    }
    for follower in &followers {
        cluster.pause(*follower, Part::Disk, false);
    }
    assert_eq!(proposal.await.unwrap().term, before.term);
    cluster.assert_agreement().await;
}
