//! A command between its check of rights and its start, and the memory that it takes from then on.

use bytes::Bytes;
use kelp_redis::PAGES_FEATURES;
use kelp_redis::arguments::integer;
use kelp_redis::command::{Command, Property};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, RespArguments};

use super::parts::Parts;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::mark::Mark;

/// The list of this many arguments is as small as the rest of a command's metadata.
const ARGUMENT_COUNT_FREE: usize = 4;

pub(crate) struct Incoming<'a, 'input> {
    pub(crate) command: &'static Command,
    pub(crate) arguments: &'a mut Arguments<'input>,
    /// Its length as it was sent.
    pub(crate) bytes: usize,
    /// Whether it is a bulk delete.
    pub(crate) is_major: bool,
    /// Set if it has its reply slot already. A read that is answered at once never gets one.
    pub(crate) mark: Option<Mark>,
}

impl<'a, 'input> Incoming<'a, 'input> {
    #[inline]
    pub(crate) fn new(
        command: &'static Command,
        arguments: &'a mut Arguments<'input>,
        bytes: usize,
    ) -> Self {
        Self {
            command,
            arguments,
            bytes,
            is_major: false,
            mark: None,
        }
    }

    /// Gives it a reply slot, unless it has one.
    #[inline]
    pub(crate) fn open(&self, parts: &mut Parts) -> Mark {
        let mut mark = match &self.mark {
            None => parts.open(Some(self.command), self.arguments.sent, self.bytes),
            Some(mark) => Mark {
                command: Some(self.command),
                ..*mark
            },
        };
        mark.is_major = self.is_major;
        mark
    }
}

/// `bytes` is the length of the command as it was sent.
#[inline]
pub(crate) fn memory_of(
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
