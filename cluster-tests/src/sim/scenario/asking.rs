//! Direct calls from a scenario to a replica, bypassing clients and listeners.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use kelp_raft::{ReadError, ReadPoint};
use kelp_state::{LogIndex, NodeId};

use super::demand;
use crate::sim::Failure;
use crate::sim::node::Inside;
use crate::sim::world::World;

/// Timeout of a read index request.
const READ_TIME_MAX: Duration = Duration::from_secs(2);

/// The future result of a task inside a node.
pub(super) struct Answer<T>(Receiver<T>);

impl<T> Answer<T> {
    /// The answer; once only.
    pub(super) fn take(&self) -> Option<T> {
        self.0.try_recv().ok()
    }

    /// Runs until the answer is there; `None` if `deadline` passes first.
    pub(super) fn wait(&self, world: &mut World, deadline: Duration) -> Result<Option<T>, Failure> {
        world.pass_until_some(deadline, |_| self.take())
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
    let (sender, answer) = channel();
    let node = world.cluster.node(node);
    node.spawn_inside(|inside| async move { drop(sender.send(task(inside).await)) });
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
}

impl Reads {
    /// Requests a read index from a node.
    pub(super) fn ask(&mut self, world: &World, node: NodeId) {
        let answer = ask(world, node, |inside| async move {
            inside.raft.read_index(READ_TIME_MAX).await
        });
        self.add(world, node, answer);
    }

    /// Like [`Reads::ask`], for a read that is served only when the node has applied that index.
    pub(super) fn ask_until_applied(&mut self, world: &World, node: NodeId) {
        let answer = ask(world, node, |inside| async move {
            inside.raft.applied_read_index(READ_TIME_MAX).await
        });
        self.add(world, node, answer);
    }

    fn add(&mut self, world: &World, node: NodeId, answer: Answer<Result<ReadPoint, ReadError>>) {
        self.open.push(PendingRead {
            node,
            committed: world.committed().end(),
            answer,
        });
    }

    /// Checks all completed reads.
    pub(super) fn verify(&mut self) -> Result<(), Failure> {
        for read in std::mem::take(&mut self.open) {
            match read.answer.take() {
                None => self.open.push(read),
                Some(Err(_)) => {}
                Some(Ok(point)) => {
                    self.served += 1;
                    demand(point.index.next() >= read.committed, || {
                        format!(
                            "a read at node {} is to be served from {point:?}, but when it was \
                             asked all entries before {} were committed",
                            read.node, read.committed
                        )
                    })?;
                }
            }
        }
        Ok(())
    }
}
