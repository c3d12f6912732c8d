//! Proposing entries: into the log in call order, outcomes as they are applied.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use kelp_state::{Entry, EntryBuilder, EntryOutcome};
use openraft::errors::{ClientWriteError, ForwardToLeader};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;

use super::Raft;
use crate::base::error::ProposeError;
use crate::base::payload;
use crate::base::type_config::{EntryBytes, TypeConfig, node_of};

/// An entry in flight; resolves to its outcome once it is applied here.
///
/// Dropping it abandons the outcome, not the entry.
#[must_use = "the outcome of a proposal tells whether it was executed"]
pub struct Proposal {
    outcome: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
}

impl Raft {
    /// Proposes an encoded [`Entry`].
    ///
    /// Returns when the entry is queued for the log, which takes no disk or network time. Entries
    /// enter the log in the order in which these calls returned; several may be in flight, and
    /// none waits for the apply of another.
    ///
    /// # Errors
    ///
    /// Only [`ProposeError::Invalid`] and [`ProposeError::Stopped`]. If this node is not the
    /// leader, the [`Proposal`] reports that later.
    pub async fn propose(&self, entry: Bytes) -> Result<Proposal, ProposeError> {
        if !payload::is_entry(&entry) {
            return Err(ProposeError::Invalid(
                "not an entry of a known version".to_owned(),
            ));
        }
        Entry::decode(&entry).map_err(|error| ProposeError::Invalid(error.to_string()))?;
        self.enqueue(entry).await
    }

    /// Like [`propose`](Self::propose), for sub-batches that were built or decoded on this node:
    /// the builder keeps the limits of an entry, so its bytes are not decoded again.
    pub async fn propose_built(&self, mut entry: EntryBuilder) -> Result<Proposal, ProposeError> {
        let entry = crate::copy_step(entry.bytes(), || entry.finish(self.now_stamp()));
        self.enqueue(entry).await
    }

    async fn enqueue(&self, entry: Bytes) -> Result<Proposal, ProposeError> {
        let (responder, outcome) = ProgressResponder::complete_only();
        // Bypass tokio's cooperative budget: the first poll must fix the order in the log.
        let raft = &self.inner.raft;
        let queued = raft.client_write_ff(EntryBytes(entry), Some(responder));
        let queued = tokio::task::unconstrained(queued).await;
        queued.map_err(|_| ProposeError::Stopped)?;
        Ok(Proposal { outcome })
    }
}

impl Future for Proposal {
    type Output = Result<EntryOutcome, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(Pin::new(&mut self.outcome).poll(context));
        Poll::Ready(match result {
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id, .. }))) => {
                Err(ProposeError::NotLeader {
                    leader: leader_id.map(node_of),
                })
            }
            // Only `LogEntryDiscarded` remains for a normal entry; whatever else may be added
            // later, "unknown" is the safe answer.
            Ok(Err(_)) => Err(ProposeError::Discarded),
            Err(_) => Err(ProposeError::Stopped),
        })
    }
}
