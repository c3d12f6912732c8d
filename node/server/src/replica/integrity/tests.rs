//! Tests the verdicts and the message encoding.

use bytes::Bytes;
use kelp_raft::PeerRequest;
use kelp_seams::WallMillis;
use kelp_state::{GroupId, LogIndex};
use proptest::prelude::*;

use super::message::{decode_reply, encode_request};
use super::verdict::{Verdict, classify};
use super::*;
use crate::golden;

#[test]
fn only_a_majority_of_the_voters_can_be_right() {
    let (same, other, third) = (Some(1), Some(2), Some(3));
    let cases: [(bool, &[Option<u128>], Verdict); 14] = [
        (true, &[], Verdict::Agreed),
        (true, &[same, same], Verdict::Agreed),
        (true, &[same, None], Verdict::Agreed),
        (true, &[same, other], Verdict::Agreed),
        (true, &[other, other], Verdict::Minority),
        (true, &[other, third], Verdict::Split),
        (true, &[other, None], Verdict::Open),
        (true, &[None, None], Verdict::Open),
        // Two voters that differ cannot tell who is wrong.
        (true, &[other], Verdict::Split),
        // Of four voters two are no majority.
        (true, &[other, other, same], Verdict::Split),
        (true, &[other, other, None, None], Verdict::Open),
        // A learner has no vote, but can be found to have diverged.
        (false, &[same, other, same], Verdict::Agreed),
        (false, &[other], Verdict::Minority),
        (false, &[other, None, None], Verdict::Open),
    ];
    for (votes, answers, expected) in cases {
        assert_eq!(classify(1, votes, answers), expected, "{votes} {answers:?}");
    }
}

#[test]
fn the_message_has_its_golden_bytes() {
    let group = GroupId::new(0);
    let asked = [Subject::Chain, Subject::Range].map(|subject| {
        let request = encode_request(group, subject, LogIndex::new(7));
        let body = PeerRequest::decode(request.clone()).unwrap().body;
        assert_eq!(decode_request(&body), Ok((subject, LogIndex::new(7))));
        request
    });
    golden::check("hashes_requests.bin", &asked.concat());
    let wall = WallMillis::new(1_796_083_200_000);
    let answered = [Some(1 << 100), None].map(|hash| {
        let reply = encode_reply(wall, hash);
        assert_eq!(decode_reply(reply.clone()), Ok(hash));
        reply
    });
    golden::check("hashes_replies.bin", &answered.concat());
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let _ = decode_request(&bytes);
        let _ = decode_reply(Bytes::from(bytes));
    }
}
