use std::collections::BTreeSet;

use kelp_state::testing::golden;
use kelp_state::{MEMBERSHIP_V1, MEMBERSHIP_V2, NodeId, StampMillis};

use proptest::prelude::*;

use super::*;

fn membership() -> LogPayload {
    let member = MemberNode {
        name: "one".into(),
        peer: "127.0.0.1:4801".into(),
        client: "127.0.0.1:4800".into(),
        http: "".into(),
        stays_learner: true,
        join_by: Some(StampMillis::new(7)),
    };
    let nodes = BTreeMap::from([(1, member), (2, MemberNode::default())]);
    LogPayload::Membership(Membership::new(vec![BTreeSet::from([1])], nodes).unwrap())
}

#[test]
fn payloads_survive_the_log() {
    for payload in [
        LogPayload::Blank,
        LogPayload::Normal(EntryBytes(Bytes::from_static(b"\x01anything"))),
        membership(),
    ] {
        assert_eq!(decode(encode(&payload)).unwrap(), payload);
    }
}

#[test]
fn a_membership_keeps_its_bytes() {
    golden::check("membership_v2.bin", &encode(&membership()));
}

#[test]
fn a_membership_of_the_first_version_is_read() {
    let first = Bytes::from_static(include_bytes!("../../../testdata/v1/membership.bin"));
    let LogPayload::Membership(mut expected) = membership() else {
        unreachable!("it is one");
    };
    let plain = |node: &MemberNode| MemberNode {
        stays_learner: false,
        join_by: None,
        ..node.clone()
    };
    let nodes = expected.nodes().map(|(id, node)| (*id, plain(node)));
    let nodes: BTreeMap<u64, MemberNode> = nodes.collect();
    expected = Membership::new(expected.get_joint_config().clone(), nodes).unwrap();
    assert_eq!(decode(first).unwrap(), LogPayload::Membership(expected));
}

#[test]
fn the_newest_member_is_the_one_with_the_highest_id() {
    let newest = |payload: &[u8]| MembershipPayload::decode(payload).map(|own| own.newest_node());
    assert_eq!(newest(&encode(&membership())), Ok(NodeId::new(2)));
    assert!(newest(&[BLANK]).is_err());
}

#[test]
fn an_entry_is_stored_as_the_bytes_that_were_proposed() {
    let entry = Bytes::from_static(b"\x01anything");
    let stored = encode(&LogPayload::Normal(EntryBytes(entry.clone())));
    assert_eq!(stored.as_ptr(), entry.as_ptr(), "the entry was copied");
}

#[test]
fn a_payload_without_members_for_its_voters_is_refused() {
    // One config with voter 9 and no members at all.
    let bytes = Bytes::from_static(&[MEMBERSHIP_V1, 1, 0, 1, 0, 9, 0, 0]);
    assert!(MembershipPayload::decode(&bytes).is_err());
    assert!(decode(bytes).is_err());
}

#[test]
fn an_empty_voter_set_is_refused() {
    assert!(MembershipPayload::decode(&[MEMBERSHIP_V1, 1, 0, 0, 0, 0]).is_err());
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        let _ = decode(Bytes::from(bytes.clone()));
        let _ = crate::log::vote_record::decode(Bytes::from(bytes.clone()));
        for version in [MEMBERSHIP_V1, MEMBERSHIP_V2] {
            let marked = [&[version], &bytes[..]].concat();
            let _ = decode(Bytes::from(marked));
        }
    }
}
