//! The runners: the ways of running a command, by its [`Place`](super::plan::Place).
//!
//! A runner has its own state, borrows what it uses, and returns what happens [`Next`] to the
//! command. The [`Scheduler`] calls the runners and acts on that (docs/adr/0105).

pub(super) mod blocking;
pub(super) mod incoming;
pub(super) mod log;
pub(super) mod node;
pub(super) mod pops;
pub(super) mod relay;
pub(super) mod script_calls;
pub(super) mod staged;
pub(super) mod task;
pub(super) mod transaction;
pub(super) mod view;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kelp_redis::Reply;

use super::command_meta::CommandMeta;
use super::connection::Connection;
use super::execute::{Call, Executed};
use super::order::StartRule;
use super::read::Read;
use super::scheduler::Scheduler;
use super::state::is_plain_read;
use crate::ports::failure::{Failure, Result};
use crate::replica::proposer::outbox::WriteOutcome;

/// What happens next to a command.
#[must_use]
pub(super) enum Next {
    /// Nothing yet: the lane, a batch or a task has it.
    Pending,
    Reply(Reply),
    /// Without memory for this reply, the client only learns that the command was executed.
    Encoded(BytesMut),
    /// Like `Encoded`, without an allocation for a short reply.
    Shared(Bytes),
    /// The command has changed nothing, so it is refused if there is no memory for this reply.
    EncodedRead(BytesMut),
    /// The memory for this reply was reserved.
    Reserved(BytesMut),
    /// The result of work outside the lane.
    Executed(Executed),
    /// The outcome of a request that has no reply from apply.
    NoReply(WriteOutcome),
    /// Its reply is in the output already, or it gets none.
    Finish,
    /// It was not executed.
    Refuse(Failure),
    /// Like `Refuse`, and an open transaction is refused with it.
    Reject(Failure),
    /// It has started, and failed.
    Fail(Failure),
    /// It waits in the lane for a view.
    Read(Read),
    /// It goes to the log, pipelined with the connection's other commands.
    Propose(Arc<Call>),
    /// This work runs beside other commands.
    Spawn(BoxFuture<'static, Self>),
    /// See [`Next::in_turn`].
    InTurn(StartRule, Continuation),
    /// See [`Next::then`].
    Then(Continuation),
}

/// The rest of a command's work. It borrows nothing, so it gets the state when it runs.
pub(super) type Continuation = Box<dyn FnOnce(&mut Scheduler, &mut CommandMeta) -> Next + Send>;

impl Next {
    pub(super) fn reply(result: Result<Reply>) -> Self {
        result.map_or_else(Self::Fail, Self::Reply)
    }

    pub(super) fn encoded(result: Result<BytesMut>) -> Self {
        result.map_or_else(Self::Fail, Self::Encoded)
    }

    pub(super) fn executed(result: Result<Executed>) -> Self {
        result.map_or_else(Self::Fail, Self::Executed)
    }

    /// Closes without a reply, once the earlier replies are sent.
    pub(super) fn close(connection: &Connection) -> Self {
        connection.client.quit();
        Self::Finish
    }

    /// Runs `step` on the connection's task, at once.
    pub(super) fn then(
        step: impl FnOnce(&mut Scheduler, &mut CommandMeta) -> Self + Send + 'static,
    ) -> Self {
        Self::Then(Box::new(step))
    }

    /// Runs `step` when the turn of its command has come, unless an earlier one has failed by then.
    pub(super) fn in_turn(
        rule: StartRule,
        step: impl FnOnce(&mut Scheduler, &mut CommandMeta) -> Self + Send + 'static,
    ) -> Self {
        let checked = move |scheduler: &mut Scheduler, meta: &mut CommandMeta| {
            let pipeline = &scheduler.replies.pipeline;
            if pipeline.stops(meta.slot, || is_plain_read(meta.command)) {
                scheduler.refuse_behind_failure(*meta);
                return Self::Pending;
            }
            step(scheduler, meta)
        };
        Self::InTurn(rule, Box::new(checked))
    }

    /// Runs `work` after all earlier commands and before all later ones.
    pub(super) fn alone(work: impl Future<Output = Self> + Send + 'static) -> Self {
        let work = Box::pin(work);
        Self::in_turn(StartRule::Alone, |scheduler, meta| {
            scheduler.spawn_alone(meta, work);
            Self::Pending
        })
    }
}
