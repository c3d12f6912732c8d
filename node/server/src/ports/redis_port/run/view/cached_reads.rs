//! Runs handlers on the connection's task: from memory, with a small budget, and with reused buffers.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::acl::Rights;
use kelp_redis::command::Command;
use kelp_redis::{Lookups, Outcome, Overlay, ReadCall, Reply, Request, Settings};
use kelp_state::shard::SlotGuard;
use kelp_state::{CachedRequest, NotCached, StateView};
use kelp_wire::RespVersion;

use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::input_pass::{TURN_WORK_MAX, TimeSlice};
use crate::ports::redis_port::replies::Replies;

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

/// The arguments of the read that is answered while it is parsed, in the form that handlers take.
#[derive(Default)]
pub(crate) struct LoadedArguments {
    words: Vec<Bytes>,
    /// Their bytes, unless they are in a frozen buffer already.
    buffer: BytesMut,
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

    /// Runs a request with the rights of the connection's user.
    pub(crate) fn execute(
        &mut self,
        site: Site<'_>,
        login: &Login,
        time_slice: &mut TimeSlice,
        request: &Request,
    ) -> Result<Outcome, NotCached> {
        let rights = self.begin(site.slot, login)?;
        let call = CachedRequest {
            database: site.database,
            request,
            seed: self.seed,
            rights,
            trial: site.trial,
        };
        let overlay = self.overlay.get_or_insert_default();
        let (result, lookups) = Lookups::of(|| site.view.execute_cached(call, overlay));
        self.lookups = lookups;
        match &result {
            Ok(outcome) => time_slice.add(outcome.work),
            Err(failure) => self.fail(site.slot, *failure, time_slice),
        }
        result
    }

    /// Appends the reply to a read to the output, where it must be the next, and counts its lookups.
    /// If it returns false, the output is unchanged, and the read needs [`CachedReads::execute`].
    #[inline]
    pub(crate) fn append_reply(
        &mut self,
        site: &Site<'_>,
        (command, arguments, version): (&'static Command, &[Bytes], RespVersion),
        login: &Login,
        time_slice: &mut TimeSlice,
        replies: &mut Replies,
    ) -> bool {
        let Ok(rights) = self.begin(site.slot, login) else {
            return false;
        };
        let call = ReadCall {
            command,
            arguments,
            version,
            rights,
        };
        let overlay = self.overlay.get_or_insert_default();
        let output = &mut replies.memory.output.bytes;
        let start = output.len();
        let (result, lookups) = Lookups::of(|| {
            site.view
                .read_cached((site.database, self.seed), &call, overlay, output)
        });
        let appended_bytes = output.len() - start;
        match &result {
            Ok(Some(outcome)) => {
                time_slice.add(outcome.work);
                if replies.has_memory(outcome.reply.as_ref().map_or(appended_bytes, Reply::bytes)) {
                    if let Some(reply) = &outcome.reply {
                        reply.encode_into(version, &mut replies.memory.output.bytes);
                    }
                    replies.recorder.activity.lookups += lookups;
                    return true;
                }
            }
            // The next try counts the same work.
            Ok(None) => {}
            Err(failure) => self.fail(site.slot, *failure, time_slice),
        }
        replies.memory.output.truncate(start);
        false
    }

    /// Chooses the seed, and returns the rights of the user unless they allow everything.
    #[inline]
    fn begin<'l>(&mut self, slot: u64, login: &'l Login) -> Result<Option<&'l Rights>, NotCached> {
        if let Some((_, failure)) = self.failed.filter(|(failed, _)| *failed == slot) {
            return Err(failure);
        }
        let rights = &login.gate.user().ok_or(NotCached::MayBlock)?.rights;
        let are_all = match &self.rights {
            Some((known, are_all)) if Arc::ptr_eq(known, rights) => *are_all,
            _ => self.rights.insert((Arc::clone(rights), rights.are_all())).1,
        };
        self.seed = self.seed.wrapping_add(SEED_STEP);
        Ok((!are_all).then_some(&**rights))
    }

    fn fail(&mut self, slot: u64, failure: NotCached, time_slice: &mut TimeSlice) {
        self.failed = Some((slot, failure));
        time_slice.add(match failure {
            NotCached::MayBlock => FAILED_WORK,
            NotCached::TooLong => TURN_WORK_MAX,
        });
    }
}

impl LoadedArguments {
    /// Takes those of a command of `bytes`.
    #[inline]
    pub(crate) fn load(&mut self, arguments: &Arguments<'_>, bytes: usize) -> &[Bytes] {
        let sent = arguments.sent.from(0);
        if let Some(frozen) = arguments.frozen {
            self.words.extend(sent.map(|word| frozen.slice_ref(word)));
        } else {
            // This reuses the memory, because the arguments of the last command were dropped.
            self.buffer.reserve(bytes);
            self.words.extend(sent.map(|word| {
                self.buffer.extend_from_slice(word);
                self.buffer.split().freeze()
            }));
        }
        &self.words
    }

    /// Drops the arguments of a command that had `bytes`.
    #[inline]
    pub(crate) fn unload(&mut self, bytes: usize) {
        self.words.clear();
        self.words.shrink_to(KEPT_ARGUMENT_COUNT_MAX);
        if bytes > KEPT_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
    }
}
