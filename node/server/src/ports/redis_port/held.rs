//! The wait for a held key or for eviction, of the writes that do not pass a lane.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kelp_redis::{Request, staged_targets};
use kelp_state::{Command, Operation};

use super::RedisContext;
use super::answer::lane_failure;
use super::execute::Call;
use super::outage::CHECK_INTERVAL;
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::failure::Result;
use crate::replica::proposer::holds::{HOLD_TIME_MAX, Payment};

/// With `resp_outage = "errors"`, a held write is refused before its reply is late.
const ERRORS_TIME_MAX: Duration = Duration::from_secs(2);

/// How long a write may be held.
pub(super) fn held_time_max(context: &RedisContext) -> Duration {
    if context.outage.reconnects() {
        HOLD_TIME_MAX + ERRORS_TIME_MAX
    } else {
        ERRORS_TIME_MAX
    }
}

/// Waits until the command may be proposed.
pub(super) async fn pass_holds(context: &RedisContext, command: &Command) -> Result<Payment> {
    let encoded = encode(command);
    let admitted = context.replica().proposer.holds.admitted(&encoded);
    let admitted = tokio::time::timeout(held_time_max(context), admitted).await;
    admitted.map_err(|_| lane_failure(LaneRefusal::Held, &context.port))
}

/// Waits until no command in steps reads a key that the steps of `call` change. After the time of
/// one hold it stops waiting, so that overlapping readers cannot make it fail.
///
/// The caller must hold no keys, or two commands could wait for each other.
pub(super) async fn wait_for_targets(context: &RedisContext, call: &Call) {
    // Deletions wait for their keys, and take no credit.
    let mut deletions = BytesMut::new();
    for (database, key) in staged_targets(call.database, &call.request.commands[0]) {
        let words = vec!["del".into(), key.clone()];
        let request = Request::command(words, call.request.version).encode();
        let deletion = Operation::Redis { request }.command(database);
        deletion.encode_into(&mut deletions);
    }
    let admitted = context.replica().proposer.holds.admitted(&deletions);
    let _admitted_or_late = tokio::time::timeout(HOLD_TIME_MAX, admitted).await;
}

/// Whether a blocked client's call names a held key. The client then stays blocked, so that it
/// delays no others, and is tried again soon.
pub(super) fn stays_blocked(context: &Arc<RedisContext>, call: &Call) -> bool {
    let holds = &context.replica().proposer.holds;
    let is_held = holds.has_keys()
        && call
            .command()
            .is_ok_and(|(command, _)| holds.holds_key_of(&encode(&command)));
    if is_held && let Ok(timer) = Arc::clone(&context.registry().hold_timer).try_lock_owned() {
        let context = Arc::clone(context);
        tokio::spawn(async move {
            tokio::time::sleep(CHECK_INTERVAL).await;
            drop(timer);
            context.registry().waiting.wake_all();
        });
    }
    is_held
}

fn encode(command: &Command) -> BytesMut {
    let mut encoded = BytesMut::new();
    command.encode_into(&mut encoded);
    encoded
}
