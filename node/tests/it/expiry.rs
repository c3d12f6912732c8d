//! Key expiry on an otherwise idle cluster.

use std::time::Duration;

use kelp_client::{
    Client, ClientError, Condition, Consistency, Expiry, Operation, Outcome, Record,
    RequestOptions, ScanOptions, Status, Transaction,
};
use tokio::time::Instant;

use crate::cluster::TestCluster;

const TTL: Duration = Duration::from_millis(700);

/// Time allowed for an expiry on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(10);

async fn record(client: &Client, key: &str) -> Option<Record> {
    client.get(key).await.expect("served")
}

/// Polls until the key is gone, and returns the elapsed time.
async fn lifetime(client: &Client, key: &str, since: Instant) -> Duration {
    while record(client, key).await.is_some() {
        assert!(since.elapsed() < TIMEOUT, "{key} is still there");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    since.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_read_has_a_key_before_its_sweep() {
    let cluster = TestCluster::start(3);
    let (short, max_age) = (Duration::from_millis(10), Duration::from_mins(1));
    for node in 0..3 {
        let client = cluster.client(node);
        client.put("a", "").await.expect("executed");
        client.put("b", "").await.expect("executed");
        let expire = async || {
            let options = RequestOptions::ttl(short);
            client.put_with("k", "v", &options).await.expect("executed");
            // A stale read then needs no round, and has the key.
            record(&client, "a").await;
            tokio::time::sleep(short).await;
        };
        for consistency in [Consistency::Linearizable, Consistency::Stale { max_age }] {
            let request = RequestOptions {
                consistency,
                ..RequestOptions::default()
            };
            expire().await;
            assert_eq!(client.get_with("k", &request).await, Ok(None));
            for snapshot in [false, true] {
                expire().await;
                let mut scan = client.scan(ScanOptions {
                    page_records_max: Some(1),
                    snapshot,
                    request,
                    ..ScanOptions::default()
                });
                let mut keys = Vec::new();
                while let Some(page) = scan.next_page().await.expect("served") {
                    keys.extend(page.records.into_iter().map(|record| record.key));
                }
                assert_eq!(keys, ["a", "b"], "{consistency:?}, snapshot: {snapshot}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn deadlines_are_given_changed_and_taken_away() {
    let cluster = TestCluster::start(3);
    let [a, b, c] = [0, 1, 2].map(|node| cluster.client(node));
    let hour = Expiry::After(Duration::from_hours(1));
    assert_eq!(a.expire("k", hour).await, Ok(false), "there is no such key");
    a.put("k", "v").await.expect("executed");
    assert_eq!(b.expire("k", hour).await, Ok(true));
    let options = RequestOptions::default();
    let head = c
        .head("k", &options)
        .await
        .expect("served")
        .expect("it exists");
    assert!(head.value.is_empty());
    let left = head.time_left.expect("it has a deadline");
    assert!(left > Duration::from_mins(59), "{left:?}");
    assert_eq!(a.expire("k", Expiry::Never).await, Ok(true));
    assert_eq!(record(&b, "k").await.expect("it exists").time_left, None);
    assert_eq!(a.expire("k", Expiry::At(1)).await, Ok(true));
    assert_eq!(record(&b, "k").await, None, "its time had come in 1970");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_transaction_and_a_conditional_write_give_deadlines_too() {
    let cluster = TestCluster::start(3);
    let client = cluster.client(0);
    let asked = Instant::now();
    let options = RequestOptions::ttl(TTL);
    let swap = client.swap(b"lock", Condition::Absent, Some(b"ann"), &options);
    swap.await.expect("executed");
    client.put("other", "").await.expect("executed");
    let transaction = Transaction::new()
        .when("lock", Condition::Exists)
        .then(Operation::expire("other", Expiry::After(TTL)))
        .then(Operation::expire("absent", Expiry::After(TTL)));
    let done = client.transact(&transaction).await.expect("executed");
    let existed = [true, false].map(|existed| Outcome::Expired { existed });
    assert_eq!(done.results, existed);
    for key in ["lock", "other"] {
        assert!(lifetime(&client, key, asked).await >= TTL);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_out_of_range_expiry_is_refused() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    for ttl in [Duration::ZERO, Duration::MAX] {
        let refused = client.put_with("k", "v", &RequestOptions::ttl(ttl)).await;
        let Err(ClientError::Invalid(error)) = refused else {
            panic!("expected a refusal, got {refused:?}");
        };
        assert_eq!(error.status(), Status::BadRequest);
    }
}
