//! Decodes a Redis reply, whose encoding in each protocol must decode to the same bytes again.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_wire::RespVersion;

use crate::bounded;

pub(super) fn run(bytes: &[u8]) {
    let Some(reply) = bounded(bytes, || Reply::decode(&mut Bytes::copy_from_slice(bytes))) else {
        return;
    };
    for version in [RespVersion::V2, RespVersion::V3] {
        let encoded = reply.encode(version);
        let again = Reply::decode(&mut encoded.clone().freeze());
        assert_eq!(again.map(|again| again.encode(version)), Some(encoded));
    }
}
