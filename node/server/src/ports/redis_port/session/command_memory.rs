//! The memory that a command takes while it is in flight.

use bytes::Bytes;
use kelp_redis::PAGES_FEATURES;
use kelp_redis::arguments::integer;
use kelp_redis::command::{Command, Property};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, RespArguments};

use crate::ports::redis_port::RedisContext;

/// The list of this many arguments is as small as the rest of a command's metadata.
const ARGUMENT_COUNT_FREE: usize = 4;

/// `bytes` is the length of the command as it was sent.
#[inline]
pub(super) fn memory_of(
    context: &RedisContext,
    command: Option<&Command>,
    arguments: RespArguments<'_>,
    bytes: usize,
) -> usize {
    let listed = arguments.len().saturating_sub(ARGUMENT_COUNT_FREE) * size_of::<Bytes>();
    // A few bytes of these make apply write a long string. Counting that keeps a pipeline from
    // putting many into one entry.
    let offsets_per_byte = match command {
        Some(command) if command.is(Property::GrowsToByteOffset) => 1,
        Some(command) if command.is(Property::GrowsToBitOffset) => 8,
        _ => return bytes + listed,
    };
    // Segments of zeros are not stored, and apply limits the bytes of an entry by then.
    if context.port.budget.plan().has_memory_for_any_entry()
        || context.replica().raft.features() >= PAGES_FEATURES
    {
        return bytes + listed;
    }
    let offset = arguments.get(2).and_then(|offset| integer(offset).ok());
    let offset = offset.and_then(|offset| usize::try_from(offset).ok());
    bytes + listed + LARGE_VALUE_BYTES_MAX.min(offset.unwrap_or(0) / offsets_per_byte)
}
