//! The rules of a user, and the JSON requests that carry them.

#![no_main]

use kelp_node::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| fuzzing::user_rules(bytes));
