use kelp_raft::PeerRequest;
use kelp_seams::WallMillis;
use kelp_state::GroupId;

use super::message::{Answer, decode_reply, encode_request};
use super::*;
use crate::golden;
use crate::testing::replica::leader_status;

fn all() -> BTreeSet<NodeId> {
    (1..=3).map(NodeId::new).collect()
}

#[test]
fn a_full_disk_counts_when_another_voter_is_away() {
    let status = leader_status(3);
    let (disk_space, start) = (DiskSpace::default(), Monotonic::from_nanos(0));
    let two = BTreeSet::from([NodeId::new(1), NodeId::new(2)]);
    assert_eq!(disk_space.refusal_for_all(&status, &two, start), None);
    disk_space.report(NodeId::new(2), true, start);
    let new = disk_space.refusal_for_all(&status, &two, start);
    assert_eq!(new, None, "a new leader does not know who is away");
    let now = start + REPORT_AGE_MAX;
    assert!(disk_space.refusal_for_all(&status, &two, now).is_some());
    assert_eq!(disk_space.refusal_for_all(&status, &all(), now), None);
    let next = RaftStatus {
        term: Term::new(2),
        ..status
    };
    assert_eq!(disk_space.refusal_for_all(&next, &two, now), None);
}

#[test]
fn the_cluster_accepts_data_while_a_majority_has_space() {
    let (disk_space, now) = (DiskSpace::default(), Monotonic::from_nanos(0));
    let status = leader_status(3);
    assert_eq!(disk_space.refusal_for_all(&status, &all(), now), None);
    disk_space.report(NodeId::new(2), true, now);
    assert_eq!(disk_space.refusal_for_all(&status, &all(), now), None);
    disk_space.report(NodeId::new(3), true, now);
    let refusal = disk_space
        .refusal_for_all(&status, &all(), now)
        .expect("two are full");
    assert!(
        refusal.starts_with("the disks of n2, n3 are full"),
        "{refusal}"
    );
    disk_space.report(NodeId::new(2), false, now);
    assert_eq!(disk_space.refusal_for_all(&status, &all(), now), None);
}

#[test]
fn a_node_that_says_nothing_any_more_does_not_stop_the_others() {
    let (disk_space, now) = (DiskSpace::default(), Monotonic::from_nanos(0));
    for node in [2, 3] {
        disk_space.report(NodeId::new(node), true, now);
    }
    let status = leader_status(3);
    assert!(
        disk_space
            .refusal_for_all(&status, &all(), now + REPORT_AGE_MAX)
            .is_some()
    );
    let later = now + REPORT_AGE_MAX + Duration::from_millis(1);
    assert_eq!(disk_space.refusal_for_all(&status, &all(), later), None);
}

#[test]
fn a_new_leader_keeps_the_refusal_of_the_cluster_until_it_has_reports() {
    let (status, start) = (leader_status(3), Monotonic::from_nanos(0));
    for (last, kept) in [("full", Some("full".into())), (OWN_REFUSAL, None)] {
        let disk_space = DiskSpace::default();
        disk_space.decide(Some(last.into()));
        let at = |now| disk_space.refusal_for_all(&status, &all(), now);
        assert_eq!([start, start + INHERITED_TIME].map(at), [kept, None]);
    }
}

#[test]
fn a_refusal_is_reported_until_it_is_cleared() {
    let disk_space = DiskSpace::default();
    assert_eq!(disk_space.refusal(), None);
    disk_space.decide(Some("full".into()));
    assert_eq!(disk_space.refusal().as_deref(), Some("full"));
    disk_space.decide(None);
    assert_eq!(disk_space.refusal(), None);
}

#[test]
fn messages_keep_their_bytes_and_read_back() {
    let request = encode_request(GroupId::new(0), true);
    golden::check("room_request.bin", &request);
    let body = PeerRequest::decode(request).unwrap().body;
    assert_eq!(decode_request(&body), Ok(true));
    let wall = WallMillis::new(9);
    let refused = encode_reply(wall, true, Some("full"));
    golden::check("room_reply.bin", &refused);
    assert_eq!(decode_reply(refused), Ok(Answer::Refused("full".into())));
    let others = [(true, Answer::DiskSpace), (false, Answer::AskAnother)];
    for (leads, expected) in others {
        assert_eq!(decode_reply(encode_reply(wall, leads, None)), Ok(expected));
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let bytes = bytes::Bytes::from(bytes);
        let _ = decode_request(&bytes);
        let _ = decode_reply(bytes);
    }
}
