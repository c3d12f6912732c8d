//! The answer to commands that a cluster cannot run until all its members are upgraded.

use bytes::Bytes;
use kelp_raft::{OWN_COMMANDS_FEATURES, REDIS_FEATURES};
use kelp_redis::command::Command;

use crate::ports::failure::Failure;
use crate::ports::redis_port::RedisContext;

/// The error for a command that apply would not know yet.
pub(super) fn upgrade_refusal(
    context: &RedisContext,
    command: &Command,
    arguments: &[Bytes],
) -> Option<Failure> {
    let features = context.replica().raft.features();
    // A new cluster starts below all these versions. Its commands wait for the first raise.
    if !(REDIS_FEATURES..OWN_COMMANDS_FEATURES).contains(&features) {
        return None;
    }
    let needed = command.needed_features(arguments);
    let hold = if context.replica().hold.0 {
        " and `kelp upgrade finish` has run"
    } else {
        ""
    };
    (features < needed).then(|| {
        Failure::unavailable(format!(
            "this command needs feature version {needed}, which starts once all members are upgraded and reachable{hold}; not executed"
        ))
    })
}
