//! Runs reads on the connection's task, if they are small and their data is in memory.
//!
//! A read that nothing is in flight before, and that has the view of its pass, is answered while it
//! is parsed: it gets no reply slot and no place in the lane. Any other read comes here when the
//! lane has its view. What fails here runs on a thread that may block.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_raft::shard::SlotGuard;
use kelp_raft::{CachedRequest, NotCached, StateView};
use kelp_redis::acl::Rights;
use kelp_redis::command::Command;
use kelp_redis::route::Route;
use kelp_redis::table::Flag;
use kelp_redis::{Lookups, Outcome, Overlay, Reply, Request, Settings, arguments};
use kelp_wire::{RespArguments, RespVersion};

use super::Session;
use super::login::Login;
use super::touch::touches;
use super::upgrade::upgrade_refusal;
use crate::ports::redis_port::RedisContext;

/// The work after which other connections get a turn: a millisecond or two.
const TURN_WORK_MAX: u64 = 512 << 10;

/// The work that a read which has failed here counts as, unless it has used its whole budget.
const FAILED_WORK: u64 = TURN_WORK_MAX / 16;

/// An idle connection keeps the buffers of a command up to this size.
const KEPT_BYTES_MAX: usize = 256;
const KEPT_ARGUMENT_COUNT_MAX: usize = 8;

/// The step between the seeds of a connection. It is odd and large, so that those of different
/// connections, which start at consecutive numbers, do not meet.
const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// What the reads of one connection share, so that none allocates or writes to shared memory.
pub(super) struct CachedReads {
    /// The command that is answered while it is parsed. It has no arguments otherwise.
    request: Request,
    /// The bytes of those arguments.
    buffer: BytesMut,
    /// Empty, and dropped with the pass, because it remembers each script.
    overlay: Option<Overlay>,
    seed: u64,
    /// The rights of the last read, and whether they allow everything.
    rights: Option<(Arc<Rights>, bool)>,
    /// The slot of the last command that has failed here, so that it is not tried again.
    failed: Option<(u64, NotCached)>,
    /// The work since the connection's task last let others run.
    turn_work: u64,
    /// Those of the last request. They count if its outcome becomes the reply.
    pub(super) lookups: Lookups,
}

/// Where a request runs. See [`CachedRequest`].
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) view: &'a StateView,
    /// The reply slot of its command.
    pub(super) slot: u64,
    pub(super) database: u8,
    pub(super) trial: Option<(Settings, &'a SlotGuard)>,
}

impl CachedReads {
    pub(super) fn new(context: &RedisContext) -> Self {
        Self {
            request: Request::command(Vec::new(), RespVersion::default()),
            buffer: BytesMut::new(),
            overlay: None,
            seed: context.next_seed(),
            rights: None,
            failed: None,
            turn_work: 0,
            lookups: Lookups::default(),
        }
    }

    pub(super) fn end_pass(&mut self) {
        self.overlay = None;
    }

    pub(super) fn begin_turn(&mut self) {
        self.turn_work = 0;
    }

    pub(super) fn has_used_turn(&self) -> bool {
        self.turn_work >= TURN_WORK_MAX
    }

    pub(super) fn add_work(&mut self, work: u64) {
        self.turn_work += work;
    }

    /// Runs a request with the rights of the connection's user. `None` is the loaded one.
    pub(super) fn execute(
        &mut self,
        place: Place<'_>,
        login: &Login,
        request: Option<&Request>,
    ) -> Result<Outcome, NotCached> {
        if let Some((_, failure)) = self.failed.filter(|(slot, _)| *slot == place.slot) {
            return Err(failure);
        }
        let rights = &login.gate.user().ok_or(NotCached::MayBlock)?.rights;
        let are_all = match &self.rights {
            Some((known, are_all)) if Arc::ptr_eq(known, rights) => *are_all,
            _ => self.rights.insert((Arc::clone(rights), rights.are_all())).1,
        };
        self.seed = self.seed.wrapping_add(SEED_STEP);
        let call = CachedRequest {
            database: place.database,
            request: request.unwrap_or(&self.request),
            seed: self.seed,
            rights: (!are_all).then_some(&**rights),
            trial: place.trial,
        };
        let overlay = self.overlay.get_or_insert_default();
        let (result, lookups) = Lookups::of(|| place.view.execute_cached(call, overlay));
        self.lookups = lookups;
        self.add_work(match &result {
            Ok(outcome) => outcome.work,
            Err(NotCached::MayBlock) => FAILED_WORK,
            Err(NotCached::TooLong) => TURN_WORK_MAX,
        });
        if let Err(failure) = result {
            self.failed = Some((place.slot, failure));
        }
        result
    }

    /// Makes `arguments` the request that [`CachedReads::execute`] runs if it is given none.
    fn load(&mut self, arguments: RespArguments<'_>, bytes: usize, version: RespVersion) {
        self.request.version = version;
        // This reuses the memory, because the arguments of the last command were dropped.
        self.buffer.reserve(bytes);
        let copies = arguments.from(0).map(|argument| {
            self.buffer.extend_from_slice(argument);
            self.buffer.split().freeze()
        });
        self.request.commands[0].extend(copies);
    }

    fn arguments(&self) -> &[Bytes] {
        &self.request.commands[0]
    }

    /// Drops the arguments of a command that had `bytes`.
    fn unload(&mut self, bytes: usize) {
        let arguments = &mut self.request.commands[0];
        arguments.clear();
        arguments.shrink_to(KEPT_ARGUMENT_COUNT_MAX);
        if bytes > KEPT_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
    }
}

impl Session {
    /// Like [`Session::get_directly`], for the other reads of a plain connection. `bytes` is the
    /// length of the command, which has passed the check of rights.
    pub(super) fn read_directly(
        &mut self,
        command: &'static Command,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Option<()> {
        // A longer command would exceed the budget, and is not worth a copy.
        let is_short = (bytes as u64) < TURN_WORK_MAX / 8;
        if !is_short || !is_read(command, arguments) || !self.may_answer_directly() {
            return None;
        }
        self.cached_reads.load(arguments, bytes, self.version);
        let answered = self.answer_loaded(command);
        self.cached_reads.unload(bytes);
        answered
    }

    fn answer_loaded(&mut self, command: &'static Command) -> Option<()> {
        if upgrade_refusal(&self.context, command, self.cached_reads.arguments()).is_some() {
            return None;
        }
        let place = Place {
            view: self.pass.view()?,
            slot: self.replies.next_reply(),
            database: self.database,
            trial: None,
        };
        let outcome = self.cached_reads.execute(place, &self.login, None).ok()?;
        // An error takes the usual way, on which it is counted.
        if outcome.saw_overdue || matches!(outcome.reply, Reply::Error(_)) {
            return None;
        }
        self.answer_directly(command, &outcome.reply)?;
        self.recorder.activity.lookups += self.cached_reads.lookups;
        if touches(command, self.settings(), &self.client) {
            for key in command.keys_of(self.cached_reads.arguments()) {
                self.context.registry().samples.add(self.database, key);
            }
        }
        Some(())
    }
}

/// Whether this call of the command only runs its handler on a view, and counts as a read.
fn is_read(command: &Command, arguments: RespArguments<'_>) -> bool {
    let is_on_view = match command.route {
        Route::View => true,
        Route::BlockingIfAsked => !arguments.from(1).any(|it| arguments::is(it, "block")),
        _ => false,
    };
    is_on_view && command.has(Flag::ReadOnly)
}
