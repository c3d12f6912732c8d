//! Requests that a task of their own answers.

use std::sync::Arc;

use bytes::BytesMut;
use futures_util::future::BoxFuture;

use super::{Refusal, RequestMark, SessionLane};
use crate::ports::client_port::answer;
use crate::ports::connections::PortContext;
use crate::ports::connections::mailbox::ServedRead;

/// Such a request. Its work has no effect before [`Job::start`].
pub(super) struct Job {
    pub(super) mark: RequestMark,
    pub(super) work: BoxFuture<'static, Result<ServedRead, Refusal>>,
}

impl Job {
    /// The reply arrives as an outcome of `lane`.
    pub(super) fn start(self, lane: &mut SessionLane, port: &Arc<PortContext>) {
        let Self { mark, work } = self;
        let (pending, port) = (lane.pending_request(mark), Arc::clone(port));
        tokio::spawn(async move {
            let served = work.await.unwrap_or_else(|(status, text)| {
                let mut reply = BytesMut::new();
                answer::refusal(&mut reply, mark, status, &text, &port);
                ServedRead { status, reply }
            });
            let mut share = port.budget.share();
            share.set(served.reply.len());
            pending.finish_reserved(served, Some(share));
        });
    }
}
