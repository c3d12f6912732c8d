//! TTL accuracy across wall clock changes, leader changes and restarts.

use kelp_state::testing::id;
use kelp_state::{Deadline, Expiry};

use super::*;
use crate::base::timing::Timing;
use Event::{AllMachinesStart, AllStart, LeaderStarts, Reboot, SetAll, SetOne};

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// The sizes of wall clock jumps.
const CORRECTIONS: [i64; 4] = [30 * SECOND, 180 * SECOND, HOUR, 2 * DAY];

/// The TTLs, without and with restarts. Each outlasts the events of a test.
const TTL: Duration = Duration::from_secs(3);
const TTL_WITH_RESTARTS: Duration = Duration::from_secs(6);

/// The required TTL precision.
const EXACT: Duration = Duration::from_secs(1);

/// The downtime of a restart.
const AWAY: Duration = Duration::from_secs(1);

/// Time for replies of the others, which bring their wall clocks.
const HEARTBEATS: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
enum Event {
    /// Sets the offset of node 1's wall clock.
    SetOne(i64),
    /// Sets the offset of all wall clocks.
    SetAll(i64),
    /// The leader's process restarts.
    LeaderStarts,
    /// All processes restart.
    AllStart,
    /// All machines reboot.
    AllMachinesStart,
    /// So many machines reboot, all wall clocks get the offset meanwhile, and a rebooted node wins the
    /// election. The other processes go on, or restart.
    Reboot {
        machines: usize,
        others_start: bool,
        offset: i64,
    },
}

/// A cluster whose nodes log their clock offsets.
struct Fixture {
    cluster: Cluster,
    /// Provides an unused boot number for each write.
    boots: u64,
}

impl Fixture {
    async fn new(node_count: u16) -> Self {
        let mut options = ClusterOptions::new(node_count);
        let version = 21;
        options.features.newest = version;
        let mut cluster = Cluster::start(options).await;
        let raise = cluster.sub_batch(&[Operation::RaiseFeatures { version }]);
        cluster.submit(&raise).await;
        let mut fixture = Self {
            cluster,
            boots: 1_000,
        };
        fixture.log_clock_offsets().await;
        fixture
    }

    async fn cause(&mut self, event: Event) {
        match event {
            SetOne(millis) => self.set(&[FIRST], millis),
            SetAll(millis) => self.set(&self.cluster.live(), millis),
            LeaderStarts => {
                let leader = self.cluster.leader().await;
                self.start_again(&[leader]).await;
            }
            AllStart => self.start_again(&self.cluster.live()).await,
            AllMachinesStart => {
                let nodes = self.cluster.live();
                for node in &nodes {
                    self.cluster.reboot(*node);
                }
                self.start_again(&nodes).await;
            }
            Reboot {
                machines,
                others_start,
                offset,
            } => {
                let leader = self.cluster.leader().await;
                let nodes = [vec![leader], self.cluster.followers(leader)].concat();
                for node in &nodes[..machines] {
                    self.cluster.reboot(*node);
                }
                self.elect_only(leader);
                self.set(&nodes, offset);
                let down = if others_start { nodes.len() } else { machines };
                self.start_again(&nodes[..down]).await;
                assert_eq!(self.cluster.leader().await, leader);
            }
        }
        self.log_clock_offsets().await;
    }

    fn set(&mut self, nodes: &[NodeId], millis: i64) {
        for node in nodes {
            self.cluster.skew(*node, millis);
        }
    }

    /// Loses the other candidates' requests. Also delays the clock requests to the last node.
    fn elect_only(&self, winner: NodeId) {
        let slow = *self.cluster.followers(winner).last().unwrap();
        self.cluster.network.filter(move |message| {
            let is_vote = [RaftKind::PreVote, RaftKind::Vote].map(|kind| message.is_request(kind));
            if is_vote.contains(&true) && message.from != winner {
                Verdict::Lose
            } else if message.is_request(RaftKind::Clock) && message.to == slow {
                Verdict::Delay(Duration::from_millis(100))
            } else {
                Verdict::Pass
            }
        });
    }

    async fn start_again(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.cluster.crash(*node);
        }
        sleep(AWAY).await;
        for node in nodes {
            self.cluster.restart(*node).await;
        }
    }

    /// Proposes the nodes' clock updates, as their background tasks would.
    async fn log_clock_offsets(&mut self) {
        sleep(HEARTBEATS).await;
        self.cluster.leader().await;
        for node in self.cluster.live() {
            let notes = self.cluster.raft(node).clock_notes().unwrap();
            if notes.is_empty() {
                continue;
            }
            self.boots += 1;
            let id = id(node.get(), self.boots, 1);
            self.cluster.submit(&sub_batch(id, &notes)).await;
        }
        self.cluster.settle().await;
    }

    /// Writes a key under a separate node id, since clock updates use the real ones.
    async fn put(&mut self, expiry: Expiry) -> Deadline {
        self.boots += 1;
        let id = id(99, self.boots, 1);
        let put = Operation::Put {
            key: Bytes::from_static(b"key"),
            value: Bytes::new(),
            expiry,
        };
        self.cluster.submit(&sub_batch(id, &[put])).await;
        let leader = self.cluster.leader().await;
        let view = self.cluster.raft(leader).state().view();
        view.get(0, b"key").unwrap().unwrap().expire_at.unwrap()
    }

    async fn wait_until(&self, deadline: Deadline) {
        loop {
            let leader = self.cluster.leader().await;
            if self.cluster.raft(leader).now().has_reached(deadline) {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks how long a key lives that is written between these events.
    async fn check(&mut self, before: &[Event], meanwhile: &[Event]) {
        for event in before {
            self.cause(*event).await;
        }
        let is_set = |event: &Event| matches!(event, SetOne(_) | SetAll(_));
        let ttl = if meanwhile.iter().all(is_set) {
            TTL
        } else {
            TTL_WITH_RESTARTS
        };
        let begun = Instant::now();
        let millis = u64::try_from(ttl.as_millis()).unwrap();
        let deadline = self.put(Expiry::After(millis)).await;
        for event in meanwhile {
            sleep(Duration::from_millis(500)).await;
            self.cause(*event).await;
        }
        self.wait_until(deadline).await;
        let lived = begun.elapsed();
        let node_count = self.cluster.live().len();
        assert!(
            lived.abs_diff(ttl) <= EXACT,
            "{lived:?} instead of {ttl:?} with {node_count} nodes, {before:?}, then {meanwhile:?}"
        );
    }
}

/// Forward and back.
fn corrections() -> impl Iterator<Item = i64> {
    CORRECTIONS.into_iter().flat_map(|size| [size, -size])
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_unaffected_by_wall_clock_changes() {
    for node_count in [1, 3] {
        let mut fixture = Fixture::new(node_count).await;
        for millis in corrections() {
            fixture.check(&[SetAll(millis)], &[SetAll(0)]).await;
            if node_count > 1 {
                fixture.check(&[SetOne(millis)], &[SetOne(0)]).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_unaffected_by_leader_changes() {
    let mut fixture = Fixture::new(3).await;
    for millis in corrections() {
        let meanwhile = [SetAll(0), LeaderStarts];
        fixture.check(&[SetAll(millis)], &meanwhile).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_unaffected_by_a_restart_of_all_processes() {
    for node_count in [1, 3] {
        let mut fixture = Fixture::new(node_count).await;
        for millis in corrections() {
            fixture
                .check(&[SetAll(millis)], &[SetAll(0), AllStart])
                .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_unaffected_by_reboots_while_one_machine_stays_up() {
    for (machines, others_start) in [(1, false), (1, true), (2, false), (2, true)] {
        let mut fixture = Fixture::new(3).await;
        for offset in [HOUR, -2 * DAY] {
            let reboot = Reboot {
                machines,
                others_start,
                offset,
            };
            fixture.check(&[SetAll(0)], &[reboot]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_repeats_a_sync_that_has_failed() {
    let mut cluster = Fixture::new(3).await.cluster;
    let (leader, follower) = cluster.leader_and_follower().await;
    // The other two reboot with wall clocks that are ahead, so the follower's clock is behind theirs.
    cluster.network.isolate(&[follower]);
    for node in cluster.followers(follower) {
        cluster.reboot(node);
        cluster.skew(node, HOUR);
        cluster.crash(node);
    }
    for node in (1..=3).map(NodeId::new).filter(|node| *node != follower) {
        cluster.restart(node).await;
    }
    until("the time", || cluster.raft(leader).known_stamp().is_some()).await;
    cluster
        .network
        .lose(|message| message.is_request(RaftKind::ReadIndex));
    sleep(Duration::from_secs(2)).await;
    let apart = || {
        let [own, other] = [follower, leader].map(|node| cluster.raft(node).now_stamp().get());
        Duration::from_millis(own.abs_diff(other))
    };
    assert!(apart() > EXACT);
    cluster.network.heal();
    sleep(Duration::from_secs(2)).await;
    assert!(apart() <= EXACT, "{:?} apart", apart());
}

#[tokio::test(start_paused = true)]
async fn wall_clocks_bridge_a_start_of_all_machines() {
    for node_count in [1, 3] {
        let mut fixture = Fixture::new(node_count).await;
        let set_right = [SetAll(0), AllMachinesStart];
        fixture.check(&[SetAll(180 * SECOND)], &set_right).await;
        fixture.check(&[SetAll(-2 * DAY)], &set_right).await;
        fixture.check(&[SetAll(HOUR)], &[AllMachinesStart]).await;
        if node_count > 1 {
            // A majority of the clocks is correct.
            fixture
                .check(&[SetAll(0), SetOne(DAY)], &[AllMachinesStart])
                .await;
            fixture.check(&[SetOne(-DAY)], &[AllMachinesStart]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_corrects_no_dates() {
    let mut cluster = Fixture::new(3).await.cluster;
    let (leader, follower) = cluster.leader_and_follower().await;
    // One wall clock is wrong at a time, but the leader does not see the first one corrected.
    cluster.skew(follower, HOUR);
    sleep(HEARTBEATS).await;
    cluster.network.isolate(&[leader]);
    cluster.skew(follower, 0);
    sleep(Timing::default().election_max).await;
    cluster.skew(leader, HOUR);
    assert_eq!(cluster.status(leader).role, Role::Leader);
    assert_eq!(cluster.raft(leader).clock_notes().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_date_follows_the_wall_clocks_of_a_majority() {
    let cases = [
        (SetAll(-HOUR), SetAll(0), 12),
        (SetAll(5 * SECOND), SetAll(0), 12),
        (SetAll(0), SetAll(-4 * SECOND), 16),
        (SetAll(0), SetAll(5 * SECOND), 7),
        (SetOne(-HOUR), SetOne(DAY), 12),
    ];
    for (before, after, expected) in cases {
        let mut fixture = Fixture::new(3).await;
        let leader = fixture.cluster.leader().await;
        let (begun, wall) = (Instant::now(), fixture.cluster.node(leader).clock.wall());
        fixture.cause(before).await;
        let date = wall.get() + 12_000;
        let deadline = fixture.put(Expiry::At(StampMillis::new(date))).await;
        assert_eq!(deadline, Deadline::Date(date));
        fixture.cause(after).await;
        fixture.wait_until(deadline).await;
        let apart = begun.elapsed().abs_diff(Duration::from_secs(expected));
        assert!(apart <= EXACT, "{apart:?} off: {before:?}, then {after:?}");
    }
}
