//! Runs the handler of one read whose reply is the next of its connection (docs/adr/0085).
//!
//! Such a read has no events, watches or slot check. Whatever else needs an [`Outcome`](super::Outcome),
//! such as an error, is declined here, and the caller executes it as a request.

use bytes::{Bytes, BytesMut};
use kelp_wire::{RespEncoder, RespVersion};

use super::Context;
use crate::acl::Rights;
use crate::command::Command;
use crate::sink::{Shape, Sink};
use crate::{Error, Reply, Result};

/// A command with the flag `ReadOnly`, whose arity was checked.
pub struct ReadCall<'a> {
    /// Its row.
    pub command: &'static Command,
    /// Its name and arguments.
    pub arguments: &'a [Bytes],
    /// The protocol of the reply.
    pub version: RespVersion,
    /// The rights of its user; `None` allows everything.
    pub rights: Option<&'a Rights>,
}

/// The result of a [`ReadCall`].
#[derive(Debug)]
pub struct ReadOutcome {
    /// `None` if it was appended to the output. It is no error.
    pub reply: Option<Reply>,
    /// The work that was charged.
    pub work: u64,
}

impl<'a> Context<'a> {
    /// Runs the only command of this context, and returns `None` if it declines. After that or an
    /// error, the caller must remove what was appended to `output`.
    pub fn read(
        &mut self,
        call: &ReadCall<'a>,
        output: &'a mut BytesMut,
    ) -> Result<Option<ReadOutcome>> {
        let ReadCall {
            command, arguments, ..
        } = *call;
        (self.version, self.rights, self.output) = (call.version, call.rights, Some(output));
        // No client may call a subcommand by the name of its row.
        if (command.is_subcommand && arguments[0].contains(&b'|'))
            || self.check_known(arguments).is_err()
            || (self.rights.is_some() && self.missing_right(command, arguments)?.is_some())
        {
            return Ok(None);
        }
        match self.call(command, arguments) {
            Ok(Reply::Error(_)) | Err(Error::Reply(_)) => Ok(None),
            Ok(_) if self.saw_overdue.get() => Ok(None),
            Ok(reply) => Ok(Some(ReadOutcome {
                reply: self.output.is_some().then_some(reply),
                work: self.work(),
            })),
            Err(error) => Err(error),
        }
    }

    /// Starts a reply of `count` strings. They must be the whole reply of the running command, so
    /// another handler may reach a function that uses this only through [`Context::call`].
    pub(crate) fn sink<T>(&mut self, shape: Shape, count: u64) -> Sink<'a, T> {
        let is_outermost = self.call_count == 1;
        match self.output.take_if(|_| is_outermost) {
            Some(output) => Sink::encoding(RespEncoder::new(output, self.version), shape, count),
            None => Sink::collecting(),
        }
    }
}
