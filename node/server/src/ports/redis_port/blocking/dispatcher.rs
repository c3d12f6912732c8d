//! Serves the waiters of keys that have changed.
//!
//! It runs those of each line on a view, oldest first, each seeing the pops before it, and proposes
//! those that got something. One that comes back empty keeps its place.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use kelp_redis::{Blocked, Overlay, Reply};
use kelp_state::shard::Served;
use kelp_state::{CachedRequest, EXACT_FEATURES, LogIndex, StateError, StateView};

use super::queues::{Changed, Waiter};
use super::{Call, Purpose, RedisContext, is_pop};
use crate::ports::failure::Failure;
use crate::ports::redis_port::held::stays_blocked;
use crate::ports::redis_port::long_trial::answer_reserved;
use crate::ports::redis_port::timeouts::REPLY_TIME_MAX;

/// Up to so many lines are first tried from memory. More are worth a thread that may block.
const CACHED_COUNT_MAX: usize = 8;

/// Runs until the port closes.
pub(crate) async fn dispatch(context: Arc<RedisContext>) {
    let (queues, raft) = (&context.registry().waiting, &context.replica().raft);
    loop {
        let mut changed = queues.next_changed().await;
        // The clock of an idle log stands still.
        let view = raft.state().view().asked_at(raft.now_stamp());
        let served = raft.slot_guard().served();
        if changed.len() <= CACHED_COUNT_MAX {
            changed.retain(|line| is_foreign(served, line) || may_serve(&context, &view, line));
        }
        if changed.is_empty() {
            continue;
        }
        let (shared, lines) = (Arc::clone(&context), changed.clone());
        let mut admitted = context
            .on_disk(move || admit(&shared, &view, served, &lines))
            .await
            .unwrap_or_else(|error| {
                let waiters = changed.iter().flat_map(|line| queues.waiters(line));
                for waiter in waiters.filter(|waiter| queues.claim(waiter.id)) {
                    queues.release(waiter.id, Some(Err(error.clone())));
                }
                Vec::new()
            });
        admitted
            .retain(|(waiter, reply)| reply.is_some() || !stays_blocked(&context, &waiter.call));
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
    let client = || is_pop(&call).then_some(&*waiter.client);
    let result = match reply {
        Some(reply) => answer_reserved(context, &call, reply).await,
        None => context.propose(&call, Purpose::Blocked(client())).await,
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

fn is_foreign(
    served: Option<Served>,
    Changed {
        key: (database, key),
        ..
    }: &Changed,
) -> bool {
    served.is_some_and(|served| served.is_foreign(*database, key))
}

/// False if memory alone shows that no waiter of the line gets anything.
fn may_serve(context: &RedisContext, view: &StateView, changed: &Changed) -> bool {
    let Some(first) = context.registry().waiting.waiters(changed).next() else {
        return false;
    };
    let request = CachedRequest {
        database: first.call.database,
        request: &first.call.request,
        seed: context.next_seed(),
        rights: None,
        trial: None,
    };
    !changed.first_decides()
        || !view
            .execute_cached(request, &mut Overlay::default())
            .is_ok_and(|outcome| {
                outcome
                    .blocked
                    .is_some_and(|own| keeps_waiting(context, &own))
            })
}

/// Takes the result of a try that would block. False if it should go to the log all the same, so that
/// later tries are cheap.
fn keeps_waiting(context: &RedisContext, Blocked { claim, .. }: &Blocked) -> bool {
    if let Some(after) = claim.idle_in {
        context.registry().waiting.expect_idle_entry(after);
    }
    !claim.has_updated_index || context.replica().raft.features() < EXACT_FEATURES
}

fn admit(
    context: &RedisContext,
    view: &StateView,
    served: Option<Served>,
    lines: &[Changed],
) -> Result<Vec<Admitted>, StateError> {
    let access = &context.port.access;
    let table = access.table();
    let mut view = view.redis(context.next_seed())?;
    let (mut admitted, mut tried, mut has_written) = (Vec::new(), BTreeSet::new(), false);
    for changed in lines {
        let (database, key) = (changed.key.0, &changed.key.1);
        let waiters = context.registry().waiting.waiters(changed);
        if is_foreign(served, changed) {
            // Apply refuses them, and that redirects them.
            let new = waiters.filter(|waiter| tried.insert(waiter.id) && !waiter.is_away());
            admitted.extend(new.map(|waiter| (waiter, None)));
            continue;
        }
        let mut found = view.head(database, key)?;
        for waiter in waiters {
            let has_type = found
                .as_ref()
                .is_some_and(|value| value.kind == waiter.blocked.kind);
            if !(has_type || waiter.blocked.wakes_on_removal) {
                break;
            }
            if !tried.insert(waiter.id) || waiter.is_away() {
                continue;
            }
            let Some(user) = access.user_of(&table, &waiter.call.credential) else {
                admitted.push((waiter, Some(Failure::NO_LOGIN.into())));
                continue;
            };
            view = view.with_rights(&user.rights);
            let outcome = view.execute(database, &waiter.call.request)?;
            has_written |= outcome.needs_log;
            if !outcome
                .blocked
                .is_some_and(|own| keeps_waiting(context, &own))
            {
                // An error may follow from a write that only this view has.
                let needs_log =
                    outcome.needs_log || (has_written && matches!(outcome.reply, Reply::Error(_)));
                admitted.push((waiter, (!needs_log).then_some(outcome.reply)));
                found = view.head(database, key)?;
            } else if changed.line.competes() {
                break;
            }
        }
    }
    // These have only kept an element from later waiters. Their outcome wakes the dispatcher.
    admitted.retain(|(waiter, _)| !context.registry().waiting.is_claimed(waiter.id));
    Ok(admitted)
}
