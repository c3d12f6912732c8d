//! Messages between replicas, log payloads and vote records.

use bytes::Bytes;
use kelp_raft::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    let input = Bytes::copy_from_slice(bytes);
    crate::bounded(bytes, || fuzzing::peer_request(&input));
    crate::bounded(bytes, || fuzzing::peer_reply(&input));
    crate::bounded(bytes, || fuzzing::log_payload(&input));
    crate::bounded(bytes, || fuzzing::vote_record(&input));
}
