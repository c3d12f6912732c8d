//! Online backups, and restoring a new cluster from one.

use std::time::Duration;

use kelp_client::{ClientError, Expiry};
use kelp_raft::RestoreError;
use kelp_server::ports::services::backup::{TakeOptions, take};
use kelp_storage::BackupError;

use crate::cluster::TestCluster;
use crate::membership::{add, wait_for_voters};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_backup_has_all_that_was_acknowledged_and_begins_a_new_cluster() -> Result<(), ClientError>
{
    let mut cluster = TestCluster::start(3);
    let folder = cluster.backup_folder();
    let (one, other) = (cluster.client(0), cluster.client(1));
    one.put("first", "1").await?;
    take(&other, &folder, TakeOptions::default(), |_, _| {})
        .await
        .expect("it is taken");
    for number in 0..100 {
        let key = format!("key{number:03}");
        one.put(key, number.to_string()).await?;
    }
    let hour = Duration::from_hours(1);
    one.expire("first", Expiry::After(hour)).await?;
    let last = one.put("last", "2").await?.revision;
    // Through another node than the writes, at once.
    let taken = take(&other, &folder, TakeOptions::default(), |_, _| {})
        .await
        .expect("it is taken again");
    assert!(taken.copied_bytes > 0);
    assert!(taken.backup.revision >= last.get());
    one.put("later", "3").await?;
    drop((one, other));
    folder.verify().expect("it is whole");

    cluster.stop_all();
    let own = cluster.nodes[0].restore(&folder, cluster.authority.cluster());
    let own = own.unwrap_err();
    assert!(matches!(own, RestoreError::SameCluster(_)), "{own}");
    cluster.replace_by(&folder).expect("it is restored");
    cluster.start_node(0);
    let client = cluster.client(0);
    let found = client.get("last").await?;
    let found = found.expect("it was acknowledged before the backup");
    assert_eq!((&found.value[..], found.revision), (&b"2"[..], last));
    assert!(client.get("later").await?.is_none());
    let first = client.get("first").await?.expect("it is there");
    assert!(first.time_left.is_some(), "it has its deadline");
    let next = client.put("new", "4").await?.revision;
    assert!(next.get() > last.get() + (1 << 47), "{next:?}");

    // A joining node receives the restored data.
    cluster.nodes[1].empty_directory();
    let newcomer = cluster.newcomer(2);
    assert_eq!(add(&cluster, 0, newcomer).id, 2);
    cluster.start_node(newcomer);
    wait_for_voters(&cluster, newcomer, 2);
    let found = cluster.client(newcomer).get("key099").await?;
    assert_eq!(&found.expect("it is copied").value[..], b"99");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_damaged_backup_is_not_restored() {
    let mut cluster = TestCluster::start(1);
    let folder = cluster.backup_folder();
    let client = cluster.client(0);
    client.put("key", "value").await.expect("executed");
    let taken = take(&client, &folder, TakeOptions::default(), |_, _| {})
        .await
        .expect("it is taken");
    let files = taken.backup.files().expect("it is valid");
    let file = cluster.backup_path().join(&files[0].name);
    crate::cluster::flip_bit(&file);
    let error = cluster.replace_by(&folder).unwrap_err();
    let RestoreError::Backup(BackupError::Damaged { path, .. }) = &error else {
        panic!("{error}");
    };
    assert_eq!(*path, file);
}
