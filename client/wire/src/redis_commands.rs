//! The list of Redis commands in the value of a request.
//!
//! ```text
//! command : argument count u32 | arguments
//! argument: bytes u32 | bytes
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{FrameLimits, Opcode, REDIS_COMMANDS_BYTES_MAX, RequestError, RespLimits};

/// Encoded Redis commands. Invariant: all of it decodes, and no list in it is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedisCommands<'a> {
    bytes: &'a [u8],
}

impl<'a> RedisCommands<'a> {
    /// Reads commands that take up all of `bytes`.
    ///
    /// # Errors
    /// The list is empty, too long or malformed.
    pub fn new(bytes: &'a [u8]) -> Result<Self, RequestError> {
        Self::within(bytes, &FrameLimits::FULL)
    }

    /// As [`RedisCommands::new`], for a connection with other limits.
    ///
    /// # Errors
    /// The list is empty, too long or malformed.
    pub fn within(bytes: &'a [u8], limits: &FrameLimits) -> Result<Self, RequestError> {
        let opcode = Opcode::Txn;
        if bytes.is_empty() {
            return Err(RequestError::NoOperation { opcode });
        }
        Self { bytes }.check_length(limits)?;
        let (mut rest, mut count) = (bytes, 0);
        while !rest.is_empty() {
            take_command(&mut rest, |_| count += 1).ok_or(RequestError::BadValue { opcode })?;
        }
        // Every replica lists the arguments, which takes far more memory than short ones have.
        let count_max = RespLimits::LARGE.argument_count_max;
        if count > count_max && bytes.len() > REDIS_COMMANDS_BYTES_MAX {
            return Err(RequestError::TooManyArguments { count, count_max });
        }
        Ok(Self { bytes })
    }

    pub(crate) fn check_length(&self, limits: &FrameLimits) -> Result<(), RequestError> {
        let (bytes, bytes_max) = (self.bytes.len(), limits.redis_commands_bytes_max());
        if bytes > bytes_max {
            return Err(RequestError::ValueTooLong { bytes, bytes_max });
        }
        Ok(())
    }

    /// Encodes commands, each with its name first. [`RedisCommands::new`] checks the limits.
    pub fn encode(commands: &[Vec<Bytes>]) -> Bytes {
        let mut out = BytesMut::new();
        for command in commands {
            out.put_u32(u32::try_from(command.len()).unwrap_or(u32::MAX));
            for argument in command {
                out.put_u32(u32::try_from(argument.len()).unwrap_or(u32::MAX));
                out.put_slice(argument);
            }
        }
        out.freeze()
    }

    /// The encoded commands.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Copies the commands. All arguments share one buffer.
    pub fn to_vec(&self) -> Vec<Vec<Bytes>> {
        let buffer = Bytes::copy_from_slice(self.bytes);
        let mut rest = &buffer[..];
        std::iter::from_fn(|| {
            let mut command = Vec::new();
            take_command(&mut rest, |argument| {
                command.push(buffer.slice_ref(argument));
            })?;
            Some(command)
        })
        .collect()
    }
}

fn take_command(rest: &mut &[u8], mut visit: impl FnMut(&[u8])) -> Option<()> {
    let count = rest.try_get_u32().ok().filter(|count| *count > 0)?;
    for _ in 0..count {
        let bytes = usize::try_from(rest.try_get_u32().ok()?).ok()?;
        visit(rest.split_off(..bytes)?);
    }
    Some(())
}
