//! Serves reads from their views: from memory if possible, otherwise on a thread that may block.
//!
//! Keys expire by the replicated clock, which moves only with log entries. A read that meets a key
//! whose deadline has passed since the last entry advances that clock and is repeated. Within a
//! pipeline it cannot be, and sees the key until the next sweep.

use std::error::Error;
use std::sync::Arc;

use kelp_raft::{StateError, StateView};
use kelp_redis::Request;
use kelp_wire::{RespEncoder, Status};

use super::{Call, DEADLINE, Mark, Read, Session, Wait};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::redis_port::answer::BROKEN_READ;
use crate::ports::redis_port::read::{Access, SIZE_EXACT_MAX, cached_value, keys, size};

/// The status of a read that met an overdue key.
const OVERDUE: Status = Status::NotFound;

impl Session {
    pub(super) fn read(&mut self, mark: Mark, read: Read) {
        self.lane
            .read(mark, Footprint::Everything, mark.started + DEADLINE, read);
    }

    /// The read that all other replies wait for is served even if those fill the memory.
    pub(super) fn serve_ready(&mut self) {
        while let Some(next) = self.lane.peek_ready()
            && (self.memory_use.may_serve()
                || (next.slot == self.slots.next_reply() && self.memory_use.output.is_empty()))
            && let Some((mark, read, view)) = self.lane.next_ready()
        {
            self.serve(mark, read, view);
        }
    }

    pub(super) fn served(&mut self, mark: Mark, result: Result<ServedRead, StateError>) {
        let ServedRead { status, reply } = match result {
            Ok(served) => served,
            Err(error) => {
                tracing::error!(
                    error = &error as &dyn Error,
                    "a read failed in the storage engine"
                );
                return self.error(mark, BROKEN_READ);
            }
        };
        if let Some(call) = self
            .repeatable
            .take_if(|_| status == OVERDUE && mark.slot == self.last_slot)
        {
            let (context, wait) = (Arc::clone(&self.context), Wait::SecondRead);
            let advanced = async move { context.advance_clock().await };
            self.alone(mark, advanced, move |session, ()| {
                session.read(Mark { wait, ..mark }, Read::Request(call));
            });
        } else {
            self.answer_read(mark, reply);
        }
    }

    fn serve(&mut self, mark: Mark, read: Read, view: StateView) {
        match read {
            Read::Get(database, key) => {
                if let Some(reply) = cached_value(&view, database, &key) {
                    return self.answer(mark, Ok(reply));
                }
                let request = Request::command(vec!["get".into(), key], mark.version);
                self.serve_request(mark, Arc::new(Call { database, request }), view);
            }
            Read::Request(call) => self.serve_request(mark, call, view),
            Read::Keys(database, pattern) => self.lane.read_from_disk(mark, move |out| {
                *out = keys(&view, database, &pattern)?.encode(mark.version);
                Ok(Status::Ok)
            }),
            Read::Size(database) => {
                let storage_bytes = self.context.storage_bytes();
                self.lane.read_from_disk(mark, move |out| {
                    RespEncoder::new(out, mark.version)
                        .count(size(&view, database, SIZE_EXACT_MAX, storage_bytes)?.keys);
                    Ok(Status::Ok)
                });
            }
            Read::Scan(database, job) => {
                let mut reply = bytes::BytesMut::new();
                match job
                    .serve(
                        database,
                        &view,
                        Access::Memory,
                        &mut RespEncoder::new(&mut reply, mark.version),
                    )
                    .transpose()
                {
                    Some(result) => {
                        self.served(mark, result.map(|status| ServedRead { status, reply }));
                    }
                    None => self.lane.read_from_disk(mark, move |out| {
                        job.serve(
                            database,
                            &view,
                            Access::Disk,
                            &mut RespEncoder::new(out, mark.version),
                        )
                        .map(|_| Status::Ok)
                    }),
                }
            }
        }
    }

    fn serve_request(&mut self, mark: Mark, call: Arc<Call>, view: StateView) {
        let seed = self.context.next_seed();
        // A script may compute for a second without reading anything.
        let may_be_short = mark
            .spec
            .is_some_and(|spec| !matches!(spec.group, "scripting" | "transactions"));
        if may_be_short
            && let Some(outcome) = view.redis_cached(seed, call.database, &call.request)
            && !outcome.saw_overdue
        {
            return self.answer(mark, Ok(outcome.reply));
        }
        if mark.slot == self.last_slot && mark.wait != Wait::SecondRead {
            self.repeatable = Some(Arc::clone(&call));
        }
        self.lane.read_from_disk(mark, move |out| {
            let outcome = view.redis(seed)?.execute(call.database, &call.request)?;
            *out = outcome.reply.encode(mark.version);
            Ok(if outcome.saw_overdue {
                OVERDUE
            } else {
                Status::Ok
            })
        });
    }
}
