//! Tests the encoding of the request and the reply.

use bytes::Bytes;
use kelp_seams::WallMillis;
use kelp_state::GroupId;
use proptest::prelude::*;

use super::message::{decode_reply, encode_request};
use super::*;
use crate::golden;

#[test]
fn the_message_has_its_golden_bytes() {
    golden::check("features_request.bin", &encode_request(GroupId::new(0)));
    let known = KnownFeatures {
        oldest: 3,
        newest: 5,
    };
    let reply = encode_reply(WallMillis::new(1_796_083_200_000), known);
    golden::check("features_reply.bin", &reply);
    assert_eq!(decode_reply(reply), Ok(known));
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let _ = decode_reply(Bytes::from(bytes));
    }
}
