//! A line of `kelp shell`, and its history file.

use kelp_cli::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    fuzzing::shell_line(bytes);
}
