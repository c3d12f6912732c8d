//! A command between its check of rights and its start, and the memory that it takes from then on.

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::table::Keys;
use kelp_wire::RespArguments;

use crate::observe::RequestKind;
use crate::ports::connections::KeyStart;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::command_meta::{CommandMeta, Wait};
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::replies::Replies;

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
    pub(crate) meta: Option<CommandMeta>,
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
            meta: None,
        }
    }

    /// Gives it a reply slot, unless it has one.
    #[inline]
    pub(crate) fn open(
        &self,
        connection: &mut Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
    ) -> CommandMeta {
        let (command, sent) = (Some(self.command), self.arguments.sent);
        let mut meta = match &self.meta {
            None => open_slot(connection, replies, pass, command, sent, self.bytes),
            Some(meta) => CommandMeta { command, ..*meta },
        };
        meta.is_major = self.is_major;
        meta
    }
}

/// Opens the reply slot of a command of `bytes`, and counts its memory until it is answered.
pub(crate) fn open_slot(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    command: Option<&'static Command>,
    arguments: RespArguments<'_>,
    bytes: usize,
) -> CommandMeta {
    let has_key =
        command.is_some_and(|command| matches!(command.keys, Keys::OneKey | Keys::Range(1, ..)));
    let list_bytes = arguments.len().saturating_sub(ARGUMENT_COUNT_FREE) * size_of::<Bytes>();
    let meta = CommandMeta {
        slot: replies.slots.open_command(),
        command,
        kind: command.map_or(RequestKind::Other, |command| connection.kind_of(command)),
        version: connection.version,
        wait: Wait::Read,
        started: pass.now(&connection.context),
        bytes,
        held_bytes: bytes + list_bytes,
        key: KeyStart::of(arguments.get(1).filter(|_| has_key).unwrap_or_default()),
        is_major: false,
        is_relayed: false,
    };
    if let Some(numbers) = &mut connection.numbers {
        numbers.slot = meta.slot;
    }
    pass.last_command = command;
    replies.memory.in_flight_bytes += meta.held_bytes;
    if replies.slots.len() == 1 {
        replies.clock.begin(meta.started);
    }
    meta
}
