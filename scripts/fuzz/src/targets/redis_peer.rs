//! The peer message of the Redis port, decoded and handled.

use bytes::Bytes;
use kelp_server::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    fuzzing::redis_message(&Bytes::copy_from_slice(bytes));
}
