//! The answer to commands that a cluster cannot run until all its members are upgraded.

use bytes::Bytes;
use kelp_raft::{REDIS_FEATURES, RELEASE_0_3_FEATURES};
use kelp_redis::Error;
use kelp_redis::command::Command;

use crate::ports::redis_port::RedisContext;

/// The error for a command that apply would not know yet.
pub(super) fn upgrade_refusal(
    context: &RedisContext,
    command: &Command,
    arguments: &[Bytes],
) -> Option<Error> {
    // A new cluster starts below both versions. Its commands wait for the first raise.
    let is_upgrading =
        || (REDIS_FEATURES..RELEASE_0_3_FEATURES).contains(&context.replica().raft.features());
    (command.needs_0_3(arguments) && is_upgrading()).then(|| {
        Error::new(format!(
            "TRYAGAIN this command needs feature version {RELEASE_0_3_FEATURES}, which starts once all members are upgraded and reachable; not executed"
        ))
    })
}
