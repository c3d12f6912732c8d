//! Hides options from the checks of rights and slots, if the feature version lacks them.
//!
//! An older binary finds no keys behind an unknown option, and replies with a syntax error. A check
//! of those keys could give another reply on this replica.

use std::borrow::Cow;

use bytes::Bytes;

use super::Context;
use crate::types::stream::without_claim_option;
use crate::{COSTS_FEATURES, Request};

impl Context<'_> {
    /// A command as the checks must see it.
    pub(crate) fn command_to_check<'c>(&self, command: &'c [Bytes]) -> Cow<'c, [Bytes]> {
        if self.has_features(COSTS_FEATURES) {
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
}
