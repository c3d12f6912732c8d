//! Watching keys and prefixes.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, try_join_all};
use kelp_client::{
    Change, Client, Expiry, Operation, Revision, ScanOptions, Status, Watch, WatchOptions,
};

use crate::cluster::{TestCluster, assert_refused, eventually_async};

/// The next non-empty batch of changes, retrying on errors.
async fn changes(watch: &mut Watch) -> Vec<Change> {
    eventually_async(async || {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_watch_reports_changes_in_order() {
    let cluster = TestCluster::start(3);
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
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_watch_after_a_scan_has_the_changes_between_its_pages() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let both = [Operation::put("a", "old"), Operation::put("b", "old")];
    client.batch(&both).await.expect("executed");
    let mut scan = client.scan(ScanOptions {
        page_records_max: Some(1),
        ..ScanOptions::default()
    });
    scan.next_entries().await.expect("served");
    let between = client.put("a", "new").await.expect("executed").revision;
    assert_eq!(scan.entries().await.expect("served").len(), 1);
    let last = client.put("b", "new").await.expect("executed").revision;
    let mut watch = client.watch(WatchOptions {
        after: scan.revision(),
        ..WatchOptions::prefix("")
    });
    assert_eq!(
        changes(&mut watch).await,
        [written("a", "new", between), written("b", "new", last)]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_revision_that_the_cluster_never_had_is_an_error() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let written = client.put("k", "v").await.expect("executed").revision;
    let foreign = Revision::new(written.get() + (1 << 30));
    let mut watch = client.watch(WatchOptions::key("k").after(foreign));
    assert_refused(watch.next().await, Status::RevisionGone, "only reached");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_watch_that_is_too_far_behind_gets_an_error() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let value = vec![b'x'; 4 << 20];
    let first = client.put("large", &value).await.expect("executed");
    for _ in 0..9 {
        client.put("large", &value).await.expect("executed");
    }
    let mut watch = client.watch(WatchOptions::key("large").after(first.revision));
    assert_refused(watch.next().await, Status::RevisionGone, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_thousand_watchers_of_one_node_each_hear_of_their_key() {
    const COUNT: usize = 1_000;
    let cluster = TestCluster::start(3);
    let reader = cluster.client_of([0], true);
    let keys: Vec<String> = (0..COUNT).map(|number| format!("many/{number}")).collect();
    let begin = |key: &String| begun(&reader, WatchOptions::key(key.clone()));
    let mut watches = join_all(keys.iter().map(begin)).await;
    let writer = cluster.client(1);
    let puts = keys.iter().map(|key| writer.put(key, "now"));
    let hear = watches.iter_mut().map(changes);
    let all = join(join_all(hear), try_join_all(puts));
    let (heard, written) = all.await;
    for ((key, changes), put) in keys.iter().zip(heard).zip(written.expect("executed")) {
        assert_eq!(changes, [self::written(key, "now", put.revision)]);
    }
}
