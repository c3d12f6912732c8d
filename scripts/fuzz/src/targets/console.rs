//! A member's report for the console, `Host` headers and queries.

#![no_main]

use kelp_node::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| fuzzing::console(bytes));
