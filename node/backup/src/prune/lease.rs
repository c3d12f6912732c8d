//! The marker of one pruning, and the removals under it.
//!
//! A node drops its pruning when it stops or loses the lead, but a request is never cancelled. So a
//! dropped lease is kept with its request, and its marker is removed once that has its answer.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::error::{RepositoryError, Result};
use crate::repository::{PRUNING, Repository, TABLES};
use crate::store::{Change, Pending};

/// Invariant: the marker is not removed while the removal of a table may still happen.
/// Test: `a_removal_without_an_answer_leaves_the_marker_of_its_pruning`.
/// Test: `a_dropped_pruning_removes_its_marker_after_the_answer_to_its_last_request`.
pub(super) struct Lease<'a> {
    repository: &'a Repository,
    state: State,
}

#[derive(Default)]
struct State {
    /// Its path in the store, while it is for this process to remove.
    marker: Option<String>,
    unanswered: Option<Pending<String>>,
    /// Whether the last request removes a table.
    is_removing: bool,
}

/// The leases that were dropped before their end. All clones of a repository share them.
#[derive(Clone, Default)]
pub(crate) struct DroppedLeases(Arc<Mutex<Vec<State>>>);

impl<'a> Lease<'a> {
    pub(super) fn new(repository: &'a Repository) -> Self {
        let state = State::default();
        Self { repository, state }
    }

    /// Writes the marker. Call `end` also after a failure.
    pub(super) async fn begin(&mut self) -> Result<()> {
        let repository = self.repository;
        let marker = format!("{PRUNING}/{:016x}", repository.rng.next_u64());
        let put = Change::Put(Bytes::from_static(b"\n"));
        self.state.marker = Some(repository.path(&marker));
        self.state.unanswered = Some(repository.change(&marker, put));
        self.answer().await
    }

    pub(super) async fn remove_table(&mut self, name: &str) -> Result<()> {
        let table = format!("{TABLES}/{name}");
        self.state.is_removing = true;
        self.state.unanswered = Some(self.repository.change(&table, Change::Remove));
        self.answer().await
    }

    pub(super) async fn end(mut self) -> Result<()> {
        let answered = self.answer().await;
        let Some(marker) = self.state.marker.take() else {
            return answered;
        };
        self.state.is_removing = false;
        self.state.unanswered = Some(self.repository.store.change(marker, Change::Remove));
        self.answer().await
    }

    async fn answer(&mut self) -> Result<()> {
        let Some(request) = &mut self.state.unanswered else {
            return Ok(());
        };
        let answer = request.await;
        self.state.unanswered = None;
        // Such a removal may still happen, so backups must wait for the end of the lease.
        if self.state.is_removing && matches!(answer, Err(RepositoryError::Unavailable(_))) {
            self.state.marker = None;
        }
        answer.map(drop)
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        if self.state.marker.is_some() || self.state.unanswered.is_some() {
            let state = std::mem::take(&mut self.state);
            self.repository.dropped_leases.lock().push(state);
        }
    }
}

impl DroppedLeases {
    fn lock(&self) -> MutexGuard<'_, Vec<State>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Repository {
    /// Removes the markers of prunings whose futures were dropped, so that the next backup need not
    /// wait for them. If this future is dropped too, the next call continues.
    pub async fn end_dropped_prunings(&self) {
        loop {
            let Some(state) = self.dropped_leases.lock().pop() else {
                return;
            };
            let repository = self;
            if let Err(error) = (Lease { repository, state }).end().await {
                tracing::warn!(%error, "the next backup may wait for an interrupted pruning");
            }
        }
    }
}
