//! A command between its check of rights and its start, and the memory that it takes from then on.

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_wire::RespArguments;

use super::parts::Parts;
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
pub(crate) fn memory_of(arguments: RespArguments<'_>, bytes: usize) -> usize {
    bytes + arguments.len().saturating_sub(ARGUMENT_COUNT_FREE) * size_of::<Bytes>()
}
