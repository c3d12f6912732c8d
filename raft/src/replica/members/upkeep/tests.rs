//! The choice of maintenance action for a given leader status.

use std::collections::BTreeMap;

use kelp_state::{Member, Term};

use super::*;
use crate::replica::SnapshotStatus;

fn status(learner: Member, matched: Option<u64>) -> RaftStatus {
    let [leader, node] = [1, 4].map(NodeId::new);
    let voter = Member {
        voter: true,
        ..Member::default()
    };
    RaftStatus {
        node: leader,
        role: Role::Leader,
        term: Term::new(1),
        voted_for: None,
        leader: Some(leader),
        leader_contact: None,
        last_log: Some(LogIndex::new(100)),
        committed: None,
        applied: None,
        members: BTreeMap::from([(leader, voter), (node, learner)]),
        members_since: Some(LogIndex::new(9)),
        members_are_changing: false,
        replication: BTreeMap::from([(node, matched.map(LogIndex::new))]),
        snapshots: SnapshotStatus::default(),
    }
}

fn due_for(learner: Member, matched: Option<u64>, has_joined: bool) -> Option<Due> {
    let now = StampMillis::new(1_000);
    let required = Some(LogIndex::new(84));
    due(&status(learner, matched), required, now, |_| has_joined)
}

#[test]
fn a_learner_gets_its_vote_once_it_has_caught_up() {
    let node = NodeId::new(4);
    let learner = Member::default;
    assert_eq!(due_for(learner(), Some(84), true), Some(Due::Promote(node)));
    assert_eq!(due_for(learner(), Some(83), true), None);
    assert_eq!(due_for(learner(), None, true), None);
    let stays = Member {
        stays_learner: true,
        ..learner()
    };
    assert_eq!(due_for(stays, Some(100), true), None);
}

#[test]
fn only_a_node_that_never_came_is_removed_for_being_late() {
    let invited = |join_by| Member {
        join_by: Some(StampMillis::new(join_by)),
        ..Member::default()
    };
    let expired = Some(Due::Expire(NodeId::new(4)));
    assert_eq!(due_for(invited(1_000), None, false), expired);
    assert_eq!(due_for(invited(1_001), None, false), None);
    assert_eq!(due_for(invited(1_000), None, true), None);
}

#[test]
fn a_change_in_progress_is_finished_first() {
    let joint = RaftStatus {
        members_are_changing: true,
        ..status(Member::default(), Some(100))
    };
    let since = LogIndex::new(9);
    let found = due(&joint, None, StampMillis::new(0), |_| true);
    assert_eq!(found, Some(Due::Finish { since }));
}
