//! What a session remembers of a command until it is answered.

use kelp_redis::command::Command;
use kelp_seams::Monotonic;
use kelp_wire::RespVersion;

use super::answer::Answer;
use crate::observe::RequestKind;
use crate::ports::connections::KeyStart;

/// The metadata of a command, for its reply and the metrics.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommandMeta {
    pub(super) slot: u64,
    pub(super) command: Option<&'static Command>,
    pub(super) kind: RequestKind,
    pub(super) version: RespVersion,
    pub(super) wait: Wait,
    pub(super) started: Monotonic,
    pub(super) bytes: usize,
    /// The memory of the command while it is in flight.
    pub(super) held_bytes: usize,
    pub(super) key: KeyStart,
    /// Whether it is a bulk delete.
    pub(super) is_major: bool,
    /// Whether other shards execute it.
    pub(super) is_relayed: bool,
}

/// The result that a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Write(Answer),
    Read,
    /// A Redis request in the log.
    Request,
    /// A Redis request that waits for its outcome once it was sent.
    Pop,
}
