//! Serves reads from their views, in one of two ways:
//!
//! ```text
//! on_task:    on the connection's task, if the read is small and its data is in memory
//! on_thread:  otherwise, on a thread that may block
//! ```
//!
//! Keys expire by the replicated clock, which moves only with log entries. A read that meets a key
//! whose deadline has passed since the last entry returns to the lane, which advances that clock and
//! has it served again (docs/adr/0090).

mod cached_reads;
mod on_task;
mod on_thread;
pub(crate) mod scan;
mod scripts;

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::acl::{Action, KeyAccess};
use kelp_redis::cluster::SLOT_COUNT;
use kelp_state::shard::{Coverage, Target};
use kelp_state::{StateError, StateView};

use super::Next;
use super::log::only_key;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::input_pass::TimeSlice;
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::ports::redis_port::plan::Reading;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::CommandLane;
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::shard::check_read;

use cached_reads::{CachedReads, LoadedArguments};
use on_task::Attempt;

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

    #[inline]
    pub(crate) fn end_pass(&mut self) {
        self.cached_reads.end_pass();
    }

    /// Takes the read that the lane has just returned.
    #[inline]
    pub(crate) fn serve(
        &mut self,
        connection: &Connection,
        lane: &mut CommandLane,
        replies: &mut Replies,
        time_slice: &mut TimeSlice,
        (meta, mut read, view): (CommandMeta, Read, Arc<StateView>),
    ) -> Next {
        if let Err(failure) = check_rights(&connection.login, &meta, &read) {
            return Next::Refuse(failure);
        }
        if let Err(target) = check_served(connection, &mut read) {
            return Next::Refuse(target.into());
        }
        match self.answer(
            &connection.login,
            replies,
            time_slice,
            &meta,
            &mut read,
            &view,
        ) {
            Attempt::Answered(next) => return next,
            Attempt::Overdue => lane.repeat_later(meta, read, &view),
            Attempt::NeedsThread(class) => {
                on_thread::start(lane, connection, class, (meta, read, view));
            }
        }
        Next::Pending
    }
}

/// Starts a read that was not answered while it was parsed.
#[inline]
pub(crate) fn start(
    connection: &Connection,
    reading: Reading,
    arguments: &mut Arguments<'_>,
) -> Next {
    let database = connection.database;
    Next::Read(match reading {
        Reading::Get => Read::Get(database, Bytes::copy_from_slice(arguments.first())),
        Reading::Handler => Read::Request(connection.single_call(arguments.take_words())),
        Reading::Size => Read::Size(database),
        Reading::Keys => Read::Keys(database, arguments.words()[1].clone().into()),
        Reading::Scan => return scan::scan(connection, arguments.words()),
    })
}

/// Lets a read wait in the lane for a view.
pub(crate) fn enqueue(
    connection: &Connection,
    lane: &mut CommandLane,
    meta: &CommandMeta,
    read: Read,
) {
    let deadline = meta.started + connection.context.outage.time_max(DEADLINE);
    lane.read_in_group(*meta, deadline, read, |read| footprint_of_read(meta, read));
}

pub(crate) fn served(result: Result<ServedRead, StateError>) -> Next {
    match result {
        Ok(served) => match Shortage::of(&served) {
            Some(shortage) => Next::Refuse(shortage_failure(shortage)),
            None => Next::Reserved(served.reply),
        },
        Err(error) => Next::Refuse(Failure::of_read(&error)),
    }
}

/// Checks the rights again, for a read that has its view. A request checks itself when it is executed.
#[inline]
fn check_rights(login: &Login, meta: &CommandMeta, read: &Read) -> Result<()> {
    login.check_again(|rights| match (read, meta.command) {
        (Read::Get(database, key), _) => {
            rights.check_key(Action::Get, *database, key, KeyAccess::Read)
        }
        (Read::Request(_), _) | (_, None) => Ok(()),
        (
            Read::Keys(database, _) | Read::Size(database) | Read::Scan(database, _),
            Some(command),
        ) => rights.check_in(*database, command, &[]),
    })
}

/// Checks the slots of a read that has its view.
#[inline]
fn check_served(connection: &Connection, read: &mut Read) -> Result<(), Target> {
    check_read(&connection.context.replica().raft, |served| match read {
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
            served.check_database(*database, connection.coverage())
        }
    })
}

/// The keys that decide the reply to a read.
pub(crate) fn footprint_of_read(meta: &CommandMeta, read: &Read) -> Footprint {
    match read {
        Read::Get(database, key) => Footprint::of_key(*database, key),
        Read::Request(call) => only_key(meta, call).map_or(Footprint::Everything, |key| {
            Footprint::of_key(call.database, key)
        }),
        Read::Size(_) | Read::Keys(..) | Read::Scan(..) => Footprint::Everything,
    }
}
