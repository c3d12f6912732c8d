//! Pins a state for backup while the replica keeps running.

use std::time::Duration;

use kelp_seams::mutant;
use kelp_state::{LogIndex, Revision, StateError, StateView};
use kelp_storage::raft::PinnedVersion;
use tokio::time::{Instant, sleep};

use super::Raft;
use crate::base::error::{ReadError, chain};

/// The poll interval for the flush, which takes at least a few milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A flushed state, whose files are kept while this value is held.
#[derive(Clone, Debug)]
pub struct PinnedState {
    /// The files.
    pub files: PinnedVersion,
    /// No record in them has a higher revision.
    pub revision: Revision,
}

/// Why a state could not be pinned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PinError {
    /// The read index could not be obtained or reached.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The state cannot be read.
    #[error("the state cannot be read: {0}")]
    State(String),
}

impl From<StateError> for PinError {
    fn from(error: StateError) -> Self {
        Self::State(chain(&error))
    }
}

impl Raft {
    /// Pins a state that includes every write acknowledged by any node before this call.
    pub async fn pin_state(&self, deadline: Duration) -> Result<PinnedState, PinError> {
        let until = Instant::now() + deadline;
        let index = if mutant!("backup_without_asking") {
            self.status().applied
        } else {
            let point = tokio::time::timeout_at(until, self.applied_read_index(deadline)).await;
            Some(point.unwrap_or(Err(ReadError::Timeout))?.index)
        };
        self.pin_flushed(index, until).await
    }

    /// Pins what this replica has applied. It needs no majority, and may lack acknowledged writes.
    pub async fn pin_applied_state(&self, deadline: Duration) -> Result<PinnedState, PinError> {
        let until = Instant::now() + deadline;
        self.pin_flushed(self.status().applied, until).await
    }

    async fn pin_flushed(
        &self,
        index: Option<LogIndex>,
        until: Instant,
    ) -> Result<PinnedState, PinError> {
        let keyspace = self.inner.state.keyspace();
        let mut is_requested = false;
        loop {
            // Beside writes, each further request would add a small table.
            if !is_requested && self.last_applied() >= index {
                keyspace.flush();
                is_requested = true;
            }
            let files = keyspace.pin();
            let view = StateView::new(files.view());
            let inspected = kelp_seams::blocking(&*self.inner.executor, move || {
                Ok::<_, StateError>((view.applied()?, view.revision()?))
            });
            let (applied, revision) = inspected.await.map_err(|_| ReadError::Stopped)??;
            if applied >= index {
                return Ok(PinnedState { files, revision });
            }
            if Instant::now() >= until {
                return Err(ReadError::Timeout.into());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
