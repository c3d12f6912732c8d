//! Keeps waiting for a slow node while the request is retried.
//!
//! A session keeps only short replies. If a slow attempt were dropped, its retry could only learn
//! that the request was executed, although the first node is about to send the whole reply.

use kelp_wire::{Executed, Request};
use tokio::time::{Instant, timeout_at};

use crate::connection::{CallError, Connection, PendingReply, Reply};
use crate::error::ClientError;

/// The first attempt of a call that had no reply in its time, if there is one.
#[derive(Default)]
pub(super) struct SlowAttempt(Option<PendingReply>);

impl SlowAttempt {
    /// Whether to send this numbered write with [`SlowAttempt::call`].
    pub(super) fn takes(&self, request: &Request<'_>) -> bool {
        let has_long_reply = matches!(request, Request::Redis { .. } | Request::Txn { .. });
        has_long_reply && self.0.is_none()
    }

    /// Whether an attempt may still be executed.
    pub(super) fn is_open(&self) -> bool {
        self.0.is_some()
    }

    /// Times out at `retry_at`, but accepts a reply until `deadline`. The timeout raises no doubt
    /// about the outcome: [`SlowAttempt::complete`] does, once the node has had its time.
    pub(super) async fn call(
        &mut self,
        connection: &Connection,
        request: &Request<'_>,
        retry_at: Instant,
        deadline: Instant,
    ) -> Result<Reply, CallError> {
        let timed_out = CallError::TimedOut {
            executed: Executed::No,
        };
        let Ok(started) = timeout_at(retry_at, connection.start(request, deadline)).await else {
            return Err(timed_out);
        };
        let mut pending = started?;
        timeout_at(retry_at, &mut pending)
            .await
            .unwrap_or_else(|_| {
                self.0 = Some(pending);
                Err(timed_out)
            })
    }

    /// The result of the call, from that of the other attempts.
    pub(super) async fn complete(
        self,
        others: Result<Reply, ClientError>,
    ) -> Result<Reply, ClientError> {
        let (pending, error) = match (self.0, others) {
            (Some(pending), Err(error)) => (pending, error),
            (_, others) => return others,
        };
        let executed = match pending.await {
            Ok(reply) if !reply.status.is_error() => return Ok(reply),
            Ok(reply) => reply.status.executed(),
            Err(lost) => lost.executed(),
        };
        if error.executed() == Executed::No && executed != Executed::No {
            let reason = format!("a node did not answer in time, and the retry failed: {error}");
            return Err(ClientError::OutcomeUnknown { reason });
        }
        Err(error)
    }
}
