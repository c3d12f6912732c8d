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
async fn sent(requests: &[[u64; 4]]) -> Vec<[u64; 4]> {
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
    let merged = MergedNotices::new(Box::pin(input));
    merged.map(numbers).collect().await
}

#[tokio::test(start_paused = true)]
async fn no_notice_of_a_few_writes_in_a_row_is_held() {
    let requests = [[0, 1, 1, 1], [0, 2, 0, 2], [0, 2, 1, 2], [0, 3, 0, 3]];
    assert_eq!(sent(&requests).await, requests);
}

#[tokio::test(start_paused = true)]
async fn the_next_entries_replace_the_notices_of_concurrent_writes() {
    let requests = [[0, 2, 1, 1], [0, 3, 0, 2], [0, 3, 0, 3], [0, 3, 1, 3]];
    assert_eq!(sent(&requests).await, [requests[0], requests[3]]);
}

#[tokio::test(start_paused = true)]
async fn a_held_notice_is_sent_after_a_millisecond_or_at_the_end() {
    let requests = [[0, 2, 1, 1], [0, 3, 0, 2], [9, 3, 0, 3]];
    let expected = [[0, 2, 1, 1], [1, 3, 0, 2], [9, 3, 0, 3]];
    assert_eq!(sent(&requests).await, expected);
}

#[tokio::test(start_paused = true)]
async fn clients_that_all_wait_for_the_notice_are_rarely_delayed() {
    let round = |at: u64| [[at, at + 1, 1, at], [at, at + 2, 0, at + 2]];
    let requests: Vec<_> = (0..320).flat_map(|number| round(10 * number)).collect();
    let sent = sent(&requests).await;
    assert_eq!(sent.len(), requests.len());
    assert_eq!(sent.iter().filter(|[at, ..]| at % 10 != 0).count(), 13);
}

#[tokio::test(start_paused = true)]
async fn a_lone_client_saves_its_notices_only_while_it_writes_without_a_pause() {
    for (pause, notice_count) in [(0, 8), (2, 100)] {
        let write = |at: u64| [[pause * at, at, 1, at], [pause * at, at + 1, 0, at + 1]];
        let requests: Vec<_> = (1..=100).flat_map(write).collect();
        let sent = sent(&requests).await;
        assert_eq!(sent.len(), 100 + notice_count);
        assert!(sent.iter().all(|request| requests.contains(request)));
        assert_eq!(sent.last(), requests.last());
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_client_that_waits_for_each_notice_is_rarely_delayed() {
    let (leader, mut input) = tokio::sync::mpsc::channel(2);
    let mut merged = MergedNotices::new(stream::poll_fn(move |task| input.poll_recv(task)));
    let start = Instant::now();
    for last in 1..=2_000 {
        for next in [request(last, 1, last), request(last + 1, 0, last + 1)] {
            leader.send(next).await.unwrap();
            merged.next().await.unwrap();
        }
    }
    assert_eq!(start.elapsed(), 19 * HOLD_MAX);
}
