//! New data is refused before the disks are full, and accepted again once there is space.

use std::time::Duration;

use kelp_client::{Client, ClientError, Executed, RequestOptions};

use crate::cluster::{TestCluster, eventually_async};

/// A timeout long enough for one attempt and short enough for polling.
fn short_timeout() -> RequestOptions {
    RequestOptions {
        timeout: Some(Duration::from_millis(300)),
        ..RequestOptions::default()
    }
}

/// Waits until a write is refused for lack of disk space, and returns the message.
async fn refusal(client: &Client) -> String {
    eventually_async(
        async || match client.put_with("more", "v", &short_timeout()).await {
            Err(error) if error.to_string().contains("the disks of") => {
                assert_eq!(error.executed(), Executed::No, "{error}");
                Some(error.to_string())
            }
            _ => None,
        },
    )
    .await
}

async fn works_again(client: &Client) {
    let put = async || client.put_with("more", "v", &short_timeout()).await.ok();
    eventually_async(put).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_with_a_full_disk_takes_data_that_the_others_have_space_for() {
    let cluster = TestCluster::start(3);
    let full = cluster.wait_for_leader();
    cluster.nodes[full].disk.set_free(0);
    // Leadership moves to a node that has disk space.
    let id = cluster.nodes[full].id.get();
    cluster.report_when(full, |report| {
        report.disk_full && report.leader.is_some_and(|leader| leader != id)
    });
    for at in 0..3 {
        let written = cluster.client(at).put("key", "v").await;
        written.expect("a majority has space");
    }
    let report = cluster.report(full).expect("it answers");
    assert_eq!(report.no_room, None);
    let deleted = cluster.client(full).delete("key").await;
    deleted.expect("a delete makes space");
    cluster.nodes[full].disk.set_free(u64::MAX);
    cluster.report_when(full, |report| !report.disk_full);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_majority_of_full_disks_blocks_new_data_but_not_deletes() -> Result<(), ClientError> {
    let cluster = TestCluster::start(3);
    cluster.client(0).put("key", "v").await?;
    for at in [0, 1] {
        cluster.nodes[at].disk.set_free(0);
    }
    let with_space = cluster.client(2);
    let text = refusal(&with_space).await;
    assert!(text.contains("the disks of n1, n2 are full"), "{text}");
    assert!(with_space.get("key").await?.is_some());
    with_space.delete("key").await?;
    let report = cluster.report(2)?;
    assert!(report.no_room.is_some(), "it says so");
    cluster.nodes[0].disk.set_free(u64::MAX);
    works_again(&with_space).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_disk_that_does_not_say_how_full_it_is_counts_as_one_with_space() {
    let cluster = TestCluster::start(3);
    cluster.nodes[0].disk.hide_free();
    for at in [1, 2] {
        cluster.nodes[at].disk.set_free(0);
    }
    // It becomes the leader and reports the other nodes' full disks.
    let client = cluster.client(0);
    let text = refusal(&client).await;
    assert!(text.contains("the disks of n2, n3 are full"), "{text}");
    cluster.nodes[1].disk.set_free(u64::MAX);
    works_again(&client).await;
}
