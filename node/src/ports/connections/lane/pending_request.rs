//! Pending requests whose replies come from another task.

use std::sync::Arc;

use kelp_raft::StateError;

use crate::ports::connections::mailbox::{Completion, Mailbox, ServedRead};

/// A request whose reply another task delivers. It must be finished, or no reply is ever sent.
pub(crate) struct PendingRequest {
    token: u32,
    mailbox: Arc<Mailbox>,
}

impl PendingRequest {
    pub(super) fn new(token: u32, mailbox: Arc<Mailbox>) -> Self {
        Self { token, mailbox }
    }

    pub(crate) fn finish(self, result: Result<ServedRead, StateError>) {
        let token = self.token;
        self.mailbox.post(Completion::Served { token, result });
    }
}
