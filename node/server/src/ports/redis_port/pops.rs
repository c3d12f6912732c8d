//! Pops of lists, sets and sorted sets outside scripts and transactions (docs/adr/0035).
//!
//! The reply to a pop holds the only copy of its elements. So a pop that was sent waits for its
//! outcome, and the node keeps the elements until the socket has taken the whole reply:
//!
//! ```text
//! unsent -> sent -> executed -> reply queued -> reply written
//!   |         '--------'-------------'-> the connection ends: the elements are put back
//!   '-> the connection ends, or the deadline passes: it is not executed
//! ```
//!
//! Apply decides where they go, from what has become of their key since the pop (docs/adr/0094).

mod by_slot;
mod inverse;
mod put_back;
mod sent;
mod undelivered;

use std::pin::pin;
use std::time::Duration;

use kelp_state::{CommandReply, EXACT_FEATURES, Revision};

use super::RedisContext;
use super::node::clients::Client;
use super::outage::CHECK_INTERVAL;
pub(super) use by_slot::BySlot;
pub(super) use put_back::{
    Abandoned, Hold, Popped, PutBack, PutBacks, RETRY_TIME_MAX, warn_of_loss,
};
pub(super) use sent::SentPop;
pub(super) use undelivered::Undelivered;

/// Without a leader for this long, a client that waits for a pop is closed, so that it moves to
/// another node. An election takes under a second.
pub(super) const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(5);

/// Whether the clients that wait for a pop must be closed.
pub(super) fn is_isolated(context: &RedisContext) -> bool {
    context.replica().leadership.leaderless_for() >= LEADERLESS_TIME_MAX
}

/// The revision by which apply finds what has become of the key of a pop in this shard.
#[inline]
pub(super) fn journaled(context: &RedisContext, reply: &CommandReply) -> Option<Revision> {
    (context.replica().raft.features() >= EXACT_FEATURES).then_some(reply.revision)
}

/// Waits for a step of a pop, however long it takes. If the node becomes isolated meanwhile,
/// only the client stops waiting.
pub(super) async fn outlast<T>(
    context: &RedisContext,
    client: &Client,
    step: impl Future<Output = T>,
) -> T {
    let mut step = pin!(step);
    while !client.is_killed() {
        match tokio::time::timeout(CHECK_INTERVAL, &mut step).await {
            Ok(result) => return result,
            Err(_) if is_isolated(context) => client.kill(),
            Err(_) => {}
        }
    }
    step.await
}
