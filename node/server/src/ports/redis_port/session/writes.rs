//! Redis requests that may write: through the lane, after a trial, or blocking.

use std::sync::Arc;

use futures_util::FutureExt;
use kelp_raft::{ReplyStatus, is_digest};
use kelp_redis::route::{NodeCommand, Route};
use tokio::sync::oneshot;

use super::sizes::needs_large_sizes;
use super::stores::{GROWN, is_store};
use super::subscribe::may_publish;
use super::{Input, Mark, Session, Wait};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::Answer;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::pops::PutBack;
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::relay::Relayed;
use crate::replica::proposer::outbox::WriteOutcome;

/// The memory of one key of a blocked command.
const WAITING_KEY_BYTES: usize = 512;

impl Session {
    /// Sends a request to the log, pipelined with the connection's other commands.
    pub(super) fn propose(&mut self, mut mark: Mark, call: Arc<Call>) {
        if self.settings().is_none() {
            let arguments = call.request.commands.iter().flatten();
            if needs_large_sizes(arguments.map(|argument| &argument[..])) {
                // A trial would refuse it. The proposal waits for the first raise of a new cluster.
                return self.propose_alone(mark, call);
            }
            return self.try_on_view(mark, call);
        }
        if self.tasks.trailing.has_message() && may_publish(&call) {
            // Its messages would overtake that one.
            return self.after_earlier(mark, move |session| session.propose(mark, call));
        }
        mark.wait = Wait::Request;
        if let Some(footprint) = self.enqueue_call(mark, &call) {
            self.pops.supplies.forget(footprint);
            self.replies.keep_for_repeat(call);
        }
    }

    /// Like `propose`, but later commands wait for the reply.
    pub(super) fn propose_alone(&mut self, mark: Mark, call: Arc<Call>) {
        let context = Arc::clone(&self.context);
        let work = async move { context.propose(&call).await };
        self.reply_alone(mark, work, Self::executed);
    }

    pub(super) fn try_on_view(&mut self, mark: Mark, call: Arc<Call>) {
        let context = Arc::clone(&self.context);
        let work = async move { context.execute(&call).await };
        self.reply_alone(mark, work, Self::executed);
    }

    /// Takes the outcome of [`Session::propose`].
    pub(super) fn proposed(&mut self, mark: Mark, outcome: WriteOutcome) {
        let WriteOutcome::Done { reply, .. } = &outcome else {
            return self.written(mark, Answer::Number, &outcome);
        };
        let status = reply.status;
        if status == ReplyStatus::Ok && !is_digest(reply) {
            return self.answer_copy(mark, &reply.value);
        }
        let context = Arc::clone(&self.context);
        let then = move |session: &mut Self, result| session.executed(mark, result);
        match (status, self.take_repeatable(mark.slot)) {
            (ReplyStatus::TryAgain, Some(call)) => {
                self.alone(mark, async move { context.propose(&call).await }, then);
            }
            (ReplyStatus::TransactionTooLarge, Some(call)) => {
                let staged = async move {
                    match context.stage(&call).await? {
                        Some(executed) => Ok(executed),
                        None => context.executed(outcome, Purpose::Command).await,
                    }
                };
                self.alone(mark, staged, then);
            }
            (ReplyStatus::TransactionTooLarge, None) if is_store(mark) => {
                self.refuse(mark, Failure::unavailable(GROWN));
            }
            _ => {
                let executed = async move { context.executed(outcome, Purpose::Command).await };
                self.spawn(executed.boxed(), then);
            }
        }
    }

    pub(super) fn executed(&mut self, mark: Mark, result: Result<Executed>) {
        match result {
            Ok(Executed {
                reply,
                position: Some((_, revision)),
                ..
            }) => {
                self.recipient.tracking.note_own_write(revision);
                self.answer_encoded(mark, reply.into());
            }
            Ok(Executed { reply, .. }) => self.answer_read(mark, reply.into()),
            Err(error) => self.answer(mark, Err(error)),
        }
    }

    /// Runs a blocking command. All earlier commands are answered.
    pub(super) fn block(&mut self, mark: Mark, call: Arc<Call>) {
        self.block_at(mark, call, None);
    }

    /// Like `block`, in another shard if it is `relayed`.
    pub(super) fn block_at(&mut self, mark: Mark, call: Arc<Call>, relayed: Option<Box<Relayed>>) {
        if self.input != Input::Open || self.client.is_quitting() {
            return self.close_unanswered(mark);
        }
        let bytes = call.request.commands[0].len() * WAITING_KEY_BYTES;
        if let Err(error) = self.may_hold(bytes) {
            return self.refuse(mark, error);
        }
        let (interrupt, interrupted) = oneshot::channel();
        self.client.details().interrupt = Some(interrupt);
        (self.tasks.blocking_bytes, self.tasks.blocked) = (bytes, Some(Arc::clone(&call)));
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let arguments = self
            .recipient
            .tracking
            .is_on()
            .then(|| call.request.commands[0].clone());
        let route = mark.command.map(|command| command.route);
        let is_watch = route == Some(Route::Node(NodeCommand::Changes));
        let work = async move {
            let executed = if let Some(relayed) = relayed {
                Box::pin(relayed.block(&client, &call, interrupted)).await?
            } else if is_watch {
                context.changes(&client, &call, interrupted).await?
            } else {
                context.block(&client, &call, interrupted).await?
            };
            let reply = executed.map(|executed| executed.reply);
            Ok(PutBack {
                context,
                call,
                reply,
            })
        };
        self.alone(mark, work, move |session, result: Result<PutBack>| {
            session.tasks.blocking_bytes = 0;
            if let Some(call) = session
                .tasks
                .blocked
                .take()
                .filter(|_| result.is_err() && !session.is_cluster)
            {
                // Its slot may have left while it waited.
                session.keep(mark, call, Vec::new());
            }
            let mut details = session.client.details();
            (details.is_blocked, details.interrupt) = (false, None);
            drop(details);
            // The invalidation by the write that ended the wait may have been sent already.
            if let Some((command, arguments)) = mark.command.zip(arguments) {
                session.recipient.invalidate_read(command, &arguments);
            }
            // The wait is not latency.
            let mark = Mark {
                started: session.now(),
                ..mark
            };
            match result {
                _ if session.client.has_left() || session.client.is_killed() => {
                    session.close_unanswered(mark);
                }
                Ok(mut guard) => match guard.reply.take() {
                    Some(reply) => session.deliver(mark, &guard.call, reply),
                    None => session.close_unanswered(mark),
                },
                Err(error) => session.answer(mark, Err(error)),
            }
        });
    }

    /// Closes once the earlier replies are sent.
    pub(super) fn close_unanswered(&mut self, mark: Mark) {
        self.client.quit();
        self.answer_copy(mark, &[]);
    }
}
