//! Keeps waiting for a slow node while the request is retried.
//!
//! A session keeps only short replies. If a slow attempt were dropped, its retry could only learn
//! that the request was executed, although the first node is about to send the whole reply.

use kelp_wire::{Executed, ExtendedRequest, Request};
use tokio::time::{Instant, timeout_at};

use crate::connection::{CallError, Connection, PendingReply, Reply};
use crate::error::ClientError;

/// The first attempt of a call that had no reply in its time, if there is one.
#[derive(Default)]
pub(super) struct SlowAttempt(Option<PendingReply>);

impl SlowAttempt {
    /// Whether to send this numbered write with [`SlowAttempt::call`].
    pub(super) fn takes(&self, request: &ExtendedRequest<'_>) -> bool {
        let has_long_reply = matches!(
            request,
            ExtendedRequest::Redis { .. } | ExtendedRequest::Plain(Request::Txn { .. })
        );
        has_long_reply && self.0.is_none()
    }

    /// Times out at `retry_at`, but accepts a reply until `deadline`.
    pub(super) async fn call(
        &mut self,
        connection: &Connection,
        request: &ExtendedRequest<'_>,
        retry_at: Instant,
        deadline: Instant,
    ) -> Result<Reply, CallError> {
        let timed_out = |executed| CallError::TimedOut { executed };
        let started = timeout_at(retry_at, connection.start_extended(request, deadline)).await;
        let mut pending = started.map_err(|_| timed_out(Executed::No))??;
        timeout_at(retry_at, &mut pending)
            .await
            .unwrap_or_else(|_| {
                self.0 = Some(pending);
                Err(timed_out(Executed::Unknown))
            })
    }

    /// Replaces a result that lacks the reply, if the slow node still sends it.
    pub(super) async fn complete(
        self,
        result: Result<Reply, ClientError>,
    ) -> Result<Reply, ClientError> {
        let lacks_reply = matches!(
            result,
            Err(ClientError::AnswerLost { .. } | ClientError::OutcomeUnknown { .. })
        );
        if let Some(pending) = self.0.filter(|_| lacks_reply)
            && let Ok(reply) = pending.await
            && !reply.status.is_error()
        {
            return Ok(reply);
        }
        result
    }
}
