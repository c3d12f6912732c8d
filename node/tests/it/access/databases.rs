//! Rights by database on the client port.

use kelp_client::{Client, ClientError, RequestOptions, ScanOptions};

use super::*;
use crate::cluster::long_timeout;

/// Whether a write, a read, a scan and a Redis command are allowed. They must agree.
async fn may_use(client: &Client, database: u8) -> bool {
    let request = RequestOptions {
        database,
        ..long_timeout()
    };
    let mut scan = client.scan(ScanOptions {
        request,
        ..ScanOptions::default()
    });
    let results = [
        client.put_with("k", "v", &request).await.map(drop),
        client.get_with("k", &request).await.map(drop),
        scan.next_page().await.map(drop),
        client
            .redis(database, &[vec!["strlen".into(), "k".into()]])
            .await
            .map(drop),
    ];
    let is_refused = |result: &Result<(), _>| matches!(result, Err(ClientError::Refused { .. }));
    let is_allowed = results.iter().all(Result::is_ok);
    assert!(is_allowed || results.iter().all(is_refused), "{results:?}");
    is_allowed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_request_needs_its_database_and_outside_the_first_also_select() {
    let cluster = start_with_logins(1);
    let admin = accepted(&cluster, 0, &certificate("admin")).await;
    for (rules, expected) in [
        ("db=1", [false, true, false]),
        ("alldbs", [true, true, true]),
        ("-select", [true, false, false]),
    ] {
        execute(&admin, &set_user("default", rules, false)).await;
        let client = cluster.client(0);
        for (database, expected) in (0..).zip(expected) {
            let is_allowed = may_use(&client, database).await;
            assert_eq!(is_allowed, expected, "{rules}: {database}");
        }
    }
}
