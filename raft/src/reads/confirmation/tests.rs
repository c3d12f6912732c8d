use super::*;
use crate::log::submitted_vote::SubmittedVote;
use crate::testing::vote;

fn nodes(nodes: &[u16]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId::new).collect()
}

fn verdict(voters: &[BTreeSet<NodeId>], answers: &[(u16, Answer)]) -> Verdict {
    let mut tally = Tally::new(voters);
    for (voter, answer) in answers {
        tally.note(NodeId::new(*voter), *answer);
    }
    tally.verdict()
}

#[test]
fn a_replica_confirms_a_leader_unless_it_has_a_later_vote() {
    let given = SubmittedVote::default();
    assert!(given.confirms(&vote(1, 1, true)));
    // A candidate is enough: it may lead by now.
    given.note(&vote(2, 3, false));
    let confirms = |term, node| given.confirms(&vote(term, node, true));
    assert!(!confirms(1, 1) && !confirms(2, 1));
    assert!(confirms(2, 3) && confirms(3, 1));
    // An older vote does not replace a newer one.
    given.note(&vote(1, 1, true));
    assert!(!confirms(1, 1));
}

#[test]
fn a_leader_needs_a_majority_of_the_voters() {
    use Answer::{Confirms, Refuses};
    let three = [nodes(&[1, 2, 3])];
    assert_eq!(verdict(&three, &[(1, Confirms)]), Verdict::Open);
    let two = [(1, Confirms), (2, Confirms)];
    assert_eq!(verdict(&three, &two), Verdict::Leads);
    // The nodes 4 and 5 are learners, or were removed.
    let learners = [(1, Confirms), (4, Confirms), (5, Confirms)];
    assert_eq!(verdict(&three, &learners), Verdict::Open);
    let refusals = [(1, Confirms), (2, Refuses), (3, Refuses)];
    assert_eq!(verdict(&three, &refusals), Verdict::Replaced);
    let halves = [(1, Confirms), (2, Confirms)];
    assert_eq!(verdict(&[nodes(&[1, 2, 3, 4])], &halves), Verdict::Open);
    assert_eq!(verdict(&[nodes(&[1])], &[(1, Confirms)]), Verdict::Leads);
    assert_ne!(verdict(&[], &[(1, Confirms)]), Verdict::Leads);
}

#[test]
fn both_sets_of_voters_count_while_they_change() {
    use Answer::{Confirms, Refuses};
    let joint = [nodes(&[1, 2, 3]), nodes(&[1, 4, 5])];
    let old = [(1, Confirms), (2, Confirms), (3, Confirms)];
    assert_eq!(verdict(&joint, &old), Verdict::Open);
    let both = [(1, Confirms), (2, Confirms), (4, Confirms)];
    assert_eq!(verdict(&joint, &both), Verdict::Leads);
    let replaced = [(1, Confirms), (2, Confirms), (4, Refuses), (5, Refuses)];
    assert_eq!(verdict(&joint, &replaced), Verdict::Replaced);
}
