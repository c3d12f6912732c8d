//! Loads the rows of a sub-batch's next commands together, before they are executed one by one.

use kelp_redis::prefetch::{COMMAND_COUNT, COMMAND_COUNT_MIN, Target};
use kelp_storage::ReadView;

use crate::model::{CommandOpcode, CommandRef, Commands, OperationRef};
use crate::state::prefetch;

/// Follows the execution of one sub-batch.
pub(super) struct Prefetcher {
    /// The commands that are not executed yet.
    left_count: usize,
    /// How many of these were prefetched.
    prefetched_count: usize,
}

impl Prefetcher {
    pub(super) fn new(command_count: usize) -> Self {
        Self {
            left_count: command_count,
            prefetched_count: 0,
        }
    }

    /// Call it before each command, with the commands that follow it. Puts read nothing, so a
    /// sub-batch of them is not passed twice.
    #[inline]
    pub(super) fn before(
        &mut self,
        view: &ReadView,
        command: &CommandRef<'_>,
        rest: &Commands<'_>,
    ) {
        if self.prefetched_count == 0
            && self.left_count >= COMMAND_COUNT_MIN
            && command.head.opcode != CommandOpcode::PUT
        {
            let next = std::iter::once(*command).chain(rest.clone().map_while(Result::ok));
            prefetch(view, next.take(COMMAND_COUNT).filter_map(target_of));
            self.prefetched_count = COMMAND_COUNT;
        }
        self.prefetched_count = self.prefetched_count.saturating_sub(1);
        self.left_count = self.left_count.saturating_sub(1);
    }
}

fn target_of(command: CommandRef<'_>) -> Option<Target<'_>> {
    let database = command.head.database;
    if command.head.opcode == CommandOpcode::REDIS {
        return Target::of_request(database, command.body);
    }
    match OperationRef::decode(&command).ok()? {
        OperationRef::Delete { key }
        | OperationRef::CompareAndSwap { key, .. }
        | OperationRef::Increment { key, .. }
        | OperationRef::Expire { key, .. }
        | OperationRef::Append { key, .. } => Target::of_key(database, key),
        _ => None,
    }
}
