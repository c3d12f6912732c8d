//! The bodies of the Redis peer message, whole and damaged.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_server::fuzzing::redis_message;

/// One request of each operation.
const GOLDEN: [&[u8]; 4] = [
    include_bytes!("../../../testdata/v1/redis_requests.bin"),
    include_bytes!("../../../testdata/v1/redis_requests_14.bin"),
    include_bytes!("../../../testdata/v1/redis_requests_18.bin"),
    include_bytes!("../../../testdata/v1/redis_requests_22.bin"),
];

#[test]
fn golden_requests_are_accepted_and_damaged_ones_do_not_panic() {
    let mut rest = Bytes::from(GOLDEN.concat());
    for operation in [
        "publish", "ask", "used", "endpoint", "sentinel", "counted", "shard", "division", "copies",
    ] {
        let mut request = rest.clone();
        Reply::decode(&mut rest).expect("it is RESP");
        request.truncate(request.len() - rest.len());
        assert!(redis_message(&request), "{operation}");
        for at in 0..request.len() {
            assert!(
                !redis_message(&request.slice(..at)),
                "{operation} up to {at}"
            );
            for byte in *b"\x00\xff-09*$:_" {
                let mut damaged = request.to_vec();
                damaged[at] = byte;
                redis_message(&damaged.into());
            }
        }
    }
}
