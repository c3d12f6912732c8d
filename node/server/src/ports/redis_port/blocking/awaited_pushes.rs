//! Lets the pops of this node's waiters follow a push into the log, so that both take one commit.
//!
//! Such a pop is a guess. Unless it takes something, its waiter keeps its place and is left to the
//! dispatcher (docs/adr/0083).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_redis::command::{Command, Group};
use kelp_wire::RespArguments;

use super::queues::{Claim, Push, Waiter};
use super::{Call, Executed, Key, Purpose, RedisContext};
use crate::ports::redis_port::timeouts::REPLY_TIME_MAX;

/// The keys and the pops of one pass, which then takes under a millisecond more. The dispatcher
/// serves the other waiters.
pub(super) const COUNT_MAX: usize = 128;

/// What the writes of a connection's pass may add to keys with waiters.
#[derive(Default)]
pub(crate) struct AwaitedPushes(Vec<AwaitedPush>);

pub(super) struct AwaitedPush {
    pub(super) key: Key,
    pub(super) count: usize,
    /// That of the command which adds the elements.
    pub(super) group: Group,
}

impl AwaitedPush {
    pub(super) fn claim(&self) -> Claim {
        match self.group {
            Group::Scripting => Claim::Guessed,
            _ => Claim::Supplied,
        }
    }
}

impl AwaitedPushes {
    /// Records a command that has gone to the lane from the input.
    #[inline]
    pub(crate) fn note_sent(
        &mut self,
        context: &RedisContext,
        database: u8,
        command: &Command,
        arguments: RespArguments<'_>,
    ) {
        if context.registry().waiting.has_any()
            && let Some((count, key)) = pushed_count(command, arguments.len()).zip(arguments.get(1))
        {
            self.add(
                (database, Bytes::copy_from_slice(key)),
                count,
                command.group,
            );
        }
    }

    /// Records a call that has gone to the lane. A script may push to any key that it names.
    pub(crate) fn note_call(&mut self, context: &RedisContext, call: &Call) {
        if !context.registry().waiting.has_any() {
            return;
        }
        for words in &call.request.commands {
            let Ok(command) = Command::resolve(words) else {
                continue;
            };
            if let Some(count) = pushed_count(command, words.len()) {
                self.add((call.database, words[1].clone()), count, command.group);
            } else if command.group == Group::Scripting {
                for key in command.keys_of(words) {
                    self.add((call.database, key.clone()), 1, command.group);
                }
            }
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Proposes the pops before it returns. The pushes must have reached the proposer.
    #[inline(never)]
    pub(crate) fn propose_pops(self, context: &Arc<RedisContext>) {
        // A held pop would keep its waiter beyond its timeout.
        if context.replica().proposer.holds.has_keys() {
            return;
        }
        for (waiter, push) in context.registry().waiting.claim_for(&self.0) {
            let mut pop = Box::pin(pop(Arc::clone(context), waiter, push));
            // The first poll queues it. A task would come too late for the sub-batch of the push.
            if (&mut pop).now_or_never().is_none() {
                tokio::spawn(pop);
            }
        }
    }

    fn add(&mut self, key: Key, count: usize, group: Group) {
        if self.0.len() < COUNT_MAX {
            self.0.push(AwaitedPush { key, count, group });
        }
    }
}

async fn pop(context: Arc<RedisContext>, waiter: Arc<Waiter>, push: Option<Push>) {
    let (queues, call) = (&context.registry().waiting, &waiter.call);
    // Also XREADGROUP waits for its outcome, so that a stall under another client's push does not fail it.
    let result = context
        .propose(call, Purpose::Blocked(Some(&waiter.client)))
        .await;
    let is_final = match &result {
        Ok(executed) if let Some(failure) = executed.failure() => {
            waiter.has_failed.store(true, Ordering::Relaxed);
            // After any other error it goes on waiting, as it does on a key of another type.
            failure.is_wrong_type()
                && Box::pin(has_other_wrong_key(&context, &waiter, push, executed)).await
        }
        Ok(executed) => !executed.is_blocked,
        Err(failure) => failure.is_in_doubt(),
    };
    queues.release(waiter.id, is_final.then_some(result));
    queues.wake(&waiter);
}

/// Whether one key has had an element for it, while another source or its destination has the wrong
/// type. The dispatcher would find that too, but only if no later waiter takes the element first.
async fn has_other_wrong_key(
    context: &RedisContext,
    waiter: &Arc<Waiter>,
    push: Option<Push>,
    executed: &Executed,
) -> bool {
    let raft = &context.replica().raft;
    // A follower may have the reply before it has applied the pop.
    if let Some((index, _)) = executed.position
        && raft.wait_applied(index, REPLY_TIME_MAX).await.is_err()
    {
        return false;
    }
    let source = match (&waiter.blocked.keys[..], push) {
        // A move checks its destination only if it has an element.
        ([source], _) => source.clone(),
        (_, Some(push)) if context.registry().waiting.has_written(&push) => push.key.1,
        _ => return false,
    };
    let (view, waiter) = (raft.state().view(), Arc::clone(waiter));
    let is_wrong = context.on_disk(move || {
        let mut view = view.redis(0)?;
        let mut has_other_type = |key: &[u8]| {
            let head = view.head(waiter.call.database, key);
            head.map(|head| head.is_some_and(|head| head.kind != waiter.blocked.kind))
        };
        let words = &waiter.call.request.commands[0];
        for key in Command::resolve(words).map_or(Vec::new(), |command| command.keys_of(words)) {
            if has_other_type(key)? {
                return Ok(!has_other_type(&source)?);
            }
        }
        Ok(false)
    });
    // The dispatcher reports a read that fails.
    is_wrong.await.unwrap_or(false)
}

/// About how many elements a push of `word_count` words adds to its key.
fn pushed_count(command: &Command, word_count: usize) -> Option<usize> {
    match command.name {
        "lpush" | "rpush" => Some(word_count - 2),
        "zadd" => Some(word_count / 2 - 1),
        "xadd" => Some(1),
        _ => None,
    }
}
