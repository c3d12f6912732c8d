//! Stale reads, session tokens and snapshot scans.

use std::time::Duration;

use kelp_client::{
    Client, ClientError, Consistency, Operation, RequestOptions, ScanOptions, ScanRange,
    SessionToken, Status,
};
use kelp_wire::{Request, Scan};

use crate::cluster::{TestCluster, assert_refused};

fn stale(max_age: Duration) -> RequestOptions {
    RequestOptions {
        consistency: Consistency::Stale { max_age },
        ..RequestOptions::default()
    }
}

async fn value(client: &Client, options: &RequestOptions) -> Option<String> {
    let found = client.get_with("k", options).await.expect("served");
    found.map(|record| String::from_utf8_lossy(&record.value).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stale_read_needs_no_majority_while_it_is_fresh_enough() {
    let mut cluster = TestCluster::start(3);
    let minutes = stale(Duration::from_mins(10));
    let client = cluster.client(0);
    client.put("k", "old").await.expect("executed");
    // A linearizable read confirms that node 0 is up to date.
    assert_eq!(
        value(&client, &RequestOptions::default()).await.as_deref(),
        Some("old")
    );
    cluster.kill(1);
    cluster.kill(2);
    let client = cluster.client(0);
    assert_eq!(value(&client, &minutes).await.as_deref(), Some("old"));
    let fresh = RequestOptions {
        timeout: Some(Duration::from_secs(1)),
        ..stale(Duration::from_millis(1))
    };
    let refused = client.get_with("k", &fresh).await;
    assert!(
        matches!(refused, Err(ClientError::Unavailable { .. })),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stale_read_sees_what_its_client_has_written_whichever_node_it_asks() {
    let cluster = TestCluster::start(3);
    let client = cluster.client_of([0, 1, 2], true);
    let options = stale(Duration::from_mins(10));
    for number in 0..100 {
        let number = number.to_string();
        let written = client.put("k", &number).await.expect("executed");
        assert_eq!(value(&client, &options).await, Some(number.clone()));
        // Another client that was given the token.
        let other = cluster.client(1);
        let with_token = RequestOptions {
            token: written.token,
            ..options
        };
        assert_eq!(value(&other, &with_token).await, Some(number));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_token_of_the_future_or_of_another_history_is_refused() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let with = |epoch, index| RequestOptions {
        token: Some(SessionToken { epoch, index }),
        ..RequestOptions::default()
    };
    let future = client.get_with("k", &with(0, 1 << 40)).await;
    assert_refused(future, Status::BadRequest, "");
    let other = client.get_with("k", &with(1, 1)).await;
    assert_refused(other, Status::RevisionGone, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_snapshot_scan_sees_no_concurrent_writes() {
    const KEYS: u32 = 50;
    let cluster = TestCluster::start(3);
    let client = cluster.client_of([0, 1, 2], true);
    let keys: Vec<String> = (0..KEYS).map(|number| format!("s/{number:03}")).collect();
    let write = async |value: &str| {
        let puts: Vec<_> = keys.iter().map(|key| Operation::put(key, value)).collect();
        client.batch(&puts).await.expect("executed");
    };
    write("before").await;
    for reverse in [false, true] {
        let mut scan = client.scan(ScanOptions {
            range: ScanRange::Prefix("s/".into()),
            page_records_max: Some(7),
            snapshot: true,
            reverse,
            ..ScanOptions::default()
        });
        let mut seen = 0;
        while let Some(page) = scan.next_page().await.expect("served") {
            seen += page.records.len();
            assert!(page.records.iter().all(|record| record.value == "before"));
            write("after").await;
        }
        assert_eq!(seen, 50);
        write("before").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cursor_from_before_a_restart_reads_no_snapshot_of_another_scan() {
    let mut cluster = TestCluster::start(1);
    let client = cluster.client(0);
    for key in ["a", "b", "c"] {
        client.put(key, "").await.expect("executed");
    }
    let old = page(&client, None).await.expect("served");
    cluster.restart(0);
    cluster.wait_for_leader();
    let client = cluster.client(0);
    let new = page(&client, None).await.expect("served");
    let resumed = page(&client, Some(&old.cursor)).await;
    assert_refused(resumed, Status::RevisionGone, "");
    page(&client, Some(&new.cursor)).await.expect("served");
}

/// Two records of a snapshot scan.
async fn page(client: &Client, cursor: Option<&[u8]>) -> Result<kelp_client::Reply, ClientError> {
    let scan = Scan {
        cursor,
        limit: Some(2),
        snapshot: true,
        ..Scan::default()
    };
    let options = RequestOptions::default();
    client.call(Request::Scan(scan), &options).await
}
