use openraft::SnapshotMeta;

use super::BeginAction::{Outvoted, Resume, Start, Wait};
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

/// What a request for `wanted` does to the running transfer, while it receives and installs.
fn actions(wanted: &Identity) -> [BeginAction; 2] {
    [false, true].map(|finishing| running().begin_action(wanted, finishing))
}

#[test]
fn the_same_leader_resumes_but_an_installation_answers_only_to_its_own_vote() {
    assert_eq!(actions(&running()), [Resume, Resume]);
    let elected_again = Identity {
        vote: vote(8, 2, true),
        ..running()
    };
    assert_eq!(actions(&elected_again), [Resume, Wait]);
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
        assert_eq!(actions(&wanted), [Start, Wait]);
    }
}

#[test]
fn an_older_leader_receives_the_newer_vote() {
    let older = Identity {
        from: NodeId::new(1),
        vote: vote(4, 1, true),
        ..running()
    };
    let newer = vote(5, 2, true);
    assert_eq!(actions(&older), [Outvoted(newer), Outvoted(newer)]);
}
