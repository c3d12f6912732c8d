//! Watching keys while nodes come and go.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kelp_client::{
    Change, Client, ClientError, Expiry, Operation, Revision, ScanOptions, ScanRange, Status,
    Watch, WatchOptions,
};

use crate::cluster::{TestCluster, eventually, runtime};

/// The next non-empty batch of changes, retrying on errors.
async fn changes(watch: &mut Watch) -> Vec<Change> {
    eventually(async || {
        let next = watch.next().await.ok()?;
        (!next.changes.is_empty()).then_some(next.changes)
    })
    .await
}

fn written(key: &str, value: &str, revision: Revision) -> Change {
    Change {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        revision,
    }
}

fn gone(key: &str, revision: Revision) -> Change {
    Change {
        value: None,
        ..written(key, "", revision)
    }
}

/// A started watch, which reports every later write.
async fn begun(client: &Client, options: WatchOptions) -> Watch {
    let mut watch = client.watch(options);
    let first = watch.next().await.expect("served");
    assert_eq!(first.changes, []);
    watch
}

#[test]
fn a_watch_reports_changes_in_order() {
    let cluster = TestCluster::start(3);
    runtime().block_on(async {
        let [a, b] = [0, 1].map(|node| cluster.client(node));
        a.put("w/1", "before").await.expect("executed");
        let (mut all, mut one) = tokio::join!(
            begun(&b, WatchOptions::prefix("w/")),
            begun(&b, WatchOptions::key("w/1")),
        );
        a.put("other", "").await.expect("executed");
        let first = a.put("w/1", "1").await.expect("executed").revision;
        assert_eq!(changes(&mut all).await, [written("w/1", "1", first)]);
        assert_eq!(changes(&mut one).await, [written("w/1", "1", first)]);
        let both = [Operation::put("w/2", "2"), Operation::delete("w/1")];
        let both = a.batch(&both).await.expect("executed").revision;
        let seen = changes(&mut all).await;
        assert_eq!(seen, [written("w/2", "2", both), gone("w/1", both)]);
        assert_eq!(changes(&mut one).await, [gone("w/1", both)]);
        a.expire("w/2", Expiry::After(Duration::from_millis(50)))
            .await
            .expect("executed");
        let renewed = changes(&mut all).await;
        assert_eq!(renewed[0].value.as_deref(), Some(&b"2"[..]));
        let dead = changes(&mut all).await;
        assert_eq!((&dead[0].key[..], &dead[0].value), (&b"w/2"[..], &None));
    });
}

#[test]
fn a_copy_that_is_built_by_watching_survives_its_nodes() {
    let mut cluster = TestCluster::start(3);
    let runtime = runtime();
    let client = cluster.client_of([0, 1, 2], true);
    let mut copy = BTreeMap::new();
    let mut watch = runtime.block_on(async {
        for number in 0..20 {
            client
                .put(format!("c/{number}"), "old")
                .await
                .expect("executed");
        }
        let mut scan = client.scan(ScanOptions {
            range: ScanRange::Prefix("c/".into()),
            ..ScanOptions::default()
        });
        let page = scan
            .next_page()
            .await
            .expect("served")
            .expect("there are keys");
        copy.extend(
            page.records
                .into_iter()
                .map(|record| (record.key, record.value)),
        );
        let revision = scan.revision().expect("a page has one");
        client.watch(WatchOptions::prefix("c/").after(revision))
    });
    for round in 0..6 {
        let stopped = (round % 2 == 0).then_some(round / 2);
        if let Some(node) = stopped {
            cluster.stop(node);
        }
        runtime.block_on(async {
            for number in 0..20 {
                let key = format!("c/{}", number * 7 % 23);
                let write = client.put(&key, format!("{round}"));
                write.await.expect("executed");
                client
                    .delete(format!("c/{number}"))
                    .await
                    .expect("executed");
            }
            let last = client.put("c/last", format!("{round}"));
            let last = last.await.expect("executed").revision;
            let mut seen = Revision::default();
            while seen < last {
                for change in changes(&mut watch).await {
                    assert!(change.revision >= seen, "out of order");
                    seen = change.revision;
                    match change.value {
                        Some(value) => copy.insert(change.key, value),
                        None => copy.remove(&change.key),
                    };
                }
            }
            let mut scan = client.scan(ScanOptions {
                range: ScanRange::Prefix("c/".into()),
                ..ScanOptions::default()
            });
            let page = eventually(async || scan.next_page().await.ok())
                .await
                .expect("keys");
            let records = page
                .records
                .into_iter()
                .map(|record| (record.key, record.value));
            assert_eq!(copy, records.collect());
        });
        if let Some(node) = stopped {
            cluster.start_node(node);
            cluster.wait_for_leader();
        }
    }
}

#[test]
fn a_watch_that_is_too_far_behind_gets_an_error() {
    let cluster = TestCluster::start(1);
    runtime().block_on(async {
        let client = cluster.client(0);
        let value = vec![b'x'; 4 << 20];
        let first = client
            .put("large", &value)
            .await
            .expect("executed")
            .revision;
        for _ in 0..9 {
            client.put("large", &value).await.expect("executed");
        }
        let mut watch = client.watch(WatchOptions::key("large").after(first));
        match watch.next().await {
            Err(ClientError::Refused { status, message }) => {
                assert_eq!(status, Status::RevisionGone, "{message}");
            }
            other => panic!("expected a refusal, got {other:?}"),
        }
    });
}

#[test]
fn a_thousand_watchers_of_one_node_each_hear_of_their_key() {
    const COUNT: usize = 1_000;
    let cluster = TestCluster::start(3);
    runtime().block_on(async {
        let reader = cluster.client_of([0], true);
        let keys: Vec<String> = (0..COUNT).map(|number| format!("many/{number}")).collect();
        let begin = |key: &String| begun(&reader, WatchOptions::key(key.clone()));
        let mut watches = futures_util::future::join_all(keys.iter().map(begin)).await;
        let writer = cluster.client(1);
        let puts = keys.iter().map(|key| writer.put(key, "now"));
        let hear = watches.iter_mut().map(changes);
        let all = futures_util::future::join(
            futures_util::future::join_all(hear),
            futures_util::future::try_join_all(puts),
        );
        let (heard, written) = all.await;
        for ((key, changes), put) in keys.iter().zip(heard).zip(written.expect("executed")) {
            assert_eq!(changes, [self::written(key, "now", put.revision)]);
        }
    });
}
