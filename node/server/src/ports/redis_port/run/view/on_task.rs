//! Answers reads on the connection's task, if they are small and their data is in memory.
//!
//! A read that nothing is in flight before, and that has the view of its pass, is answered while it
//! is parsed: it gets no reply slot and no place in the lane. Any other read comes here when the
//! lane has its view.

use std::sync::Arc;

use bytes::BytesMut;
use kelp_redis::command::Command;
use kelp_redis::route::Route;
use kelp_redis::table::Flag;
use kelp_redis::{Lookups, Reply, Request};
use kelp_state::{NotCached, StateError, StateView};
use kelp_wire::RespEncoder;

use super::cached_reads::Site;
use super::{View, served};
use crate::observe::{CommandResult, RequestKind};
use crate::ports::connections::disk_read::ReadClass;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::input_pass::{FindView, InputPass, TURN_WORK_MAX, TimeSlice};
use crate::ports::redis_port::plan::Reading;
use crate::ports::redis_port::read::{Access, Read, ScanJob, cached_value};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::replies::recorder::Finished;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::incoming::Incoming;

/// The work of a GET besides its reply, as its handler would be charged.
const GET_WORK: u64 = 400;

/// What has become of a read on the connection's task.
pub(super) enum Attempt {
    Answered(Next),
    /// It has met a key whose deadline has passed.
    Overdue,
    NeedsThread(ReadClass),
}

impl View {
    /// Returns whether it has answered a read without a reply slot. If not, nothing has happened.
    #[inline]
    pub(crate) fn answer_while_parsed(
        &mut self,
        connection: &mut Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
        reading: Reading,
        incoming: &Incoming<'_, '_>,
    ) -> bool {
        let is_answered = match reading {
            Reading::Get => {
                needs_no_slot(connection, replies, pass)
                    && append_value(connection, replies, pass, incoming.arguments.first())
            }
            Reading::Handler => self.append_reply(connection, replies, pass, incoming),
            Reading::Size | Reading::Keys | Reading::Scan => false,
        };
        if is_answered {
            count_answered(&connection.context, replies, pass, incoming.command);
        }
        is_answered
    }

    /// Tries a read that has its view and has passed its checks. A GET that needs its handler becomes
    /// a request.
    #[inline]
    pub(super) fn answer(
        &mut self,
        login: &Login,
        replies: &mut Replies,
        time_slice: &mut TimeSlice,
        meta: &CommandMeta,
        read: &mut Read,
        view: &StateView,
    ) -> Attempt {
        match read {
            Read::Get(database, key) => {
                if let Some(reply) = cached_value(view, *database, key)
                    && replies.has_memory_for(&reply)
                {
                    replies.recorder.activity.lookups +=
                        Lookups::one(!matches!(reply, Reply::Null));
                    return Attempt::Answered(Next::Reply(reply));
                }
                let call = Arc::new(Call {
                    database: *database,
                    request: Request::command(
                        vec!["get".into(), std::mem::take(key)],
                        meta.version,
                    ),
                    credential: login.gate.actor().credential,
                    number: None,
                });
                let attempt = self.answer_request(login, replies, time_slice, meta, &call, view);
                *read = Read::Request(call);
                attempt
            }
            Read::Request(call) => {
                self.answer_request(login, replies, time_slice, meta, call, view)
            }
            Read::Scan(database, job) => answer_scan(login, replies, meta, *database, job, view),
            Read::Keys(..) => Attempt::NeedsThread(ReadClass::Walk),
            Read::Size(_) => Attempt::NeedsThread(ReadClass::Unknown),
        }
    }

    /// Like [`append_value`], with the command's handler.
    #[inline(never)]
    fn append_reply(
        &mut self,
        connection: &mut Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
        incoming: &Incoming<'_, '_>,
    ) -> bool {
        // A longer command would exceed the budget, and is not worth a copy.
        let is_short = (incoming.bytes as u64) < TURN_WORK_MAX / 8;
        if !(is_short
            && incoming.command.has(Flag::ReadOnly)
            && needs_no_slot(connection, replies, pass))
        {
            return false;
        }
        let Some(view) = &pass.view else {
            return false;
        };
        let site = Site {
            view,
            slot: replies.slots.next_reply(),
            database: connection.database,
            trial: None,
        };
        let arguments = self.loaded.load(incoming.arguments, incoming.bytes);
        let is_appended = self.cached_reads.append_reply(
            &site,
            (incoming.command, arguments, connection.version),
            &connection.login,
            &mut pass.time_slice,
            replies,
        );
        self.loaded.unload(incoming.bytes);
        is_appended
    }

    fn answer_request(
        &mut self,
        login: &Login,
        replies: &mut Replies,
        time_slice: &mut TimeSlice,
        meta: &CommandMeta,
        call: &Call,
        view: &StateView,
    ) -> Attempt {
        let site = Site {
            view,
            slot: meta.slot,
            database: call.database,
            trial: None,
        };
        // The next reply is encoded straight into the output.
        if meta.slot == replies.slots.next_reply()
            && !replies.slots.is_silent(meta.slot)
            && let Some(command) = meta.command
            && command.route == Route::View
            && command.has(Flag::ReadOnly)
            && self.cached_reads.append_reply(
                &site,
                (command, &call.request.commands[0], meta.version),
                login,
                time_slice,
                replies,
            )
        {
            return Attempt::Answered(Next::Finish);
        }
        match self
            .cached_reads
            .execute(site, login, time_slice, &call.request)
        {
            Ok(outcome) if outcome.saw_overdue => Attempt::Overdue,
            Ok(outcome) if replies.has_memory_for(&outcome.reply) => {
                replies.recorder.activity.lookups += self.cached_reads.lookups;
                Attempt::Answered(Next::Reply(outcome.reply))
            }
            Err(NotCached::TooLong) if !meta.command.is_some_and(Command::is_get) => {
                Attempt::NeedsThread(ReadClass::Long)
            }
            _ => Attempt::NeedsThread(ReadClass::Unknown),
        }
    }
}

fn answer_scan(
    login: &Login,
    replies: &Replies,
    meta: &CommandMeta,
    database: u8,
    job: &ScanJob,
    view: &StateView,
) -> Attempt {
    let (rights, mut reply) = (login.checked_rights(), BytesMut::new());
    let mut encoder = RespEncoder::new(&mut reply, meta.version);
    let result = job.serve(database, view, rights, Access::Memory, &mut encoder);
    match result.transpose() {
        Some(Err(StateError::Overdue)) => Attempt::Overdue,
        Some(result) if reply.len() <= replies.memory.reply_bytes_free() => {
            Attempt::Answered(served(result.map(|status| ServedRead { status, reply })))
        }
        _ => Attempt::NeedsThread(ReadClass::Unknown),
    }
}

/// Appends the reply to a GET to the output, and returns true, if its value is in memory.
#[inline]
fn append_value(
    connection: &Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    key: &[u8],
) -> bool {
    let (view, database) = (pass.view.as_ref(), connection.database);
    let Some(reply) = view.and_then(|view| cached_value(view, database, key)) else {
        return false;
    };
    pass.time_slice.add(GET_WORK);
    if !replies.has_memory_for(&reply) {
        return false;
    }
    replies.recorder.activity.lookups += Lookups::one(!matches!(reply, Reply::Null));
    reply.encode_into(connection.version, &mut replies.memory.output.bytes);
    true
}

/// Whether a read needs no reply slot: for its order, for CLIENT REPLY or for SLOWLOG.
#[inline]
fn needs_no_slot(connection: &mut Connection, replies: &mut Replies, pass: &mut InputPass) -> bool {
    replies.slots.len() == 0
        && replies.slots.is_on()
        && replies.memory.may_serve()
        && !pass.facts(&connection.context).is_observed
        && take_view(connection, replies, pass, |own| {
            own.view_without_round(true)
        })
}

/// Gives the pass a view, if it needs no round for that. Returns whether the pass has one, on which
/// the rights and slots that were checked still hold.
#[inline]
pub(super) fn take_view(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    find: FindView,
) -> bool {
    // A view must be newer than the registration of the keys that a client tracks.
    !connection.recipient.tracking.is_on()
        && (pass.view.is_some() || take_new_view(connection, replies, pass, find))
}

#[inline(never)]
fn take_new_view(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    find: FindView,
) -> bool {
    let has_slots = pass.take_view(connection, find);
    // Later commands use the view too, so the table is followed even if the slots have changed.
    pass.view.is_some() && !connection.follow_table(replies) && has_slots
}

/// Accounts for a read that has no slot, and whose reply is in the output.
#[inline]
fn count_answered(
    context: &RedisContext,
    replies: &mut Replies,
    pass: &mut InputPass,
    command: &'static Command,
) {
    let started = pass.now(context);
    replies.slots.skip();
    pass.note_answered(command);
    let finished = Finished {
        command: Some(command.index),
        kind: RequestKind::Read,
        result: CommandResult::Success,
        started,
    };
    replies.recorder.count(context, finished);
}
