//! A line of `kelp shell`, and its history file.

#![no_main]

use kelp_node::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| fuzzing::shell_line(bytes));
