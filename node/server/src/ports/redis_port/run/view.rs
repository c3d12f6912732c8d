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

use super::incoming::Incoming;
use super::log::only_key;
use super::parts::Parts;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::plan::Reading;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::shard::check_read;

use on_task::{Attempt, TaskReader};

pub(crate) struct View {
    reader: TaskReader,
}

impl View {
    pub(crate) fn new(context: &RedisContext) -> Self {
        Self {
            reader: TaskReader::new(context),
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
        if !self.reader.answer_while_parsed(parts, reading, incoming) {
            wait_for_view(parts, reading, incoming);
        }
    }

    #[inline]
    pub(crate) fn end_pass(&mut self) {
        self.reader.cached_reads.end_pass();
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

    fn serve(&mut self, parts: &mut Parts, mark: Mark, mut read: Read, view: Arc<StateView>) {
        if let Err(failure) = check_rights(&parts.connection.login, mark, &read) {
            return parts.refuse(mark, failure);
        }
        if let Err(target) = check_served(&parts.connection, &mut read) {
            return parts.refuse(mark, target.into());
        }
        match self.reader.answer(parts, mark, &mut read, &view) {
            Attempt::Answered => {}
            Attempt::Overdue => parts.lane.repeat_later(mark, read, &view),
            Attempt::NeedsThread(class) => {
                on_thread::start(
                    &mut parts.lane,
                    &parts.connection,
                    class,
                    (mark, read, view),
                );
            }
        }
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

/// Checks the rights again, for a read that has its view. A request checks itself when it is executed.
#[inline]
fn check_rights(login: &Login, mark: Mark, read: &Read) -> Result<()> {
    login.check_again(|rights| match (read, mark.command) {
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
pub(super) fn footprint_of_read(mark: Mark, read: &Read) -> Footprint {
    match read {
        Read::Get(database, key) => Footprint::of_key(*database, key),
        Read::Request(call) => only_key(mark, call).map_or(Footprint::Everything, |key| {
            Footprint::of_key(call.database, key)
        }),
        Read::Size(_) | Read::Keys(..) | Read::Scan(..) => Footprint::Everything,
    }
}
