//! The `*STORE` commands. A small one is pipelined like any write; a large one runs alone, in steps.
//!
//! The size comes from a trial on the node's newest state, which lacks the writes in flight. These
//! must be unable to make a source large. Otherwise the command first waits for them.

use std::sync::Arc;

use kelp_raft::CachedRequest;
use kelp_redis::command::Command;
use kelp_redis::route::Route;
use kelp_redis::{Overlay, Reply};

use super::requests::has_one_key;
use super::{Mark, Session};
use crate::ports::failure::Result;
use crate::ports::redis_port::execute::Call;

/// Commands of this size together add a small part of what one command may store.
const IN_FLIGHT_BYTES_MAX: usize = 256 << 10;

/// The work of the trials for the commands in flight: about 20 ms, and 15,000 stored elements.
const TRIAL_WORK_MAX: u64 = 16 << 20;

/// Only the last command of a pipeline can continue in steps.
pub(super) const GROWN: &str =
    "a source has grown too large for one step within a pipeline; not executed";

#[derive(Default)]
pub(super) struct Stores {
    /// Whether the node's state has each large key that this connection has made or has seen.
    knows_sizes: bool,
    trial_work: u64,
}

impl Stores {
    /// Sees each command. A few bytes of a script or of RENAME can make a key of any size.
    #[inline]
    pub(super) fn note(&mut self, command: &Command, bytes: usize, is_queued: bool) {
        if self.knows_sizes {
            self.knows_sizes = match command.route {
                // A follower may answer it before it has applied it.
                _ if bytes > IN_FLIGHT_BYTES_MAX => false,
                Route::Log => has_one_key(command),
                Route::Staged => !is_queued,
                Route::LogIfStoring | Route::ViewThenLog => false,
                _ => true,
            };
        }
    }
}

impl Session {
    pub(super) fn store(&mut self, mark: Mark, call: Arc<Call>) {
        if !self.lane.is_writing() {
            self.stores.trial_work = 0;
        }
        let may_trust_trial = self.stores.knows_sizes
            && self.stores.trial_work < TRIAL_WORK_MAX
            && self.memory_use.in_flight_bytes <= IN_FLIGHT_BYTES_MAX;
        if may_trust_trial && self.is_small(&call) {
            return self.propose(mark, call);
        }
        let context = Arc::clone(&self.context);
        let caught_up = async move { context.view().await.map(drop) };
        self.alone(mark, caught_up, move |session, caught_up: Result<()>| {
            if let Err(error) = caught_up {
                return session.answer(mark, Err(error));
            }
            session.stores.trial_work = 0;
            session.stores.knows_sizes = session.is_small(&call);
            if session.stores.knows_sizes {
                return session.propose(mark, call);
            }
            let context = Arc::clone(&session.context);
            let stored = async move { context.store(&call).await };
            session.reply_alone(mark, stored, Self::executed);
        });
    }

    /// Whether it succeeds within a small budget, on what is in memory.
    fn is_small(&mut self, call: &Call) -> bool {
        let trial = CachedRequest {
            database: call.database,
            request: &call.request,
            seed: self.context.next_seed(),
            rights: None,
            trial: None,
        };
        let view = self.lane.replica().raft.state().view();
        let Ok(outcome) = view.execute_cached(trial, &mut Overlay::default()) else {
            return false;
        };
        self.stores.trial_work += outcome.work;
        self.cached_reads.add_work(outcome.work);
        !matches!(outcome.reply, Reply::Error(_))
    }
}

pub(super) fn is_store(mark: Mark) -> bool {
    let route = mark.command.map(|command| command.route);
    route == Some(Route::Staged)
}
