//! Pending requests whose replies come from another task.

use std::sync::Arc;

use kelp_state::StateError;

use crate::ports::connections::Share;
use crate::ports::connections::mailbox::{Completion, Mailbox, ServedRead};

/// A request whose reply another task delivers. It must be finished, or no reply is ever sent.
pub(crate) struct PendingRequest {
    token: u32,
    mailbox: Arc<Mailbox>,
}

impl PendingRequest {
    pub(in crate::ports::connections) fn new(token: u32, mailbox: Arc<Mailbox>) -> Self {
        Self { token, mailbox }
    }

    pub(crate) fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }

    /// Whether the connection has ended, so that no reply is needed.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.mailbox.is_closed()
    }

    /// Like `finish`, with the reservation for the reply's memory if it needs one.
    pub(crate) fn finish_reserved(self, served: ServedRead, share: Option<Share>) {
        let (token, result) = (self.token, Ok(served));
        let completion = Completion::Served { token, result };
        self.mailbox.post_reserved(completion, share);
    }

    pub(crate) fn finish(self, result: Result<ServedRead, StateError>) {
        let token = self.token;
        self.mailbox.post(Completion::Served { token, result });
    }
}
