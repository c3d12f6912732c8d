//! The rules of a user, and the JSON requests that carry them.

use kelp_server::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    fuzzing::user_rules(bytes);
}
