//! Round trips and refusals of the forward message.

use kelp_state::{
    BatchNumber, Boot, CommandReply, Operation, Revision, SubBatchBuilder, SubBatchId,
};

use super::*;
use crate::golden;

fn sub_batch(node: u16) -> SubBatch {
    let mut builder = SubBatchBuilder::new();
    let command = Operation::put("k".into(), "v".into()).command(0);
    builder.append(&command).expect("it fits");
    let id = SubBatchId {
        node: NodeId::new(node),
        boot: Boot::new(3),
        batch: BatchNumber::new(5),
    };
    builder.take(id, BatchNumber::new(4))
}

/// One of each answer.
fn every_answer() -> Vec<SubmitResult> {
    let replies = vec![CommandReply::done(Revision::new(70_000))];
    vec![
        Ok((SubBatchOutcome::Executed(replies), LogIndex::new(1))),
        Ok((SubBatchOutcome::ExecutedForgotten, LogIndex::new(u64::MAX))),
        Err(SubmitError::NotLeader { leader: None }),
        Err(SubmitError::NotLeader {
            leader: Some(NodeId::new(3)),
        }),
        Err(SubmitError::Overloaded),
        Err(SubmitError::Unknown),
        Err(SubmitError::Unreadable),
    ]
}

#[test]
fn a_sub_batch_arrives_as_it_was_sent() {
    let sent = sub_batch(2);
    let request =
        PeerRequest::decode(encode_request(GroupId::new(0), &sent)).expect("it was just encoded");
    assert_eq!(request.kind, FORWARD);
    assert_eq!(decode_request(NodeId::new(2), &request.body), Ok(sent));
}

#[test]
fn a_sub_batch_of_another_node_is_refused() {
    let body = sub_batch(2).encode();
    assert!(matches!(
        decode_request(NodeId::new(3), &body),
        Err(RequestError::OfAnother)
    ));
}

#[test]
fn a_sub_batch_with_a_wrong_count_is_refused() {
    let mut wrong = sub_batch(2);
    wrong.command_count = 0;
    assert!(matches!(
        decode_request(NodeId::new(2), &wrong.encode()),
        Err(RequestError::Unreadable(_))
    ));
}

#[test]
fn every_answer_survives_the_round_trip() {
    for result in every_answer() {
        let reply = encode_reply(WallMillis::new(9), &result);
        assert_eq!(decode_reply(reply), Ok(result));
    }
}

#[test]
fn messages_have_their_golden_bytes() {
    let group = GroupId::new(0);
    golden::check("forward_request.bin", &encode_request(group, &sub_batch(2)));
    let wall = WallMillis::new(9);
    let replies = every_answer()
        .into_iter()
        .map(|result| encode_reply(wall, &result));
    let mut joined = Vec::new();
    for message in replies {
        let bytes = u32::try_from(message.len()).expect("messages are short");
        joined.extend_from_slice(&bytes.to_be_bytes());
        joined.extend_from_slice(&message);
    }
    golden::check("forward_replies.bin", &joined);
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let bytes = Bytes::from(bytes);
        let _ = decode_request(NodeId::new(1), &bytes);
        let _ = decode_reply(bytes);
    }
}

#[test]
fn a_cut_or_longer_reply_is_refused() {
    let refused = Err(SubmitError::NotLeader {
        leader: Some(NodeId::new(3)),
    });
    let whole = encode_reply(WallMillis::new(9), &refused);
    for length in 0..whole.len() {
        assert!(
            decode_reply(whole.slice(..length)).is_err(),
            "{length} bytes are not a reply"
        );
    }
    let mut longer = BytesMut::from(&whole[..]);
    longer.put_u8(0);
    assert!(decode_reply(longer.freeze()).is_err());
}
