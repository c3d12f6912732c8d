//! The arguments of a command: in the input, and copied or parsed once if something needs that.

use std::cell::OnceCell;

use bytes::{Bytes, BytesMut};
use kelp_redis::Reply;
use kelp_state::OperationRef;
use kelp_wire::{RespArguments, RespLimits, RespParser, RespStep, RespVersion};

use super::answer::Answer;

pub(super) struct Arguments<'a> {
    /// The name comes first.
    pub(super) sent: RespArguments<'a>,
    /// The buffer that holds them, if it is a copy of the input.
    pub(super) frozen: Option<&'a Bytes>,
    first: &'a [u8],
    copy: OnceCell<Vec<Bytes>>,
    /// What they mean to an opcode. In a plan, it would be copied with every command.
    pub(super) operation: OnceCell<Option<(Answer, OperationRef<'a>)>>,
}

impl<'a> Arguments<'a> {
    #[inline]
    pub(super) fn new(sent: RespArguments<'a>) -> Self {
        Self {
            sent,
            frozen: None,
            first: sent.get(1).unwrap_or_default(),
            copy: OnceCell::new(),
            operation: OnceCell::new(),
        }
    }

    /// Presents a command again whose input is gone.
    pub(super) fn of_words<T>(words: Vec<Bytes>, present: impl FnOnce(Arguments<'_>) -> T) -> T {
        let input = Reply::bulks(words).encode(RespVersion::V2);
        // It has passed the limits in the form in which it came.
        let mut limits = RespLimits::LARGE;
        limits.command_bytes_max = limits.command_bytes_max.max(input.len());
        limits.bulk_bytes_max = limits.command_bytes_max;
        match RespParser::new(limits).parse(&input) {
            Ok(RespStep::Command { arguments, .. }) => present(Arguments::new(arguments)),
            _ => unreachable!("an array of strings is a command"),
        }
    }

    /// The argument after the name; empty if there is none.
    #[inline]
    pub(super) fn first(&self) -> &'a [u8] {
        self.first
    }

    /// The copy, in the form that handlers take.
    pub(super) fn words(&self) -> &[Bytes] {
        self.copy.get_or_init(|| copied(self.sent))
    }

    /// A change reaches only the users of the copy.
    pub(super) fn words_mut(&mut self) -> &mut [Bytes] {
        self.words();
        self.copy.get_mut().expect("it was just copied")
    }

    pub(super) fn take_words(&mut self) -> Vec<Bytes> {
        self.copy.take().unwrap_or_else(|| copied(self.sent))
    }

    #[cfg(test)]
    pub(super) fn is_copied(&self) -> bool {
        self.copy.get().is_some()
    }
}

/// All arguments in one allocation: there may be a million.
fn copied(arguments: RespArguments<'_>) -> Vec<Bytes> {
    let mut bytes = BytesMut::with_capacity(arguments.from(0).map(<[u8]>::len).sum());
    arguments
        .from(0)
        .map(|argument| {
            bytes.extend_from_slice(argument);
            bytes.split().freeze()
        })
        .collect()
}
