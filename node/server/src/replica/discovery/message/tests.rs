use kelp_raft::PeerRequest;

use super::*;
use crate::golden;

fn found() -> DiscoveryReply {
    DiscoveryReply {
        has_log: true,
        member_status: MemberStatus::NotMember,
        addresses: vec![
            (NodeId::new(2), "10.0.0.2:4801".to_owned()),
            (NodeId::new(3), String::new()),
        ],
    }
}

#[test]
fn question_and_answer_keep_their_bytes_and_read_back() {
    let question = encode_request(GroupId::new(0), "10.0.0.1:4801");
    golden::check("discover_request.bin", &question);
    let body = PeerRequest::decode(question).unwrap().body;
    let own = Some("10.0.0.1:4801".to_owned());
    assert_eq!(decode_request(&body), Ok(own));
    let answer = encode_reply(WallMillis::new(9), &found());
    golden::check("discover_reply.bin", &answer);
    assert_eq!(decode_reply(answer), Ok(found()));
}

#[test]
fn a_node_that_does_not_know_where_it_is_says_nothing_of_it() {
    let question = PeerRequest::decode(encode_request(GroupId::new(0), "")).unwrap();
    assert_eq!(decode_request(&question.body), Ok(None));
}

#[test]
fn a_cut_answer_is_refused() {
    let whole = encode_reply(WallMillis::new(9), &found());
    let head = 10;
    let ends = [head + 2, head + 2 + 2 + 1 + 13, whole.len()];
    for length in 0..=whole.len() {
        let read = decode_reply(whole.slice(..length));
        assert_eq!(read.is_ok(), ends.contains(&length), "{length} bytes");
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let bytes = Bytes::from(bytes);
        let _ = decode_request(&bytes);
        let _ = decode_body(bytes);
    }
}
