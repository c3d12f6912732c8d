//! The rules of a user, and the JSON requests that carry them.

use kelp_node::fuzzing;

pub(super) fn run(bytes: &[u8]) {
    fuzzing::user_rules(bytes);
}
