//! Hides commands and options from the checks of rights and slots, if the feature version lacks them.
//!
//! An older binary finds no keys behind an unknown word, and replies with an error. A check
//! of those keys could give another reply on this replica.

use std::borrow::Cow;

use bytes::Bytes;

use super::Context;
use crate::Request;
use crate::command::Command;
use crate::types::stream::without_claim_option;

impl Context<'_> {
    /// A command as the checks must see it.
    pub(crate) fn command_to_check<'c>(&self, command: &'c [Bytes]) -> Cow<'c, [Bytes]> {
        if self.rules.are_all() {
            return command.into();
        }
        if let Some(at) = self.unknown_name(command) {
            let mut hidden = command.to_vec();
            hidden[at] = Bytes::new();
            return hidden.into();
        }
        if self.rules.claims_idle_entries() {
            return command.into();
        }
        without_claim_option(command).map_or(command.into(), Cow::Owned)
    }

    /// Like `command_to_check`, for each command.
    pub(super) fn request_to_check<'r>(&self, request: &'r Request) -> Cow<'r, Request> {
        let mut checked = Cow::Borrowed(request);
        for (index, command) in request.commands.iter().enumerate() {
            if let Cow::Owned(command) = self.command_to_check(command) {
                checked.to_mut().commands[index] = command;
            }
        }
        checked
    }

    /// The position of the command, or of the one that it wraps, if the feature version lacks it.
    fn unknown_name(&self, command: &[Bytes]) -> Option<usize> {
        if self.check_known(command).is_err() {
            return Some(0);
        }
        let (_, wrapped) = Command::find(command.first()?)?.wrapped(command)?;
        self.check_known(wrapped)
            .err()
            .map(|_| command.len() - wrapped.len())
    }
}
