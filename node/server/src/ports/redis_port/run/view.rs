//! Serves reads from their views: from memory if possible, otherwise on a thread that may block.
//!
//! Keys expire by the replicated clock, which moves only with log entries. A read that meets a key
//! whose deadline has passed since the last entry returns to the lane, which advances that clock and
//! has it served again (docs/adr/0090).

mod cached_reads;
pub(crate) mod scan;
mod scripts;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::acl::{Action, KeyAccess, Rights};
use kelp_redis::cluster::SLOT_COUNT;
use kelp_redis::command::Command;
use kelp_redis::route::Route;
use kelp_redis::table::Flag;
use kelp_redis::{Lookups, Reply, Request};
use kelp_state::shard::{Coverage, Target};
use kelp_state::{NotCached, StateError, StateView};
use kelp_wire::{RespEncoder, Status};

use super::incoming::Incoming;
use super::log::only_key;
use super::parts::{Parts, TURN_WORK_MAX};
use crate::observe::{CommandResult, RequestKind};
use crate::ports::connections::disk_read::{ReadClass, ReadLimit, Shortage};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::key_count::KeyCount;
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::plan::Reading;
use crate::ports::redis_port::read::{Access, Read, ScanJob, cached_value, keys};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::replies::recorder::Finished;
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::shard::check_read;

use cached_reads::{CachedReads, LoadedArguments, Site};

/// The work of a GET besides its reply, as its handler would be charged.
const GET_WORK: u64 = 400;

pub(crate) struct View {
    cached_reads: CachedReads,
    loaded: LoadedArguments,
}

impl View {
    pub(crate) fn new(context: &RedisContext) -> Self {
        Self {
            cached_reads: CachedReads::new(context),
            loaded: LoadedArguments::default(),
        }
    }

    /// Answers a read at once if it can, and otherwise lets it wait in the lane for a view.
    #[inline]
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        reading: Reading,
        incoming: &mut Incoming<'_, '_>,
    ) {
        let answered = match reading {
            Reading::Get => get_directly(parts, incoming),
            Reading::Handler => self.read_directly(parts, incoming),
            Reading::Size | Reading::Keys | Reading::Scan => None,
        };
        if answered.is_none() {
            wait_for_view(parts, reading, incoming);
        }
    }

    #[inline]
    pub(crate) fn end_pass(&mut self) {
        self.cached_reads.end_pass();
    }

    /// The read that all other replies wait for is served even if those fill the memory.
    #[inline(never)]
    pub(crate) fn serve_ready(&mut self, parts: &mut Parts) {
        while let Some(next) = parts.lane.peek_ready()
            && !parts.time_slice.is_used()
            && (parts.replies.memory.may_serve()
                || (next.slot == parts.replies.slots.next_reply()
                    && parts.replies.memory.output.is_empty()))
            && let Some((mark, read, view)) = parts.lane.next_ready()
        {
            self.serve(parts, mark, read, view);
        }
    }

    /// Like [`get_directly`], with the command's handler.
    #[inline(never)]
    fn read_directly(&mut self, parts: &mut Parts, incoming: &Incoming<'_, '_>) -> Option<()> {
        // A longer command would exceed the budget, and is not worth a copy.
        let is_short = (incoming.bytes as u64) < TURN_WORK_MAX / 8;
        (is_short && incoming.command.has(Flag::ReadOnly) && may_answer_directly(parts))
            .then_some(())?;
        let site = Site {
            view: parts.pass.view()?,
            slot: parts.replies.slots.next_reply(),
            database: parts.connection.database,
            trial: None,
        };
        let arguments = self.loaded.load(incoming.arguments, incoming.bytes);
        let answered = self.cached_reads.answer(
            &site,
            (incoming.command, arguments, parts.connection.version),
            &parts.connection.login,
            &mut parts.time_slice,
            &mut parts.replies,
        );
        self.loaded.unload(incoming.bytes);
        answered.map(|()| count_answered(parts, incoming.command))
    }

    /// Like [`View::read_directly`], for a single read that has a slot, if its reply is the next.
    fn answer_next(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        site: &Site<'_>,
        request: &Request,
    ) -> Option<()> {
        let slots = &parts.replies.slots;
        (mark.slot == slots.next_reply() && !slots.is_silent(mark.slot)).then_some(())?;
        let command = mark
            .command
            .filter(|command| command.route == Route::View && command.has(Flag::ReadOnly))?;
        let read = (command, &request.commands[0][..], mark.version);
        self.cached_reads.answer(
            site,
            read,
            &parts.connection.login,
            &mut parts.time_slice,
            &mut parts.replies,
        )?;
        parts.answer_copy(mark, &[]);
        Some(())
    }

    fn serve(&mut self, parts: &mut Parts, mark: Mark, mut read: Read, view: Arc<StateView>) {
        // A request checks itself when it is executed.
        let allowed = parts
            .connection
            .login
            .check_again(|rights| match (&read, mark.command) {
                (Read::Get(database, key), _) => {
                    rights.check_key(Action::Get, *database, key, KeyAccess::Read)
                }
                (Read::Request(_), _) | (_, None) => Ok(()),
                (
                    Read::Keys(database, _) | Read::Size(database) | Read::Scan(database, _),
                    Some(command),
                ) => rights.check_in(*database, command, &[]),
            });
        if let Err(error) = allowed {
            return parts.refuse(mark, error);
        }
        if let Err(target) = check_served(parts, &mut read) {
            return parts.refuse(mark, target.into());
        }
        if let Read::Get(database, key) = &read
            && let Some(reply) = cached_value(&view, *database, key)
            && parts.replies.has_memory_for(&reply)
        {
            parts.replies.recorder.activity.lookups += Lookups::one(!matches!(reply, Reply::Null));
            return parts.answer(mark, Ok(reply));
        }
        match read {
            Read::Get(database, key) => {
                let call = Call {
                    database,
                    request: Request::command(vec!["get".into(), key], mark.version),
                    credential: parts.connection.login.gate.actor().credential,
                    number: None,
                };
                self.serve_request(parts, mark, Arc::new(call), view);
            }
            Read::Request(call) => self.serve_request(parts, mark, call, view),
            Read::Keys(database, ref pattern) => {
                let (rights, pattern) = (checked_rights(parts), pattern.clone());
                let list = move |view: &StateView, out: &mut BytesMut, limit| {
                    let found = keys(view, &rights, (database, None), &pattern, limit)?;
                    Ok(found.map(|found| {
                        *out = found.encode(mark.version);
                        Status::Ok
                    }))
                };
                let ready = (mark, read, view);
                parts.lane.read_from_disk(ReadClass::Walk, ready, list);
            }
            Read::Size(database) => {
                let count = KeyCount::new(&parts.context.port, checked_rights(parts), database);
                let count = move |view: &StateView, out: &mut BytesMut, _| {
                    *out = count.reply(view)?.encode(mark.version);
                    Ok(Some(Status::Ok))
                };
                let ready = (mark, read, view);
                parts.lane.read_from_disk(ReadClass::Unknown, ready, count);
            }
            Read::Scan(database, job) => serve_scan(parts, mark, database, job, view),
        }
    }

    fn serve_request(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        call: Arc<Call>,
        view: Arc<StateView>,
    ) {
        let site = Site {
            view: &view,
            slot: mark.slot,
            database: call.database,
            trial: None,
        };
        if self
            .answer_next(parts, mark, &site, &call.request)
            .is_some()
        {
            return;
        }
        let cached = self.cached_reads.execute(
            site,
            &parts.connection.login,
            &mut parts.time_slice,
            &call.request,
        );
        let is_long = matches!(cached, Err(NotCached::TooLong));
        match cached {
            Ok(outcome) if outcome.saw_overdue => {
                return parts.lane.repeat_later(mark, Read::Request(call), &view);
            }
            Ok(outcome) if parts.replies.has_memory_for(&outcome.reply) => {
                parts.replies.recorder.activity.lookups += self.cached_reads.lookups;
                return parts.answer(mark, Ok(outcome.reply));
            }
            _ => {}
        }
        let (seed, rights) = (parts.context.next_seed(), checked_rights(parts));
        let is_get = mark.command.is_some_and(Command::is_get);
        let class = if is_long && !is_get {
            ReadClass::Long
        } else {
            ReadClass::Unknown
        };
        let metrics = Arc::clone(&parts.context.metrics);
        let ready = (mark, Read::Request(Arc::clone(&call)), view);
        parts
            .lane
            .read_from_disk(class, ready, move |view, out, mut limit| {
                if is_get {
                    // It reads one value, and a second try would read that again.
                    limit.work_max = ReadLimit::NONE.work_max;
                }
                let view = view.redis(seed)?.with_rights(&rights);
                let (outcome, lookups) =
                    Lookups::of(|| limit.execute(view, call.database, &call.request));
                let Some(outcome) = outcome? else {
                    return Ok(None);
                };
                metrics.activity.add_lookups(lookups);
                *out = outcome.reply.encode(mark.version);
                Ok(Some(Status::Ok))
            });
    }
}

fn serve_scan(
    parts: &mut Parts,
    mark: Mark,
    database: u8,
    job: Box<ScanJob>,
    view: Arc<StateView>,
) {
    let rights = checked_rights(parts);
    let serve = move |job: &ScanJob, view: &StateView, access, out: &mut BytesMut| {
        let mut encoder = RespEncoder::new(out, mark.version);
        job.serve(database, view, &rights, access, &mut encoder)
    };
    let mut reply = BytesMut::new();
    match serve(&job, &view, Access::Memory, &mut reply).transpose() {
        Some(Err(StateError::Overdue)) => {
            parts
                .lane
                .repeat_later(mark, Read::Scan(database, job), &view);
        }
        Some(result) if reply.len() <= parts.replies.memory.reply_bytes_free() => {
            served(
                parts,
                mark,
                result.map(|status| ServedRead { status, reply }),
            );
        }
        _ => parts.lane.read_from_disk(
            ReadClass::Unknown,
            (mark, Read::Scan(database, job.clone()), view),
            move |view, out, _| serve(&job, view, Access::Disk, out),
        ),
    }
}

pub(crate) fn read(parts: &mut Parts, mark: Mark, read: Read) {
    let deadline = mark.started + parts.context.outage.time_max(DEADLINE);
    let footprint = |read: &Read| footprint_of_read(mark, read);
    parts.lane.read_in_group(mark, deadline, read, footprint);
}

pub(crate) fn served(parts: &mut Parts, mark: Mark, result: Result<ServedRead, StateError>) {
    match result {
        Ok(served) => match Shortage::of(&served) {
            Some(shortage) => parts.refuse(mark, shortage_failure(shortage)),
            None => parts.answer_reserved(mark, served.reply),
        },
        Err(error) => parts.refuse(mark, Failure::of_read(&error)),
    }
}

/// The rights for a read that has passed its check.
fn checked_rights(parts: &Parts) -> Arc<Rights> {
    let user = parts
        .connection
        .login
        .gate
        .user()
        .expect("the check has found a user");
    Arc::clone(&user.rights)
}

#[inline(never)]
fn wait_for_view(parts: &mut Parts, reading: Reading, incoming: &mut Incoming<'_, '_>) {
    let (mark, database) = (incoming.open(parts), parts.connection.database);
    let arguments = &mut *incoming.arguments;
    let job = match reading {
        Reading::Get => Read::Get(database, Bytes::copy_from_slice(arguments.first())),
        Reading::Handler => Read::Request(parts.connection.single_call(arguments.take_words())),
        Reading::Size => Read::Size(database),
        Reading::Keys => Read::Keys(database, arguments.words()[1].clone().into()),
        Reading::Scan => return scan::scan(parts, mark, arguments.words()),
    };
    read(parts, mark, job);
}

/// Answers a GET while it is parsed, if its value is in memory. Otherwise, and on errors, it does
/// nothing and returns `None`.
#[inline]
fn get_directly(parts: &mut Parts, incoming: &Incoming<'_, '_>) -> Option<()> {
    may_answer_directly(parts).then_some(())?;
    let reply = cached_value(
        parts.pass.view()?,
        parts.connection.database,
        incoming.arguments.first(),
    )?;
    parts.time_slice.add(GET_WORK);
    let replies = &mut parts.replies;
    replies.has_memory_for(&reply).then_some(())?;
    replies.recorder.activity.lookups += Lookups::one(!matches!(reply, Reply::Null));
    reply.encode_into(parts.connection.version, &mut replies.memory.output.bytes);
    count_answered(parts, incoming.command);
    Some(())
}

/// Whether a read needs no reply slot: for its order, for CLIENT REPLY or for SLOWLOG.
#[inline]
fn may_answer_directly(parts: &mut Parts) -> bool {
    let Replies { slots, memory, .. } = &parts.replies;
    slots.len() == 0
        && slots.is_on()
        && memory.may_serve()
        && !parts.facts().is_observed
        && take_view(parts)
}

/// Gives the pass a view, if it needs no round for that. Returns whether the pass has one, on which
/// the rights and slots that were checked still hold.
#[inline]
pub(super) fn take_view(parts: &mut Parts) -> bool {
    // A view must be newer than the registration of the keys that a client tracks.
    !parts.connection.recipient.tracking.is_on()
        && (parts.pass.view().is_some() || take_new_view(parts))
}

#[inline(never)]
fn take_new_view(parts: &mut Parts) -> bool {
    let has_slots = parts.pass.take_view(&parts.context);
    // Later commands use the view too, so the table is followed even if the slots have changed.
    parts.pass.view().is_some() && !parts.connection.follow_table(&mut parts.replies) && has_slots
}

/// Accounts for a read that has no slot, and whose reply is in the output.
#[inline]
fn count_answered(parts: &mut Parts, command: &'static Command) {
    let started = parts.now();
    parts.replies.slots.skip();
    parts.pass.note_answered(command);
    let finished = Finished {
        command: Some(command.index),
        kind: RequestKind::Read,
        result: CommandResult::Success,
        started,
    };
    parts.replies.recorder.count(&parts.context, finished);
}

/// Checks a read that has its view.
#[inline]
fn check_served(parts: &Parts, read: &mut Read) -> Result<(), Target> {
    check_read(&parts.context.replica().raft, |served| match read {
        // A listing may have arrived just before the first split was planned.
        _ if served.slots().len() == SLOT_COUNT => Ok(()),
        Read::Get(database, key) => served.check_key(*database, key),
        Read::Request(call) => {
            served.check_request(call.database, &call.request, Coverage::Cluster)
        }
        Read::Size(database) | Read::Keys(database, _) => {
            served.check_database(*database, Coverage::Cluster)
        }
        Read::Scan(database, job) => {
            if let Some(slots) = &mut job.filter.slots {
                slots.end = slots.end.min(served.slots().end);
            }
            served.check_database(*database, parts.connection.coverage())
        }
    })
}

/// The keys that decide the reply to a read.
pub(super) fn footprint_of_read(mark: Mark, read: &Read) -> Footprint {
    match read {
        Read::Get(database, key) => Footprint::of_key(*database, key),
        Read::Request(call) => only_key(mark, call).map_or(Footprint::Everything, |key| {
            Footprint::of_key(call.database, key)
        }),
        Read::Size(_) | Read::Keys(..) | Read::Scan(..) => Footprint::Everything,
    }
}
