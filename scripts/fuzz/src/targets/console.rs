//! A member's report for the console, `Host` headers and queries.

use kelp_console::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    fuzzing::console(bytes);
}
