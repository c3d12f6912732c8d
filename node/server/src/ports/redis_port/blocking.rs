//! Blocking commands. The node keeps the waiters; the log sees only those that may get an element.
//!
//! ```text
//! read -> something there, no earlier waiter: propose -> lost to another node: read again
//!      -> otherwise: queue -> a push passes this node -> awaited_pushes
//!                          -> a key changes -> dispatcher
//! ```

mod awaited_pushes;
mod dispatcher;
mod line;
mod permits;
mod queues;

use std::sync::Arc;

use kelp_redis::Reply;
use kelp_redis::command::Command;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::RedisContext;
use super::execute::{Call, Executed};
use super::node::clients::{Client, Interrupt};
use super::proposal::Purpose;
use super::registry::WAIT_MAX;
use super::watches::Key;
use crate::ports::failure::Result;
pub(super) use awaited_pushes::AwaitedPushes;
pub(super) use dispatcher::dispatch;
pub(super) use permits::Permits;
pub(super) use queues::WaitQueues;
use queues::Waiter;

/// Runs a blocking command. Returns `None` if `interrupt` is dropped before it takes anything.
pub(super) async fn wait_for_element(
    context: &RedisContext,
    client: &Arc<Client>,
    call: &Arc<Call>,
    permits: Option<Arc<Permits>>,
    interrupt: oneshot::Receiver<Interrupt>,
) -> Result<Option<Executed>> {
    let (queues, started) = (&context.registry().waiting, Instant::now());
    // Pops of lists and sorted sets block on an empty state, which shows what they wait for.
    let on_empty = call.without_state()?;
    let (blocked, timed_out) = loop {
        let outcome = context.trial(call).await?;
        // Only an entry expires an overdue key.
        let needs_log = outcome.needs_log || (outcome.saw_overdue && outcome.blocked.is_none());
        let has_earlier = on_empty
            .blocked
            .as_ref()
            .filter(|blocked| queues.has_waiters(call.database, &blocked.keys));
        if let Some(blocked) = has_earlier.filter(|_| outcome.needs_log) {
            break (blocked.clone(), None);
        }
        if needs_log {
            let executed = context.propose(call, purpose(call, client)).await?;
            if !executed.is_blocked {
                return Ok(Some(executed));
            }
        }
        match outcome.blocked {
            Some(blocked) => break (blocked, Some(outcome.reply)),
            None if needs_log => {}
            None => return Ok(Some(call.answered(&outcome.reply))),
        }
    };
    let elapsed = permits.as_ref().map_or_default(|own| own.waited);
    let end = started
        + blocked
            .timeout
            .map_or(WAIT_MAX, |time| time.saturating_sub(elapsed))
            .min(WAIT_MAX);
    let (waiter, served) = queues.join(client, call, blocked, permits);
    client.details().is_blocked = true;
    let wait = wait_in_queue(context, &waiter, served, interrupt, end, timed_out);
    let Some(permits) = &waiter.permits else {
        return wait.await;
    };
    let wake = || queues.wake(&waiter);
    tokio::select! {
        biased;
        result = wait => result,
        never = permits.receive(&wake) => match never {},
    }
}

/// `timed_out` is the reply at `end`, if the waiter has seen its keys empty.
async fn wait_in_queue(
    context: &RedisContext,
    waiter: &Waiter,
    mut served: oneshot::Receiver<Result<Executed>>,
    interrupt: oneshot::Receiver<Interrupt>,
    end: Instant,
    timed_out: Option<Reply>,
) -> Result<Option<Executed>> {
    let Waiter { client, call, .. } = waiter;
    let ending = tokio::select! {
        biased;
        Ok(result) = &mut served => return result.map(Some),
        ending = interrupt => ending.ok(),
        () = tokio::time::sleep_until(end) => Some(Interrupt::Timeout),
    };
    context.registry().waiting.leave(waiter.id);
    match (served.await, ending, timed_out) {
        (Ok(result), ..) => result.map(Some),
        (_, None, _) => Ok(None),
        (_, Some(ending), Some(reply)) => {
            ending.into_result().map(|()| Some(call.answered(&reply)))
        }
        // It never saw the keys empty, so it may not say that they were.
        (_, Some(ending), None) => {
            ending.into_result()?;
            // Without a number, the relaying node sends it again.
            let Some(last) = waiter.next_try().await else {
                return Ok(None);
            };
            let last = Arc::new(last.into_owned());
            let executed = context.execute(&last, purpose(call, client)).await;
            executed.map(Some)
        }
    }
}

fn is_pop(call: &Call) -> bool {
    Command::resolve(&call.request.commands[0]).is_ok_and(|command| command.pop().is_some())
}

fn purpose<'a>(call: &Call, client: &'a Client) -> Purpose<'a> {
    if is_pop(call) {
        Purpose::Pop(client)
    } else {
        Purpose::Command
    }
}
