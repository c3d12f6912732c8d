//! A program of a user that was written against the client of the first release: it compiles and does the same. Lines may be
//! added for what that release had; what stands here is never changed.

use std::time::Duration;

#[expect(unused_imports, reason = "each of these names is there")]
use kelp_client::{
    BoxStream, ByteStream, CallError, Change, Changes, ClientBuilder, CloseReason, ClusterId,
    ConnectError, Connection, ConnectionOptions, Datagrams, Deleted, Incremented, LeaderAddress,
    Listener, Login, NodeId, Outcome, PendingReply, Record, Reply, Scan, ScanPage, ScanRecord,
    SessionToken, Status, Tls, TokioTransport, Transacted, Transport, Watch, WatchedKeys, Written,
    wire,
};
use kelp_client::{
    Client, ClientError, Condition, Consistency, Executed, Expiry, Operation, RequestOptions,
    Revision, ScanOptions, ScanRange, Swapped, Transaction, WatchOptions,
};
use kelp_cluster_tests::{DevCluster, kelp_program};

async fn read_and_write(client: &Client) -> Result<(), ClientError> {
    let written = client.put("ada", "1815").await?;
    assert!(written.revision > Revision::new(0));
    let found = client.get("ada").await?.expect("it was written");
    assert_eq!(
        (&found.value[..], found.revision),
        (&b"1815"[..], written.revision)
    );
    assert!(client.get("absent").await?.is_none());

    let hour = RequestOptions::ttl(Duration::from_hours(1));
    client.put_with("lease", "x", &hour).await?;
    assert!(client.expire("lease", Expiry::Never).await?);
    let stale = RequestOptions {
        consistency: Consistency::Stale {
            max_age: Duration::from_mins(1),
        },
        ..RequestOptions::default()
    };
    assert!(client.get_with("lease", &stale).await?.is_some());
    assert!(client.head("lease", &stale).await?.is_some());
    assert!(client.delete("lease").await?.existed);
    assert!(!client.delete("lease").await?.existed);
    Ok(())
}

async fn compare(client: &Client) -> Result<(), ClientError> {
    let options = RequestOptions::default();
    let value = Some(&b"ann"[..]);
    let taken = client
        .swap(b"lock", Condition::Absent, value, &options)
        .await?;
    let Swapped::Done(taken) = taken else {
        panic!("the lock was free: {taken:?}");
    };
    let again = client
        .swap(b"lock", Condition::Absent, value, &options)
        .await?;
    assert!(matches!(again, Swapped::NotMet { revision } if revision == taken.revision));

    let transaction = Transaction::new()
        .when("lock", Condition::Revision(taken.revision))
        .then(Operation::put("balance", "1"))
        .then(Operation::get("lock"))
        .otherwise(Operation::delete("balance"));
    let done = client.transact(&transaction).await?;
    assert!(done.succeeded);
    client.delete_if("lock", Condition::value("ann")).await?;
    assert_eq!(client.increment("balance", 2).await?.value, 3);
    let batch = [Operation::put("b", "1"), Operation::delete("balance")];
    client.batch(&batch).await?;
    Ok(())
}

async fn scan_and_watch(client: &Client) -> Result<(), ClientError> {
    let mut scan = client.scan(ScanOptions {
        range: ScanRange::Prefix("a".into()),
        reverse: true,
        ..ScanOptions::default()
    });
    let mut keys = Vec::new();
    while let Some(page) = scan.next_page().await? {
        keys.extend(page.records.into_iter().map(|record| record.key));
    }
    assert_eq!(keys, ["ada"]);

    let mut watch = client.watch(WatchOptions::prefix("b").after(Revision::new(1)));
    let changes = watch.next().await?.changes;
    assert!(changes.iter().any(|change| change.key == "b"));
    Ok(())
}

#[tokio::test]
async fn a_program_for_the_first_release_does_the_same() -> Result<(), ClientError> {
    let program = kelp_program().expect("it was built before");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let cluster = DevCluster::start_single(&program, folder.path()).expect("a cluster");
    let node = cluster.node(1).expect("the first node");
    let client = Client::builder()
        .endpoints([node.client.clone()])
        .timeout(Duration::from_mins(1))
        .build()?;
    read_and_write(&client).await?;
    compare(&client).await?;
    scan_and_watch(&client).await?;
    assert!(client.status().await?.starts_with('{'));

    cluster.stop().expect("it stops");
    let late = Client::builder()
        .endpoints([node.client])
        .timeout(Duration::from_millis(200))
        .build()?;
    let error = late.put("ada", "1").await.expect_err("nobody is there");
    assert_eq!(error.executed(), Executed::No);
    Ok(())
}
