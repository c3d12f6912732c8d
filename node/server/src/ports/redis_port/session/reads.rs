//! Serves reads from their views: from memory if possible, otherwise on a thread that may block.
//!
//! Keys expire by the replicated clock, which moves only with log entries. A read that meets a key
//! whose deadline has passed since the last entry advances that clock and is repeated. Within a
//! pipeline it cannot be, and sees the key until the next sweep.

use std::error::Error;
use std::sync::Arc;

use kelp_raft::{NotCached, StateError, StateView};
use kelp_redis::acl::{Action, KeyAccess, Rights};
use kelp_redis::command::Command;
use kelp_redis::{Lookups, Reply, Request};
use kelp_wire::{RespEncoder, Status};

use super::cached_reads::Place;
use super::{Mark, Session, Wait, requests::footprint_of_read};
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::disk_read::{ReadClass, ReadLimit, Shortage};
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::failure::Failure;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::key_count::KeyCount;
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::ports::redis_port::read::{Access, Read, cached_value, keys};
use crate::ports::redis_port::timeouts::DEADLINE;

/// The status of a read that met an overdue key.
const OVERDUE: Status = Status::NotFound;

impl Session {
    pub(super) fn read(&mut self, mark: Mark, read: Read) {
        let deadline = mark.started + self.context.outage.time_max(DEADLINE);
        let footprint = |read: &Read| footprint_of_read(mark, read);
        self.lane.read_in_group(mark, deadline, read, footprint);
    }

    /// The read that all other replies wait for is served even if those fill the memory.
    pub(super) fn serve_ready(&mut self) {
        while let Some(next) = self.lane.peek_ready()
            && !self.cached_reads.has_used_turn()
            && (self.memory_use.may_serve()
                || (next.slot == self.replies.next_reply() && self.memory_use.output.is_empty()))
            && let Some((mark, read, view)) = self.lane.next_ready()
        {
            self.serve(mark, read, view);
        }
    }

    pub(super) fn served(&mut self, mark: Mark, result: Result<ServedRead, StateError>) {
        let ServedRead { status, reply } = match result {
            Ok(served) => match Shortage::of(&served) {
                Some(shortage) => return self.refuse(mark, shortage_failure(shortage)),
                None => served,
            },
            Err(error) => {
                tracing::error!(
                    error = &error as &dyn Error,
                    "a read failed in the storage engine"
                );
                return self.refuse(mark, Failure::BROKEN_READ);
            }
        };
        if status == OVERDUE
            && let Some(call) = self.replies.take_repeatable(mark.slot)
        {
            let (context, wait) = (Arc::clone(&self.context), Wait::SecondRead);
            let advanced = async move { context.advance_clock().await };
            self.alone(mark, advanced, move |session, ()| {
                session.read(Mark { wait, ..mark }, Read::Request(call));
            });
        } else {
            self.answer_reserved(mark, reply);
        }
    }

    /// Whether a reply from memory may be encoded now. Otherwise it must wait as a disk read does.
    pub(super) fn has_memory_for(&self, reply: &Reply) -> bool {
        let bytes = reply.bytes();
        bytes <= SMALL_REPLY_BYTES || bytes <= self.memory_use.reply_bytes_free()
    }

    fn serve(&mut self, mark: Mark, mut read: Read, view: Arc<StateView>) {
        // A request checks itself when it is executed.
        let allowed = self
            .login
            .check_again(|rights| match (&read, mark.command) {
                (Read::Get(database, key), _) => {
                    rights.check_key(Action::Get, key, KeyAccess::Read)?;
                    rights.check_database(*database)
                }
                (Read::Request(_), _) | (_, None) => Ok(()),
                (
                    Read::Keys(database, _) | Read::Size(database) | Read::Scan(database, _),
                    Some(command),
                ) => rights.check_in(*database, command, &[]),
            });
        if let Err(error) = allowed {
            return self.refuse(mark, error);
        }
        if let Err(target) = self.check_served(&mut read) {
            return self.redirect(mark, target);
        }
        if let Read::Get(database, key) = &read
            && let Some(reply) = cached_value(&view, *database, key)
            && self.has_memory_for(&reply)
        {
            self.recorder.activity.lookups += Lookups::one(!matches!(reply, Reply::Null));
            return self.answer(mark, Ok(reply));
        }
        match read {
            Read::Get(database, key) => {
                let call = Call {
                    database,
                    request: Request::command(vec!["get".into(), key], mark.version),
                    credential: self.login.gate.actor().credential,
                };
                self.serve_request(mark, Arc::new(call), view);
            }
            Read::Request(call) => self.serve_request(mark, call, view),
            Read::Keys(database, pattern) => {
                let rights = self.rights();
                let class = ReadClass::Walk;
                self.lane.read_from_disk_as(class, mark, move |out, limit| {
                    let found = keys(&view, &rights, (database, None), &pattern, limit)?;
                    Ok(found.map(|found| {
                        *out = found.encode(mark.version);
                        Status::Ok
                    }))
                });
            }
            Read::Size(database) => {
                let view = StateView::clone(&view);
                let count =
                    KeyCount::new(&self.context.replica().raft, view, self.rights(), database);
                self.lane.read_from_disk(mark, move |out, _| {
                    RespEncoder::new(out, mark.version).count(count.run()?);
                    Ok(Some(Status::Ok))
                });
            }
            Read::Scan(database, job) => {
                let rights = self.rights();
                let serve = move |access, out: &mut bytes::BytesMut| {
                    let mut encoder = RespEncoder::new(out, mark.version);
                    job.serve(database, &view, &rights, access, &mut encoder)
                };
                let mut reply = bytes::BytesMut::new();
                match serve(Access::Memory, &mut reply).transpose() {
                    Some(result) if reply.len() <= self.memory_use.reply_bytes_free() => {
                        self.served(mark, result.map(|status| ServedRead { status, reply }));
                    }
                    _ => self
                        .lane
                        .read_from_disk(mark, move |out, _| serve(Access::Disk, out)),
                }
            }
        }
    }

    /// The rights for a read that has passed its check.
    fn rights(&self) -> Arc<Rights> {
        let user = self.login.gate.user().expect("the check has found a user");
        Arc::clone(&user.rights)
    }

    fn serve_request(&mut self, mark: Mark, call: Arc<Call>, view: Arc<StateView>) {
        let place = Place {
            view: &view,
            slot: mark.slot,
            database: call.database,
            trial: None,
        };
        let cached = self
            .cached_reads
            .execute(place, &self.login, Some(&call.request));
        let is_long = matches!(cached, Err(NotCached::TooLong));
        if let Ok(outcome) = cached
            && !outcome.saw_overdue
            && self.has_memory_for(&outcome.reply)
        {
            self.recorder.activity.lookups += self.cached_reads.lookups;
            return self.answer(mark, Ok(outcome.reply));
        }
        let (seed, rights) = (self.context.next_seed(), self.rights());
        if self.replies.is_last(mark.slot) && mark.wait != Wait::SecondRead {
            self.replies.keep_for_repeat(Arc::clone(&call));
        }
        let is_get = mark.command.is_some_and(Command::is_get);
        let class = if is_long && !is_get {
            ReadClass::Long
        } else {
            ReadClass::Unknown
        };
        let metrics = Arc::clone(&self.context.metrics);
        self.lane
            .read_from_disk_as(class, mark, move |out, mut limit| {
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
                // After an overdue key, the read is usually repeated.
                if !outcome.saw_overdue {
                    metrics.activity.add_lookups(lookups);
                }
                *out = outcome.reply.encode(mark.version);
                Ok(Some(if outcome.saw_overdue {
                    OVERDUE
                } else {
                    Status::Ok
                }))
            });
    }
}
