//! Direct calls from a scenario to a replica, bypassing clients and listeners.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kelp_raft::{LogIndex, NodeId, ReadError, ReadPoint};

use super::demand;
use crate::sim::Failure;
use crate::sim::node::Inside;
use crate::sim::world::World;

/// Timeout of a read index request.
const READ_TIME_MAX: Duration = Duration::from_secs(2);

/// The future result of a task inside a node.
pub(super) struct Answer<T>(Arc<Mutex<Option<T>>>);

impl<T> Answer<T> {
    /// The answer; once only.
    pub(super) fn take(&self) -> Option<T> {
        let mut answer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        answer.take()
    }
}

/// Starts a task within a node; one that does not serve never answers.
pub(super) fn ask<T, F>(
    world: &World,
    node: NodeId,
    task: impl FnOnce(Inside) -> F + Send + 'static,
) -> Answer<T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let answer = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&answer);
    world
        .cluster()
        .node(node)
        .spawn_inside(|inside| async move {
            let result = task(inside).await;
            slot.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .replace(result);
        });
    Answer(answer)
}

struct PendingRead {
    node: NodeId,
    /// The end of the committed log when the read started.
    committed: LogIndex,
    answer: Answer<Result<ReadPoint, ReadError>>,
}

/// Reads in flight. Each must see everything that was committed before it started.
#[derive(Default)]
pub(super) struct Reads {
    open: Vec<PendingRead>,
    /// Reads that got a read index.
    pub(super) served: u64,
    /// How many were refused.
    pub(super) refused: u64,
}

impl Reads {
    /// Requests a read index from a node.
    pub(super) fn ask(&mut self, world: &World, node: NodeId) {
        let answer = ask(world, node, |inside| async move {
            inside.raft.read_index(READ_TIME_MAX).await
        });
        self.open.push(PendingRead {
            node,
            committed: world.committed().end(),
            answer,
        });
    }

    /// Checks all completed reads.
    pub(super) fn verify(&mut self) -> Result<(), Failure> {
        let mut stale = Ok(());
        self.open.retain(|question| {
            let Some(answer) = question.answer.take() else {
                return true;
            };
            match answer {
                Ok(point) => {
                    self.served += 1;
                    if point.index.next() < question.committed && stale.is_ok() {
                        stale = demand(false, || question.describe(point));
                    }
                }
                Err(_) => self.refused += 1,
            }
            false
        });
        stale
    }

    /// Forgets all that is not answered yet.
    pub(super) fn forget(&mut self) {
        self.open.clear();
    }
}

impl PendingRead {
    fn describe(&self, point: ReadPoint) -> String {
        let Self {
            node, committed, ..
        } = self;
        format!(
            "a read at node {node} is to be served from {point:?}, but when it was asked all \
             entries before {committed} were committed"
        )
    }
}
