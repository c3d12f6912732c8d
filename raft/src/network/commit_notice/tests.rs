use futures_util::stream;
use tokio::time::Instant;

use super::*;
use crate::base::type_config::{LogId, LogPayload, RaftEntry, Vote, empty_append};

/// A request with `count` entries behind `previous`.
fn request(previous: u64, count: u64, committed: u64) -> Request {
    let vote = Vote::new_committed(1, 1);
    let id = |index| LogId::new(vote.leader_id, index);
    let entry = |index| RaftEntry {
        log_id: id(index),
        payload: LogPayload::Blank,
    };
    Request {
        prev_log_id: Some(id(previous)),
        entries: (previous + 1..=previous + count).map(entry).collect(),
        ..empty_append(vote, Some(id(committed)))
    }
}

/// Takes requests as `[millisecond, previous, count, committed]`, and returns the sent ones likewise.
async fn sent(demand: Arc<Demand>, requests: &[[u64; 4]]) -> Vec<[u64; 4]> {
    let start = Instant::now();
    let input = stream::iter(requests).then(|&[at, previous, count, committed]| async move {
        let due = start + Duration::from_millis(at);
        if due > Instant::now() {
            tokio::time::sleep_until(due).await;
        }
        request(previous, count, committed)
    });
    let numbers = |request: Request| {
        [
            u64::try_from(start.elapsed().as_millis()).unwrap(),
            request.prev_log_id.unwrap().index,
            request.entries.len() as u64,
            request.leader_commit.unwrap().index,
        ]
    };
    let merged = MergedNotices::new(Box::pin(input), demand);
    merged.map(numbers).collect().await
}

/// Two writes without a pause, and one after a long pause.
const BURST: [[u64; 4]; 6] = [
    [0, 1, 1, 1],
    [1, 2, 0, 2],
    [2, 2, 1, 2],
    [3, 3, 0, 3],
    [50, 3, 1, 3],
    [51, 4, 0, 4],
];

#[tokio::test(start_paused = true)]
async fn no_notice_of_writes_with_pauses_is_held() {
    let write = |at: u64| [[10 * at, at, 1, at], [10 * at + 1, at + 1, 0, at + 1]];
    let requests: Vec<_> = (1..=5).flat_map(write).collect();
    assert_eq!(sent(Arc::default(), &requests).await, requests);
}

#[tokio::test(start_paused = true)]
async fn the_next_entries_replace_the_notices_of_steady_writes() {
    let write = |at: u64| [[2 * at, at, 1, at], [2 * at + 1, at + 1, 0, at + 1]];
    let requests: Vec<_> = (1..=100).flat_map(write).collect();
    let sent = sent(Arc::default(), &requests).await;
    let notices: Vec<_> = sent.iter().filter(|request| request[2] == 0).collect();
    assert_eq!(notices, [&requests[1], &requests[199]]);
}

#[tokio::test(start_paused = true)]
async fn a_held_notice_is_sent_after_the_longest_hold_or_at_the_end() {
    let mut expected = BURST;
    expected[3][0] = 9;
    assert_eq!(sent(Arc::default(), &BURST).await, expected);
    assert_eq!(sent(Arc::default(), &BURST[..4]).await, BURST[..4]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_follower_gets_each_notice_at_once_until_it_stops_asking() {
    let demand = Arc::new(Demand::default());
    demand.demand_notices();
    assert_eq!(sent(Arc::clone(&demand), &BURST).await, BURST);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_ne!(sent(demand, &BURST).await, BURST);
}

#[tokio::test(start_paused = true)]
async fn a_demand_releases_the_held_notice() {
    let demand = Arc::new(Demand::default());
    let ask = async {
        tokio::time::sleep(Duration::from_millis(5)).await;
        demand.demand_notices();
    };
    let (sent, ()) = tokio::join!(sent(Arc::clone(&demand), &BURST), ask);
    assert_eq!(sent[3], [5, 3, 0, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_follower_gets_one_notice_for_commits_in_quick_succession() {
    let demand = Arc::new(Demand::default());
    demand.demand_notices();
    let requests = [[0, 1, 1, 1], [0, 2, 2, 2], [0, 4, 0, 3], [1, 4, 0, 4]];
    let expected = [requests[0], requests[1], requests[3]];
    assert_eq!(sent(demand, &requests).await, expected);
}
