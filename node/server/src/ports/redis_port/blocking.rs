//! Blocking commands. The node keeps the waiters; the log sees only commands that saw an element.
//!
//! ```text
//! read -> something there, no earlier waiter: propose -> lost to another node: read again
//!      -> otherwise: queue -> a key changes -> dispatcher
//! ```
//!
//! The dispatcher runs a key's waiters on a view, oldest first, each seeing the pops before it. It
//! proposes those that got something. One that comes back empty keeps its place.

mod permits;
mod queues;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use kelp_raft::shard::Served;
use kelp_raft::{LogIndex, StateError, StateView};
use kelp_redis::Reply;
use kelp_redis::command::Command;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::RedisContext;
use super::execute::{Call, Executed};
use super::long_trial::answer_reserved;
use super::node::clients::{Client, Interrupt};
use super::proposal::Purpose;
use super::registry::WAIT_MAX;
use super::timeouts::REPLY_TIME_MAX;
use super::watches::Key;
use crate::access::Access;
use crate::ports::failure::{Failure, Result};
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
        let has_earlier = on_empty
            .blocked
            .as_ref()
            .filter(|blocked| queues.has_waiters(call.database, &blocked.keys));
        if let Some(blocked) = has_earlier.filter(|_| outcome.needs_log) {
            break (blocked.clone(), None);
        }
        if outcome.needs_log {
            let executed = context.propose_for(call, purpose(call, client)).await?;
            if !executed.is_blocked {
                return Ok(Some(executed));
            }
        }
        match outcome.blocked {
            Some(blocked) => break (blocked, Some(outcome.reply)),
            None if outcome.needs_log => {}
            None => return Ok(Some(call.answered(&outcome.reply))),
        }
    };
    let elapsed = permits.as_ref().map(|own| own.waited).unwrap_or_default();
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
            let executed = context.execute_for(&last, purpose(call, client)).await;
            executed.map(Some)
        }
    }
}

fn purpose<'a>(call: &Call, client: &'a Client) -> Purpose<'a> {
    if Command::resolve(&call.request.commands[0]).is_ok_and(|command| command.pop().is_some()) {
        Purpose::Pop(client)
    } else {
        Purpose::Command
    }
}

/// Serves the waiters of changed keys, until the port closes.
pub(super) async fn dispatch(context: Arc<RedisContext>) {
    let (queues, raft) = (&context.registry().waiting, &context.replica().raft);
    loop {
        let changed = queues.next_changed().await;
        let all: Vec<_> = changed
            .iter()
            .flat_map(|(_, waiters)| waiters)
            .map(|waiter| waiter.id)
            .collect();
        let (view, seed) = (raft.state().view(), context.next_seed());
        let (access, served) = (Arc::clone(&context.port.access), raft.slot_guard().served());
        let admitted = context
            .on_disk(move || admit(&view, served, &access, seed, changed))
            .await
            .unwrap_or_else(|error| {
                for id in all {
                    queues.release(id, Some(Err(error.clone())));
                }
                Vec::new()
            });
        // All numbers first, so that the pops reach the log in the order of their waiters.
        let tries = join_all(admitted.iter().map(next_try)).await;
        let served = admitted
            .iter()
            .zip(tries)
            .map(|(admitted, call)| serve(&context, admitted, call));
        let served: Vec<_> = served.collect();
        if let Some(last) = join_all(served).await.into_iter().flatten().max() {
            // A view without these pops would only cause more pops that come back empty.
            let _applied_or_late = raft.wait_applied(last, REPLY_TIME_MAX).await;
        }
    }
}

/// A waiter that would not block, with its reply if it needs no write.
type Admitted = (Arc<Waiter>, Option<Reply>);

async fn next_try((waiter, reply): &Admitted) -> Option<Cow<'_, Call>> {
    match reply {
        Some(_) => Some(Cow::Borrowed(&waiter.call)),
        None => waiter.next_try().await,
    }
}

/// Returns the index of its write.
async fn serve(
    context: &RedisContext,
    (waiter, reply): &Admitted,
    call: Option<Cow<'_, Call>>,
) -> Option<LogIndex> {
    let queues = &context.registry().waiting;
    // If it takes nothing, the next waiter may.
    queues.wake(waiter);
    let call = call.filter(|_| queues.claim(waiter.id))?;
    let result = match reply {
        Some(reply) => answer_reserved(context, &call, reply).await,
        None => {
            context
                .propose_for(&call, purpose(&call, &waiter.client))
                .await
        }
    };
    let (position, is_blocked) = result
        .as_ref()
        .map_or((None, false), |done| (done.position, done.is_blocked));
    if is_blocked {
        waiter.end_try();
    }
    queues.release(waiter.id, (!is_blocked).then_some(result));
    Some(position?.0)
}

fn admit(
    view: &StateView,
    served: Option<Served>,
    access: &Access,
    seed: u64,
    changed: Vec<(Key, Vec<Arc<Waiter>>)>,
) -> Result<Vec<Admitted>, StateError> {
    let table = access.table();
    let mut view = view.redis(seed)?;
    let (mut admitted, mut tried, mut has_written) = (Vec::new(), BTreeSet::new(), false);
    for ((database, key), waiters) in changed {
        if served.is_some_and(|served| served.is_foreign(database, &key)) {
            // Apply refuses them, and that redirects them.
            let new = waiters
                .into_iter()
                .filter(|waiter| tried.insert(waiter.id) && !waiter.is_away());
            admitted.extend(new.map(|waiter| (waiter, None)));
            continue;
        }
        let mut found = view.head(database, &key)?;
        for waiter in waiters {
            let has_type = found
                .as_ref()
                .is_some_and(|value| value.kind == waiter.blocked.kind);
            if !(has_type || waiter.blocked.wakes_on_removal)
                || !tried.insert(waiter.id)
                || waiter.is_away()
            {
                continue;
            }
            let Some(user) = access.user_of(&table, &waiter.call.credential) else {
                admitted.push((waiter, Some(Failure::NO_LOGIN.into())));
                continue;
            };
            view = view.with_rights(&user.rights);
            let outcome = view.execute(database, &waiter.call.request)?;
            has_written |= outcome.needs_log;
            if outcome.blocked.is_none() {
                // An error may follow from a write that only this view has.
                let needs_log =
                    outcome.needs_log || (has_written && matches!(outcome.reply, Reply::Error(_)));
                admitted.push((waiter, (!needs_log).then_some(outcome.reply)));
                found = view.head(database, &key)?;
            }
        }
    }
    Ok(admitted)
}
