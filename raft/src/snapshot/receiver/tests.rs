use openraft::SnapshotMeta;

use super::*;
use crate::base::type_config::StoredMembership;
use crate::testing::{log_id, vote};

/// A transfer of node 2, leader of term 5.
fn running() -> Identity {
    Identity {
        from: NodeId::new(2),
        vote: vote(5, 2, true),
        meta: SnapshotMeta {
            last_log_id: Some(log_id(4, 1, 90)),
            last_membership: StoredMembership::default(),
        },
        description: 7,
    }
}

#[test]
fn the_same_leader_resumes_with_the_same_files() {
    assert_eq!(
        running().begin_action(&running(), false),
        BeginAction::Resume
    );
    let elected_again = Identity {
        vote: vote(8, 2, true),
        ..running()
    };
    let begin_action = running().begin_action(&elected_again, false);
    assert_eq!(begin_action, BeginAction::Resume);
}

#[test]
fn other_files_or_a_newer_leader_take_the_place() {
    let other_files = Identity {
        description: 8,
        ..running()
    };
    let newer = Identity {
        from: NodeId::new(3),
        vote: vote(6, 3, true),
        ..running()
    };
    for wanted in [other_files, newer] {
        assert_eq!(running().begin_action(&wanted, false), BeginAction::Start);
        assert_eq!(running().begin_action(&wanted, true), BeginAction::Wait);
    }
}

#[test]
fn an_older_leader_receives_the_newer_vote() {
    let older = Identity {
        from: NodeId::new(1),
        vote: vote(4, 1, true),
        ..running()
    };
    for finishing in [false, true] {
        let begin_action = running().begin_action(&older, finishing);
        assert_eq!(begin_action, BeginAction::Outvoted(vote(5, 2, true)));
    }
}

#[test]
fn an_installation_answers_only_to_the_vote_that_it_was_begun_with() {
    let elected_again = Identity {
        vote: vote(8, 2, true),
        ..running()
    };
    assert_eq!(
        running().begin_action(&running(), true),
        BeginAction::Resume
    );
    let begin_action = running().begin_action(&elected_again, true);
    assert_eq!(begin_action, BeginAction::Wait);
}
