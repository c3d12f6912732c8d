use super::*;
use crate::golden;

fn add() -> ChangeRequest {
    ChangeRequest {
        expected: Some(17),
        change: RequestedChange::Add {
            id: None,
            member: RequestedMember {
                name: "west".to_owned(),
                peer: "10.0.0.4:4801".to_owned(),
                client: "10.0.0.4:4800".to_owned(),
                http: "10.0.0.4:4802".to_owned(),
            },
            stays_learner: true,
            join_within_ms: Some(1_000),
        },
    }
}

#[test]
fn requests_are_json_that_reads_back() {
    let changes = [
        add().change,
        RequestedChange::Promote { id: 4 },
        RequestedChange::Remove { id: 4, force: true },
        RequestedChange::Lead { id: None },
    ];
    for change in changes {
        let request = ChangeRequest {
            expected: None,
            change,
        };
        assert_eq!(
            ChangeRequest::decode(request.encode().as_bytes()),
            Ok(request)
        );
    }
    let short = br#"{"change": {"remove": {"id": 3}}}"#;
    let expected = RequestedChange::Remove {
        id: 3,
        force: false,
    };
    assert_eq!(ChangeRequest::decode(short).unwrap().change, expected);
}

#[test]
fn what_is_no_change_is_refused_with_the_fault() {
    for (json, fault) in [
        (&br#"{"change": {"explode": {}}}"#[..], "explode"),
        (
            br#"{"change": {"remove": {"id": 3, "forced": true}}}"#,
            "forced",
        ),
        (br#"{"change": {"remove": {"id": 65536}}}"#, "65536"),
        (b"", "EOF"),
        (&[b' '; REQUEST_BYTES_MAX + 1], "over 4096 bytes"),
    ] {
        let error = ChangeRequest::decode(json).unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}

#[test]
fn messages_between_nodes_keep_their_bytes_and_read_back() {
    let json = Bytes::from(add().encode());
    let request = message::encode_request(GroupId::new(0), Duration::from_secs(5), &json);
    golden::check("members_request.bin", &request);
    let body = kelp_raft::PeerRequest::decode(request).unwrap().body;
    let read = message::decode_request(body);
    assert_eq!(read, Some((Duration::from_secs(5), json)));
    let answer = done(NodeId::new(4), Some(LogIndex::new(18)));
    let reply = encode_reply(kelp_seams::WallMillis::new(9), &answer);
    golden::check("members_reply.bin", &reply);
    assert_eq!(message::decode_reply(reply), Ok(answer));
}

#[test]
fn a_refusal_says_whether_anything_was_changed() {
    let node = NodeId::new(3);
    let lost = MemberError::LosesQuorum {
        node,
        voters: 2,
        needed: 2,
        answering: 1,
    };
    let taken = MemberError::AddressTaken {
        node,
        address: "n3:4801".to_owned(),
    };
    for (error, status, part) in [
        (taken, Status::Refused, "kelp member remove"),
        (lost, Status::Refused, "2 must answer, and 1 do"),
        (
            MemberError::NotMember(node),
            Status::Refused,
            "kelp member list",
        ),
        (
            MemberError::NoQuorum,
            Status::Unavailable,
            "nothing was changed",
        ),
        (
            MemberError::Unfinished(Duration::from_secs(5)),
            Status::OutcomeUnknown,
            "may still happen",
        ),
    ] {
        let answer = refusal(&error);
        assert_eq!(answer.status, status);
        assert!(answer.text.contains(part), "{}", answer.text);
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let _ = ChangeRequest::decode(&bytes);
        let bytes = Bytes::from(bytes);
        let _ = message::decode_request(bytes.clone());
        let _ = message::decode_reply(bytes);
    }
}
