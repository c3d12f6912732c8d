//! Runs reads on the connection's task, if they are small and their data is in memory.
//!
//! A read that nothing is in flight before, and that has the view of its pass, is answered while it
//! is parsed: it gets no reply slot and no place in the lane. Any other read comes here when the
//! lane has its view. What fails here runs on a thread that may block.

use std::sync::Arc;

use bytes::BytesMut;
use kelp_raft::shard::SlotGuard;
use kelp_raft::{CachedRequest, NotCached, StateView};
use kelp_redis::acl::Rights;
use kelp_redis::{Lookups, Outcome, Overlay, Request, Settings};
use kelp_wire::{RespArguments, RespVersion};

use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::run::parts::{TURN_WORK_MAX, TimeSlice};

/// The work that a read which has failed here counts as, unless it has used its whole budget.
const FAILED_WORK: u64 = TURN_WORK_MAX / 16;

/// An idle connection keeps the buffers of a command up to this size.
const KEPT_BYTES_MAX: usize = 256;

const KEPT_ARGUMENT_COUNT_MAX: usize = 8;

/// The step between the seeds of a connection. It is odd and large, so that those of different
/// connections, which start at consecutive numbers, do not meet.
const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// What the reads of one connection share, so that none allocates or writes to shared memory.
pub(crate) struct CachedReads {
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
    /// Those of the last request. They count if its outcome becomes the reply.
    pub(crate) lookups: Lookups,
}

/// Where a request runs. See [`CachedRequest`].
#[derive(Clone, Copy)]
pub(crate) struct Site<'a> {
    pub(crate) view: &'a StateView,
    /// The reply slot of its command.
    pub(crate) slot: u64,
    pub(crate) database: u8,
    pub(crate) trial: Option<(Settings, &'a SlotGuard)>,
}

impl CachedReads {
    pub(crate) fn new(context: &RedisContext) -> Self {
        Self {
            request: Request::command(Vec::new(), RespVersion::default()),
            buffer: BytesMut::new(),
            overlay: None,
            seed: context.next_seed(),
            rights: None,
            failed: None,
            lookups: Lookups::default(),
        }
    }

    #[inline]
    pub(crate) fn end_pass(&mut self) {
        self.overlay = None;
    }

    /// Runs a request with the rights of the connection's user. `None` is the loaded one.
    pub(crate) fn execute(
        &mut self,
        site: Site<'_>,
        login: &Login,
        time_slice: &mut TimeSlice,
        request: Option<&Request>,
    ) -> Result<Outcome, NotCached> {
        if let Some((_, failure)) = self.failed.filter(|(slot, _)| *slot == site.slot) {
            return Err(failure);
        }
        let rights = &login.gate.user().ok_or(NotCached::MayBlock)?.rights;
        let are_all = match &self.rights {
            Some((known, are_all)) if Arc::ptr_eq(known, rights) => *are_all,
            _ => self.rights.insert((Arc::clone(rights), rights.are_all())).1,
        };
        self.seed = self.seed.wrapping_add(SEED_STEP);
        let call = CachedRequest {
            database: site.database,
            request: request.unwrap_or(&self.request),
            seed: self.seed,
            rights: (!are_all).then_some(&**rights),
            trial: site.trial,
        };
        let overlay = self.overlay.get_or_insert_default();
        let (result, lookups) = Lookups::of(|| site.view.execute_cached(call, overlay));
        self.lookups = lookups;
        time_slice.add(match &result {
            Ok(outcome) => outcome.work,
            Err(NotCached::MayBlock) => FAILED_WORK,
            Err(NotCached::TooLong) => TURN_WORK_MAX,
        });
        if let Err(failure) = result {
            self.failed = Some((site.slot, failure));
        }
        result
    }

    /// Makes `arguments` the request that [`CachedReads::execute`] runs if it is given none.
    pub(crate) fn load(
        &mut self,
        arguments: RespArguments<'_>,
        bytes: usize,
        version: RespVersion,
    ) {
        self.request.version = version;
        // This reuses the memory, because the arguments of the last command were dropped.
        self.buffer.reserve(bytes);
        let copies = arguments.from(0).map(|argument| {
            self.buffer.extend_from_slice(argument);
            self.buffer.split().freeze()
        });
        self.request.commands[0].extend(copies);
    }

    /// Drops the arguments of a command that had `bytes`.
    pub(crate) fn unload(&mut self, bytes: usize) {
        let arguments = &mut self.request.commands[0];
        arguments.clear();
        arguments.shrink_to(KEPT_ARGUMENT_COUNT_MAX);
        if bytes > KEPT_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
    }
}
