//! Replica inspection.

use super::*;
use crate::base::payload;
use crate::replica::inspection::{EntrySource, InspectedPayload};

#[tokio::test(start_paused = true)]
async fn marks_agree_with_the_status_and_stay_in_order() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    for number in 0..20 {
        cluster.put(&format!("key-{number}"), "value").await;
        for node in cluster.live() {
            let now = cluster.raft(node).inspect();
            let index =
                |position: Option<kelp_storage::raft::LogPosition>| position.map(|at| at.index);
            let committed = index(now.committed.max(now.core_committed));
            assert!(now.applied <= now.written && now.written <= committed);
            assert!(index(now.committed) <= index(now.last));
            assert!(index(now.durable) <= index(now.last));
        }
    }
    cluster.assert_agreement().await;
    for node in cluster.live() {
        let (status, now) = (cluster.status(node), cluster.raft(node).inspect());
        assert!(now.reported);
        assert_eq!((now.node, now.role), (node, status.role));
        assert_eq!((now.term, now.leader), (status.term, status.leader));
        assert_eq!(now.applied, status.applied);
        assert_eq!(now.last.map(|last| last.index), status.last_log);
        assert_eq!(now.vote, now.durable_vote);
        let view = cluster.raft(node).state().view();
        assert_eq!(now.chain, view.chain_hash().unwrap());
        assert_eq!(now.stamp, view.clock().unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_durable_only_when_the_disk_has_it() {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    cluster.put("first", "value").await;
    let node = cluster.leader().await;
    let before = cluster.raft(node).inspect();
    assert_eq!(before.durable, before.last);
    cluster.pause(node, Part::Disk, true);
    let raft = cluster.raft(node).clone();
    let proposal = cluster.propose(&raft, "second", "value").await;
    until("an entry is appended", || raft.inspect().last > before.last).await;
    assert_eq!(raft.inspect().durable, before.durable);
    cluster.pause(node, Part::Disk, false);
    proposal.await.unwrap();
    let after = raft.inspect();
    assert_eq!(after.durable, after.last);
}

#[tokio::test(start_paused = true)]
async fn entries_are_shown_as_they_are_in_the_log() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let outcome = cluster.put("key", "value").await;
    let leader = cluster.leader().await;
    let raft = cluster.raft(leader);
    let entries = raft.inspect_entries(LogIndex::new(0), 100, EntrySource::Memory);
    let entries = entries.unwrap().unwrap();
    let InspectedPayload::Membership(membership) = &entries[0].payload else {
        panic!("{:?}", entries[0]);
    };
    assert_eq!(*membership, raft.inspect_membership());
    assert_eq!(membership.voters.len(), 1);
    assert_eq!(membership.voters[0], membership.members);
    let proposed = &entries[usize::try_from(outcome.index.get()).unwrap()];
    let InspectedPayload::Normal(bytes) = &proposed.payload else {
        panic!("{proposed:?}");
    };
    assert!(payload::is_entry(bytes));
    let position = raft.inspect_position(outcome.index);
    assert_eq!(position, Some(proposed.position));
    let end = raft.inspect().last.unwrap().index.next();
    let none = raft.inspect_entries(end, 1, EntrySource::Disk);
    assert_eq!(none.unwrap().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn what_was_flushed_is_known_before_the_log_is_discarded() {
    let mut options = ClusterOptions::new(1);
    options.retention.kept_bytes = 1 << 10;
    options.retention.flush_bytes = 2 << 10;
    let mut cluster = Cluster::start(options).await;
    let node = cluster.leader().await;
    for number in 0..200 {
        cluster.put(&format!("key-{number}"), "some value").await;
        let now = cluster.raft(node).inspect();
        assert!(now.purged.map(|purged| purged.index) <= now.flushed);
        assert!(now.snapshot.map(|snapshot| snapshot.index) <= now.flushed);
        assert!(now.flushed <= now.written);
        cluster.raft(node).inspect_engine().unwrap();
    }
    let raft = cluster.raft(node).clone();
    eventually("the log is purged", || raft.inspect().purged).await;
    let flushed = raft.inspect().flushed;
    drop(raft);
    cluster.power_cycle(node).await;
    let now = cluster.raft(node).inspect();
    assert!(now.flushed >= flushed && now.written >= now.flushed);
}

#[tokio::test(start_paused = true)]
async fn an_archive_gets_at_least_one_entry_or_nothing() {
    let mut cluster = Cluster::settled(ClusterOptions::new(1)).await;
    let raft = cluster.raft(FIRST).clone();
    let revision = raft.state().view().revision().unwrap();
    assert_eq!(raft.entries_after(revision, usize::MAX).unwrap(), None);
    cluster.put_many("key", "value", 2).await;
    let archived = raft.entries_after(revision, 0).unwrap().unwrap();
    assert_eq!(archived.entries.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_archive_breaks_off_at_a_raise_of_the_revisions_and_continues_after_it() {
    let (mut options, version) = (ClusterOptions::new(1), kelp_state::MIGRATION_FEATURES);
    options.features.newest = version;
    let mut cluster = Cluster::settled(options).await;
    let raft = cluster.raft(FIRST).clone();
    let revision = || raft.state().view().revision().unwrap();
    let mut before = Vec::new();
    for _ in 0..3 {
        let raise = cluster.sub_batch(&[Operation::RaiseFeatures { version }]);
        cluster.submit(&raise).await;
        before.push(revision());
    }
    // It is only one entry ahead, and keeps the revisions aligned.
    let base = kelp_state::Revision::new(revision().get() + 1 + ENTRY_REVISIONS);
    let raise = cluster.sub_batch(&[Operation::RaiseRevisionBase { base }]);
    cluster.submit(&raise).await;
    let after = revision();
    cluster.put("key", "value").await;
    for revision in before {
        let read = raft.entries_after(revision, usize::MAX);
        assert!(matches!(read, Err(ArchiveError::Discarded(_))), "{read:?}");
    }
    let archived = raft.entries_after(after, usize::MAX).unwrap().unwrap();
    assert_eq!(archived.through(), revision());
}
