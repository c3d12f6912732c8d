//! Linearizable reads and writes for commands that take several steps.
//!
//! These functions do not order requests: the session runs them when nothing else of its connection
//! is in flight.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::acl::Rights;
use kelp_redis::command::Command;
use kelp_redis::{
    Context, Environment, Lookups, MemoryStore, Outcome, Overlay, Reply, Request, table,
};
use kelp_seams::mutant;
use kelp_state::access::{CREDENTIAL_BYTES, Credential};
use kelp_state::shard::Coverage;
use kelp_state::{
    COMMAND_HEAD_BYTES_MAX, CachedRequest, CommandIdentity, LARGE_COMMAND_BYTES_MAX, LogIndex,
    Operation, Revision, StateError, StateView,
};
use tokio::sync::SemaphorePermit;

use super::RedisContext;
use super::answer::lane_failure;
use super::logged_reads::{execute_long_read, is_long_read};
use super::long_trial::{within_memory, without_dropped_results};
use super::node::acl::rights_of;
use super::outage::{in_time, is_leaderless};
use super::proposal::Purpose;
use super::timeouts::{DEADLINE, REPLY_TIME_MAX};
use crate::ports::connections::connection::start_round;
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::failure::{Failure, Result};
use crate::ports::shard::check_read;
use crate::replica::Replica;

/// The largest encoded request.
const REQUEST_BYTES_MAX: usize =
    LARGE_COMMAND_BYTES_MAX - COMMAND_HEAD_BYTES_MAX - CREDENTIAL_BYTES;

/// A view, and the rights that a user has on it.
pub(super) struct UserView {
    pub(super) view: StateView,
    pub(super) rights: Arc<Rights>,
}

/// A request with its database and the credential of its client.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) database: u8,
    pub(super) request: Request,
    pub(super) credential: Credential,
    /// From a relaying node, which then also owns what the call pops.
    pub(super) number: Option<CommandIdentity>,
}

/// An encoded reply, from the log or from a view.
pub(super) struct Executed {
    pub(super) reply: Bytes,
    /// It would block, or its watched keys must be checked again.
    pub(super) is_blocked: bool,
    /// Set if it went through the log.
    pub(super) position: Option<(LogIndex, Revision)>,
    /// Its revision in its own shard, if that keeps a journal of pops.
    pub(super) journaled: Option<Revision>,
}

impl Executed {
    /// Its reply, if that is an error.
    pub(super) fn failure(&self) -> Option<Failure> {
        Failure::of_reply(&self.reply)
    }

    /// Fails if the reply is an error.
    pub(super) fn into_result(self) -> Result<()> {
        self.failure().map_or(Ok(()), Err)
    }
}

impl Call {
    /// The body of the log command, and the time that it may take.
    pub(super) fn encode(&self) -> Result<(Bytes, Duration)> {
        let body = self.request.encode();
        if body.len() > REQUEST_BYTES_MAX {
            return Err(request_too_large());
        }
        let arguments: usize = self.request.commands.iter().map(Vec::len).sum();
        let seconds = (body.len() >> 20) + arguments / 4_000;
        Ok((body, REPLY_TIME_MAX + Duration::from_secs(seconds as u64)))
    }

    /// Like `encode`, with the whole command.
    pub(super) fn command(&self) -> Result<(kelp_state::Command, Duration)> {
        let (request, time_max) = self.encode()?;
        let command = Operation::Redis { request }.command(self.database);
        Ok((command.numbered(self.number), time_max))
    }

    /// The hash of the first argument: the source or name of a script or function.
    pub(super) fn script_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let first = self.request.commands.first();
        first.and_then(|command| command.get(1)).hash(&mut hasher);
        hasher.finish()
    }

    /// Runs it on an empty state.
    pub(super) fn without_state(&self) -> Result<Outcome> {
        Context::new(
            &MemoryStore::default(),
            &mut Overlay::default(),
            Environment::new(1, 1),
            self.database,
        )
        .execute(&self.request)
        .map_err(Failure::from)
    }

    /// A reply that did not come from the log.
    pub(super) fn answered(&self, reply: &Reply) -> Executed {
        Executed {
            reply: reply.encode(self.request.version).freeze(),
            is_blocked: false,
            position: None,
            journaled: None,
        }
    }
}

impl RedisContext {
    /// A view with all writes that were acknowledged before this call.
    pub(super) async fn view(&self) -> Result<StateView> {
        let replica = self.replica();
        if let Some(view) = replica.raft.view_alone() {
            return Ok(view);
        }
        let rounds = async {
            loop {
                match start_round(replica).await {
                    Ok(view) => return Ok(view),
                    Err(_) if is_leaderless(self) => return Err(LaneRefusal::Leaderless),
                    Err(_) => {}
                }
            }
        };
        let view = in_time(self, rounds)
            .await
            .unwrap_or(Err(LaneRefusal::LateRead));
        view.map_err(|refusal| lane_failure(refusal, &self.port))
    }

    /// Like `view`, for a command that is checked again on it.
    pub(super) async fn view_for(
        &self,
        credential: Credential,
        database: u8,
        command: &Command,
        arguments: &[Bytes],
    ) -> Result<UserView> {
        let (view, rights) = (self.view().await?, rights_of(self, credential)?);
        let checked = rights.advised(|own| own.check_in(database, command, arguments));
        checked.map_err(|refusal| refusal.error())?;
        check_read(&self.replica().raft, |served| {
            served.check_command(database, command, arguments, Coverage::OwnShard)
        })?;
        Ok(UserView { view, rights })
    }

    /// Waits until the registry and the settings reflect all writes acknowledged before this call.
    /// Returns a revision up to which they do.
    pub(super) async fn catch_up(&self) -> Result<Revision> {
        let view = self.view().await?;
        let (applied, revision) = self
            .on_disk(move || Ok((view.applied()?, view.revision()?)))
            .await?;
        let waited = self.applied(applied.unwrap_or(LogIndex::new(0)));
        let waited = in_time(self, waited).await.and_then(Result::ok);
        waited
            .map(|()| revision)
            .ok_or_else(|| lane_failure(LaneRefusal::LateRead, &self.port))
    }

    /// Runs a read on a thread that may block.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, StateError> + Send + 'static,
    ) -> Result<T> {
        let result = kelp_seams::blocking(&*self.port.executor, read);
        tokio::time::timeout(DEADLINE, result)
            .await
            .map_err(|_| lane_failure(LaneRefusal::LateDisk, &self.port))?
            .map_err(|_| lane_failure(LaneRefusal::Stopping, &self.port))?
            .map_err(|error| Failure::of_read(&error))
    }

    /// Runs a request on a view and drops its writes.
    pub(super) async fn trial(&self, call: &Arc<Call>) -> Result<Outcome> {
        let (view, seed, call) = (self.view().await?, self.next_seed(), Arc::clone(call));
        let is_pop = |command: &Vec<Bytes>| {
            table::resolve(command).is_ok_and(|spec| spec.has(table::Flag::Blocking))
        };
        let (view, permit) = if call.request.commands.iter().all(is_pop) {
            (view, None)
        } else {
            let (view, permit) = self.long_trial_permit(view).await?;
            (view, Some(permit))
        };
        let rights = rights_of(self, call.credential)?;
        let settings = self.settings();
        if permit.is_none() {
            let cached = CachedRequest {
                database: call.database,
                request: &call.request,
                seed,
                rights: Some(&rights),
                trial: Some((settings, self.replica().raft.slot_guard())),
            };
            // Its reply is not the final one, so it needs no reserved memory.
            // The planted bug needs the way over the disk: on one thread, no push comes in between here.
            if !mutant!("wait_without_recheck")
                && let Ok(outcome) = view.execute_cached(cached, &mut Overlay::default())
                && (outcome.needs_log || outcome.blocked.is_some())
            {
                return Ok(without_dropped_results(outcome));
            }
        }
        let long_work_max = self.port.budget.plan().read_work_max();
        let metrics = Arc::clone(&self.metrics);
        let slot_guard = Arc::clone(self.replica().raft.slot_guard());
        within_memory(
            self,
            |outcome: &Outcome| outcome.reply.bytes(),
            move |limit| {
                let view = view.redis(seed)?.for_trials(settings).with_rights(&rights);
                let mut view = view
                    .with_slot_guard(&slot_guard)
                    .with_work_max(limit.work_max);
                let (outcome, lookups) = Lookups::of(|| view.execute(call.database, &call.request));
                let outcome = outcome?;
                let is_final = !needs_proposal(&outcome);
                if is_final && outcome.blocked.is_none() && !limit.is_exceeded_by(&outcome) {
                    metrics.activity.add_lookups(lookups);
                }
                // What a write may use is for apply to decide, not for the memory of this node.
                let is_for_log =
                    outcome.needs_log && outcome.is_over_budget && limit.work_max >= long_work_max;
                Ok((is_for_log || !limit.is_exceeded_by(&outcome))
                    .then(|| without_dropped_results(outcome)))
            },
        )
        .await
    }

    /// Waits for a permit without the view, which would pin its memtables, and then takes a later
    /// one. Transcript: `logged_reads`.
    async fn long_trial_permit(&self, view: StateView) -> Result<(StateView, SemaphorePermit<'_>)> {
        if let Ok(permit) = self.long_trials.try_acquire() {
            return Ok((view, permit));
        }
        let asked_at = view.request_time();
        drop(view);
        let time_max = self.outage.time_max(REPLY_TIME_MAX);
        let Ok(Ok(permit)) = tokio::time::timeout(time_max, self.long_trials.acquire()).await
        else {
            return Err(busy_with_scripts());
        };
        let view = self.replica().raft.state().view().asked_at(asked_at);
        Ok((view, permit))
    }

    /// Answers from a view if the request writes nothing there, and otherwise through the log.
    pub(super) async fn execute(&self, call: &Arc<Call>, purpose: Purpose<'_>) -> Result<Executed> {
        let seen = self.logged_reads.ended();
        let outcome = self.trial(call).await?;
        if outcome.has_changed_data {
            self.writing_scripts.add(call);
        }
        if !needs_proposal(&outcome) {
            self.port.access.log_script_refusals(&outcome);
            Ok(call.answered(&outcome.reply))
        } else if is_long_read(&outcome) {
            drop(outcome);
            Box::pin(execute_long_read(self, call, purpose, seen)).await
        } else {
            self.propose(call, purpose).await
        }
    }
}

/// Runs `read` on a view from `checked_view`. After an overdue key, it runs on a second one, whose
/// clock has reached the time of the first.
pub(super) async fn read_unexpired<T, V, R>(
    replica: &Replica,
    checked_view: impl Fn() -> V,
    read: impl Fn(UserView) -> R,
) -> Result<T>
where
    V: Future<Output = Result<UserView>>,
    R: Future<Output = Result<T>>,
{
    let first = checked_view().await?;
    let asked_at = first.view.request_time();
    match read(first).await {
        Err(failure) if failure.is_overdue() && replica.reach_time(asked_at).await.is_ok() => {}
        result => return result,
    }
    let UserView { view, rights } = checked_view().await?;
    let view = view.asked_at(asked_at);
    read(UserView { view, rights }).await
}

/// Hashes of the scripts and functions that were seen to write. They skip the trial on a view.
#[derive(Default)]
pub(super) struct WritingScripts(Mutex<BTreeSet<u64>>);

impl WritingScripts {
    /// Ten times the EVAL sources in the state. Beyond it, all are tried once more.
    const COUNT_MAX: usize = 10_000;

    pub(super) fn contains(&self, call: &Call) -> bool {
        lock(&self.0).contains(&call.script_hash())
    }

    pub(super) fn add(&self, call: &Call) {
        let mut known = lock(&self.0);
        if known.len() >= Self::COUNT_MAX {
            known.clear();
        }
        known.insert(call.script_hash());
    }
}

/// Whether the reply of a trial is not valid, so that the request must go through the log.
pub(super) fn needs_proposal(outcome: &Outcome) -> bool {
    outcome.needs_log || outcome.saw_overdue
}

pub(super) fn busy_with_scripts() -> Failure {
    Failure::overloaded("this node is busy with long scripts; not executed")
}

pub(super) fn request_too_large() -> Failure {
    Failure::new(format!(
        "ERR the keys and values are over {REQUEST_BYTES_MAX} bytes together"
    ))
}
