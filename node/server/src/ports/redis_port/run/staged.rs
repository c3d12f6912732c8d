//! The commands that write a whole key, such as RENAME, RESTORE and ZUNIONSTORE. A small one is
//! pipelined like any write; a large one runs alone, in steps.
//!
//! The size comes from a trial on the node's newest state, which lacks the writes in flight. These
//! must be unable to make a source large. Otherwise the command first waits for them.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Staging};
use kelp_redis::rdb::bytes_of_one_part;
use kelp_redis::route::Route;
use kelp_redis::shard::has_only_one_key;
use kelp_redis::{Overlay, Reply};
use kelp_state::CachedRequest;

use super::Next;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::input_pass::{InputPass, TimeSlice};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::CommandLane;
use crate::ports::redis_port::steps::{Sizing, bytes_in, store};

/// Commands of this size together add a small part of what one command may store.
const IN_FLIGHT_BYTES_MAX: usize = 256 << 10;

/// The work of the trials for the commands in flight: about 20 ms, and 15,000 stored elements.
const TRIAL_WORK_MAX: u64 = 16 << 20;

/// What a byte of a renamed or copied key counts towards that.
const TRANSFER_BYTE_WORK: u64 = 16;

/// Compression is at most 88-fold, so a payload of this size has under 100,000 elements.
const UNREAD_PAYLOAD_BYTES_MAX: usize = 2 << 10;

/// Only the last command of a pipeline can continue in steps.
pub(crate) const GROWN: &str =
    "a source has grown too large for one step within a pipeline; not executed";

#[derive(Default)]
pub(crate) struct Staged {
    /// Whether the node's state has each large key that this connection has made or has seen.
    knows_sizes: bool,
    trial_work: u64,
}

impl Staged {
    /// Sees each command. A few bytes of a script or of SORT can make a key of any size.
    #[inline]
    pub(crate) fn note(&mut self, command: &Command, bytes: usize, is_queued: bool) {
        if self.knows_sizes {
            self.knows_sizes = match command.route {
                // A follower may answer it before it has applied it.
                _ if bytes > IN_FLIGHT_BYTES_MAX => false,
                Route::Log => has_only_one_key(command),
                Route::Staged => !is_queued,
                Route::LogIfStoring | Route::ViewThenLog => false,
                _ => true,
            };
        }
    }

    pub(crate) fn start(
        &mut self,
        connection: &Connection,
        lane: &CommandLane,
        replies: &Replies,
        pass: &mut InputPass,
        meta: &CommandMeta,
        words: Vec<Bytes>,
    ) -> Next {
        let (context, call) = (&connection.context, connection.single_call(words));
        if call.staging() == Some(Staging::Payload) {
            let is_small = is_small_restore(&mut pass.time_slice, meta, &call);
            return propose_or_store(context, call, is_small);
        }
        if !lane.is_writing() {
            self.trial_work = 0;
        }
        let may_trust_trial = self.knows_sizes
            && self.trial_work < TRIAL_WORK_MAX
            && replies.memory.in_flight_bytes <= IN_FLIGHT_BYTES_MAX;
        if may_trust_trial && self.is_small(context, &mut pass.time_slice, &call) {
            return Next::Propose(call);
        }
        let context = Arc::clone(context);
        Next::alone(async move {
            if let Err(failure) = context.view().await {
                return Next::Fail(failure);
            }
            // Now the node's state has all earlier writes of the connection.
            Next::then(move |scheduler, _| {
                let own = &mut scheduler.staged;
                own.trial_work = 0;
                own.knows_sizes = own.is_small(&context, &mut scheduler.pass.time_slice, &call);
                propose_or_store(&context, call, own.knows_sizes)
            })
        })
    }

    /// Whether it succeeds within a small budget, on what is in memory.
    fn is_small(
        &mut self,
        context: &RedisContext,
        time_slice: &mut TimeSlice,
        call: &Call,
    ) -> bool {
        // Only the source counts: a write in flight may free the destination.
        let size =
            (call.staging() == Some(Staging::Transfer)).then(|| call.size_request(Sizing::AllRows));
        let trial = CachedRequest {
            database: call.database,
            request: size.as_ref().unwrap_or(&call.request),
            seed: context.next_seed(),
            rights: None,
            trial: None,
        };
        let view = context.replica().raft.state().view();
        let Ok(outcome) = view.execute_cached(trial, &mut Overlay::default()) else {
            return false;
        };
        let bytes = size.map_or(0, |_| bytes_in(&outcome.reply));
        let transfer_work = bytes.saturating_mul(TRANSFER_BYTE_WORK).min(TRIAL_WORK_MAX);
        self.trial_work += outcome.work + transfer_work;
        time_slice.add(outcome.work);
        transfer_work < TRIAL_WORK_MAX && !matches!(outcome.reply, Reply::Error(_))
    }
}

fn is_small_restore(time_slice: &mut TimeSlice, meta: &CommandMeta, call: &Call) -> bool {
    let payload = &call.request.commands[0][3];
    if meta.bytes > IN_FLIGHT_BYTES_MAX {
        return false;
    }
    payload.len() <= UNREAD_PAYLOAD_BYTES_MAX
        || bytes_of_one_part(payload)
            .inspect(|bytes| time_slice.add(*bytes as u64))
            .is_some()
}

fn propose_or_store(context: &Arc<RedisContext>, call: Arc<Call>, is_small: bool) -> Next {
    if is_small {
        return Next::Propose(call);
    }
    let context = Arc::clone(context);
    Next::alone(async move { Next::executed(store(&context, &call).await) })
}
