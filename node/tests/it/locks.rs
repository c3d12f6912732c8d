//! `Lock` and `Election` of the client.

use std::time::Duration;

use kelp_client::{Client, ClientError, Election, Lock, LockOptions, Operation};

use crate::cluster::{TestCluster, block_on};

/// Longer than any stall of a busy test machine.
const LONG: Duration = Duration::from_mins(5);

async fn writes(client: &Client, lock: &Lock) -> Result<bool, ClientError> {
    let write = lock.transaction().then(Operation::put("guarded", "v"));
    Ok(client.transact(&write).await?.succeeded)
}

#[test]
fn a_renewed_lock_keeps_its_token_and_can_be_released() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    block_on(async {
        let client = cluster.client(0);
        let lock = Lock::acquire(&client, "lock", LONG).await?;
        assert!(Lock::try_acquire(&client, "lock", LONG).await?.is_none());
        assert!(lock.renew().await?);
        assert!(client.get("lock").await?.unwrap().revision > lock.token());
        assert!(writes(&client, &lock).await?);

        let token = lock.token();
        let (next, released) = tokio::join!(Lock::acquire(&client, "lock", LONG), lock.release());
        assert!(released? && next.as_ref().is_ok_and(|next| next.token() > token));
        drop(next);
        assert!(Lock::acquire(&client, "lock", LONG).await?.is_held());
        let refused = Lock::acquire(&client, "other", Duration::MAX).await;
        assert!(matches!(refused, Err(ClientError::Configuration { .. })));
        Ok(())
    })
}

#[test]
fn a_lock_without_renewals_expires_and_fences_its_holder() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    block_on(async {
        let client = cluster.client(0);
        let mut options = LockOptions::new(Duration::from_millis(200));
        options.keep_alive = false;
        let old = Lock::acquire_with(&client, "lock", &options).await?;
        let new = Lock::acquire(&client, "lock", LONG).await?;
        assert!(!old.is_held() && old.token() < new.token());
        old.lost().await;
        assert!(!old.renew().await? && !writes(&client, &old).await? && !old.release().await?);
        assert!(writes(&client, &new).await?);

        client.put("lock", "taken by hand").await?;
        assert!(!new.renew().await? && !new.is_held());
        Ok(())
    })
}

#[test]
fn a_lock_is_kept_alive_beyond_its_ttl_and_lost_with_the_cluster() -> Result<(), ClientError> {
    let mut cluster = TestCluster::start(1);
    let runtime = crate::cluster::runtime();
    let lock = runtime.block_on(async {
        let client = cluster.client(0);
        let lock = Lock::acquire(&client, "lock", Duration::from_secs(3)).await?;
        let mut watch = client.watch_key("lock").await?;
        // The fourth renewal comes after the first TTL.
        for _ in 0..4 {
            assert!(watch.next_events().await?.events[0].content.is_some());
        }
        assert!(lock.is_held() && writes(&client, &lock).await?);
        Ok::<_, ClientError>(lock)
    })?;
    cluster.kill(0);
    runtime.block_on(lock.lost());
    assert!(!lock.is_held());
    Ok(())
}

#[test]
fn a_lock_and_a_leadership_outlive_the_freeze_of_their_node() -> Result<(), ClientError> {
    const TTL: Duration = Duration::from_secs(10);
    let cluster = TestCluster::start(3);
    let roles = cluster.roles();
    block_on(async {
        // The default timeouts, and the leader as the first endpoint.
        let endpoints = roles.map(|at| cluster.nodes[at].member.client.clone());
        let connect = async || Client::builder().endpoints(&endpoints).connect().await;
        let lock = Lock::acquire(&connect().await?, "lock", TTL).await?;
        let election = Election::new(&connect().await?, "leader", TTL);
        let leadership = election.campaign("first").await?;
        let _frozen = cluster.nodes[roles[0]].pause_tasks();
        let observer = cluster.client(roles[1]);
        let mut watch = observer.watch_key("leader").await?;
        // The fourth renewal comes after the first TTL.
        for _ in 0..4 {
            assert!(watch.next_events().await?.events[0].content.is_some());
        }
        assert!(lock.is_held() && leadership.is_held());
        assert!(lock.release().await? && leadership.release().await?);
        Ok(())
    })
}

#[test]
fn an_observer_sees_each_leader_by_its_name() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    block_on(async {
        let election = Election::new(&cluster.client(0), "leader", LONG);
        assert_eq!(election.leader().await?, None);
        let (first, leadership) = tokio::join!(election.changed(None), election.campaign("a:1"));
        let (first, leadership) = (first?.unwrap(), leadership?);
        assert_eq!(first.name(), "a:1");
        leadership.renew().await?;
        assert_eq!(election.leader().await?.as_ref(), Some(&first));

        leadership.release().await?;
        assert_eq!(election.changed(Some(&first)).await?, None);
        let _again = election.campaign("a:1").await?;
        assert_eq!(election.changed(Some(&first)).await?.unwrap().name(), "a:1");
        Ok(())
    })
}
