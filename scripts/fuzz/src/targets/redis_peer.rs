//! The peer message of the Redis port, decoded and handled.

#![no_main]

use bytes::Bytes;
use kelp_node::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    fuzzing::redis_message(&Bytes::copy_from_slice(bytes));
});
