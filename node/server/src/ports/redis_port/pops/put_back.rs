//! Returns popped elements whose reply has not reached the client.
//!
//! The tasks are detached from their connections. They end with the outcome of their writes, which
//! may come long after the connection was closed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::{Reply, Request};
use kelp_state::Revision;
use kelp_state::access::Credential;
use kelp_state::shard::Target;
use tokio::sync::watch;

use super::SentPop;
use super::inverse::inverse;
use crate::ports::connections::mailbox::{Completion, Mailbox};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::apply_failure;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::proposal::{Purpose, is_deferred};
use crate::ports::redis_port::shard::outcome_at_owner;
use crate::ports::relay::{Fate, execute_once};
use crate::replica::proposer::outbox::WriteOutcome;

/// A push that was not executed is tried for this long, in which an operator can bring back a
/// majority. No new pops are executed meanwhile, so the elements that wait do not grow in number.
pub(in crate::ports::redis_port) const RETRY_TIME_MAX: Duration = Duration::from_hours(24);
/// About as long as an election.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long a node that stops, or an earlier pop, waits for elements to be put back: several elections.
const STOP_TIME_MAX: Duration = Duration::from_secs(2);

/// The reply to a pop, with elements that are no longer stored.
pub(in crate::ports::redis_port) struct Popped {
    pop: SentPop,
    reply: Bytes,
    journaled: Option<Revision>,
}

/// Carries a reply from a task to its session, and puts its elements back if it is dropped.
pub(in crate::ports::redis_port) struct PutBack {
    pub(crate) context: Arc<RedisContext>,
    pub(crate) call: Arc<Call>,
    pub(crate) executed: Option<Executed>,
}

/// The pops of a connection that has ended.
pub(in crate::ports::redis_port) struct Abandoned {
    /// Receives the outcomes of `waiting`.
    pub(crate) mailbox: Arc<Mailbox>,
    /// The pops without an outcome and their slots, by their tokens.
    pub(crate) waiting: BTreeMap<u32, (u64, SentPop)>,
    /// The replies that were not written, by their slots.
    pub(crate) popped: BTreeMap<u64, Popped>,
    /// Its later pops in other shards.
    pub(crate) relayed: Option<PutBacks>,
}

/// Keeps its [`PutBacks`] from finishing.
pub(in crate::ports::redis_port) type Hold = watch::Receiver<()>;

/// The work that may still put elements back.
#[derive(Default)]
pub(in crate::ports::redis_port) struct PutBacks(watch::Sender<()>);

impl Popped {
    /// Returns `None` if there would be nothing to put back, or if that is for the relaying node.
    pub(in crate::ports::redis_port) fn of(
        pop: impl Into<SentPop>,
        reply: &Bytes,
        journaled: Option<Revision>,
    ) -> Option<Self> {
        let pop = pop.into();
        pop.owns_elements(reply).then(|| Self {
            pop,
            reply: reply.clone(),
            journaled,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.reply.len()
    }

    pub(in crate::ports::redis_port) fn put_back(self, context: &Arc<RedisContext>) {
        let shared = Arc::clone(context);
        context
            .put_backs
            .spawn(async move { self.push(&shared).await });
    }

    pub(in crate::ports::redis_port) async fn push(mut self, context: &RedisContext) {
        let Call {
            database, request, ..
        } = &*self.pop.into_call();
        let reply = Reply::decode(&mut self.reply).unwrap_or(Reply::Null);
        let mut head = vec![Bytes::from("kelp.put-back")];
        if let Some(revision) = self.journaled {
            head.extend(["after".into(), revision.get().to_string().into()]);
        }
        for push in inverse(&request.commands[0], &reply) {
            let target = Target::of_key(*database, &push[1]);
            let command = [head.clone(), push].concat();
            let call = Call {
                database: *database,
                request: Request::command(command, request.version),
                // The user may be gone, or may only pop.
                credential: Credential::Node,
                number: None,
            };
            if let Err(error) = push_chunk(context, &call, target).await {
                warn_of_loss(&error);
            }
        }
    }
}

impl Drop for PutBack {
    fn drop(&mut self) {
        if let Some(executed) = self.executed.take()
            && let Some(popped) = Popped::of(&self.call, &executed.reply, executed.journaled)
        {
            popped.put_back(&self.context);
        }
    }
}

impl Abandoned {
    /// Waits for all outcomes, and then undoes the last pop first, so that a list keeps its order.
    pub(in crate::ports::redis_port) fn put_back(mut self, context: &Arc<RedisContext>) {
        let shared = Arc::clone(context);
        context.put_backs.spawn(async move {
            while !self.waiting.is_empty() {
                self.take_outcomes(&shared).await;
            }
            if let Some(relayed) = &self.relayed {
                let _done_or_out_of_order =
                    tokio::time::timeout(STOP_TIME_MAX, relayed.0.closed()).await;
            }
            for popped in self.popped.into_values().rev() {
                popped.push(&shared).await;
            }
        });
    }

    async fn take_outcomes(&mut self, context: &RedisContext) {
        poll_fn(|task| self.mailbox.poll_arrived(task)).await;
        let mut completions = Vec::new();
        self.mailbox.take(&mut completions);
        for completion in completions {
            if let Completion::Written { token, outcome } = completion
                && let Some((slot, pop)) = self.waiting.remove(&token)
                && let Ok(executed) = context.executed(outcome, Purpose::Detached).await
                && let Some(popped) = Popped::of(pop, &executed.reply, executed.journaled)
            {
                self.popped.insert(slot, popped);
            }
        }
    }
}

impl PutBacks {
    pub(in crate::ports::redis_port) fn hold(&self) -> Hold {
        self.0.subscribe()
    }

    /// Waits for the running tasks, before the node stops.
    pub(in crate::ports::redis_port) async fn finish(&self) {
        let finished = tokio::time::timeout(STOP_TIME_MAX, self.0.closed());
        if finished.await.is_err() {
            warn_of_loss(&Failure::of("the node stops"));
        }
    }

    pub(in crate::ports::redis_port) fn spawn(
        &self,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        // Without a runtime the node has stopped.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let running = self.hold();
            runtime.spawn(async move {
                work.await;
                drop(running);
            });
        }
    }
}

/// Executes the push at most once: it is repeated only when it was surely not executed.
async fn push_chunk(context: &RedisContext, call: &Call, target: Target) -> Result<()> {
    let clock = &context.port.clock;
    let end = clock.monotonic() + RETRY_TIME_MAX;
    loop {
        if let Some(result) = push_elsewhere(context, call, target).await {
            return result;
        }
        let outcome = outcome_at_owner(context, call, Purpose::Detached).await?;
        let may_repeat = is_deferred(&outcome) || matches!(outcome, WriteOutcome::NotExecuted(_));
        if !may_repeat || clock.monotonic() >= end {
            let executed = context.executed(outcome, Purpose::Detached).await;
            return executed?.into_result();
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Pushes under a number. `None` if this shard has the key.
async fn push_elsewhere(context: &RedisContext, call: &Call, target: Target) -> Option<Result<()>> {
    let (command, _) = call.command().ok()?;
    let (port, relay) = (&context.port, &context.services.relay);
    let pushed = async {
        loop {
            match execute_once(port, relay, target, command.clone()).await? {
                Fate::Cancelled => tokio::time::sleep(RETRY_PAUSE).await,
                Fate::Executed(reply) => return Some(Failure::of_reply(&reply)),
                Fate::Other(reply) => return Some(apply_failure(&reply)),
            }
        }
    };
    let late = |_| Some(Some(Failure::of("its shard does not answer")));
    let failure = tokio::time::timeout(RETRY_TIME_MAX, pushed)
        .await
        .unwrap_or_else(late)?;
    Some(failure.map_or(Ok(()), Err))
}

pub(in crate::ports::redis_port) fn warn_of_loss(error: &Failure) {
    tracing::warn!(%error, "an element that was popped for a closed Redis connection may be lost");
}
