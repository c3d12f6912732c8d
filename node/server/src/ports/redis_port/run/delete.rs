//! A DEL or UNLINK of several keys, which takes chunks if it exceeds one log command. So do FLUSHDB
//! and FLUSHALL while the feature version has no Redis requests.
//!
//! Chunks are not atomic for other clients. At the end of a flush, all keys that existed at its
//! start are gone, unless they were written again. Later commands on the same connection wait.

use std::collections::VecDeque;

use kelp_raft::{Batch, BatchBuilder, ENTRY_BYTES_TARGET, OperationRef};
use kelp_redis::DATABASE_COUNT;
use kelp_redis::arguments::is;
use kelp_wire::RespArguments;

use super::incoming::Incoming;
use super::log::Log;
use super::parts::Parts;
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::{Answer, outcome_failure};
use crate::ports::redis_port::mark::{Mark, Wait};
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::plan::Deletion;
use crate::ports::redis_port::plan::opcodes::size_failure;
use crate::ports::redis_port::state::ChunkedDelete;
use crate::replica::proposer::outbox::WriteOutcome;

/// Each key may need a disk read while other commands wait.
const CHUNK_KEYS_MAX: usize = 10_000;

const IS_DELETING: &str = "a chunked delete stays until the outcome of its chunk";

#[derive(Default)]
pub(crate) struct Delete {
    running: Option<ChunkedDelete>,
}

impl Delete {
    #[inline(never)]
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        log: &mut Log,
        deletion: Deletion,
        incoming: &Incoming<'_, '_>,
    ) {
        let (mark, arguments) = (incoming.open(parts), incoming.arguments.sent);
        let (database, features) = (parts.connection.database, parts.facts().admission.features);
        let invalid = |key| size_failure(&OperationRef::Delete { key }, features);
        let delete = match deletion {
            // No key is deleted if one is invalid.
            Deletion::Keys if let Some(failure) = arguments.from(1).find_map(invalid) => {
                return parts.refuse(mark, failure);
            }
            Deletion::Keys if let Some(batch) = one_batch(arguments) => {
                let keys = arguments.len() - 1;
                return log.write_batches(parts, mark, Answer::Deleted { keys }, &[batch]);
            }
            Deletion::Keys => ChunkedDelete::of_keys(database, chunks_of(arguments)),
            _ if !has_flush_mode(arguments) => return parts.refuse(mark, Failure::SYNTAX),
            Deletion::Database => ChunkedDelete::of_databases(database..=database),
            Deletion::AllDatabases => ChunkedDelete::of_databases(0..=DATABASE_COUNT - 1),
        };
        // A later write must not be deleted by a later chunk.
        parts.take_turn(mark, Turn::Last);
        self.submit_chunk(parts, log, mark, delete);
    }

    /// Takes the outcome of one chunk.
    pub(crate) fn chunk_written(
        &mut self,
        parts: &mut Parts,
        log: &mut Log,
        mark: Mark,
        outcome: &WriteOutcome,
    ) {
        let mut delete = self.running.take().expect(IS_DELETING);
        let advanced = match outcome {
            WriteOutcome::Done { reply, .. } => delete.advance(reply),
            other => Err(outcome_failure(other, &parts.context.port)),
        };
        match advanced {
            Ok(None) => self.submit_chunk(parts, log, mark, delete),
            Ok(Some(reply)) => parts.answer(mark, Ok(reply)),
            Err(failure) => fail_delete(parts, mark, &delete, failure),
        }
    }

    /// Takes the lane's refusal of one chunk.
    pub(crate) fn refuse_chunk(&mut self, parts: &mut Parts, mark: Mark, failure: Failure) {
        let delete = self.running.take().expect(IS_DELETING);
        fail_delete(parts, mark, &delete, failure);
    }

    fn submit_chunk(
        &mut self,
        parts: &mut Parts,
        log: &mut Log,
        mut mark: Mark,
        delete: ChunkedDelete,
    ) {
        mark.wait = Wait::Chunk;
        let (database, operation) = delete.next_chunk();
        log.submit(parts, mark, database, &[operation]);
        self.running = Some(delete);
    }
}

fn fail_delete(parts: &mut Parts, mark: Mark, delete: &ChunkedDelete, failure: Failure) {
    match delete.in_doubt(&failure) {
        Some(failure) => parts.answer(mark, Err(failure)),
        None => parts.refuse(mark, failure),
    }
}

/// `None` if there are more keys than one command of the log can have.
fn one_batch(arguments: RespArguments<'_>) -> Option<Batch> {
    let mut batch = BatchBuilder::new();
    for key in arguments.from(1) {
        batch.delete(key).ok()?;
    }
    batch.finish()
}

fn chunks_of(arguments: RespArguments<'_>) -> VecDeque<Batch> {
    let mut chunks = VecDeque::new();
    let mut chunk = BatchBuilder::new();
    for (count, key) in arguments.from(1).enumerate() {
        if count.is_multiple_of(CHUNK_KEYS_MAX) || chunk.bytes() >= ENTRY_BYTES_TARGET {
            chunks.extend(std::mem::take(&mut chunk).finish());
        }
        let added = chunk.delete(key);
        added.expect("a chunk is shorter than a batch can be");
    }
    chunks.extend(chunk.finish());
    chunks
}

/// With ASYNC as with SYNC, a flush is done when it is answered.
fn has_flush_mode(arguments: RespArguments<'_>) -> bool {
    arguments.len() <= 2
        && arguments
            .get(1)
            .is_none_or(|mode| is(mode, "sync") || is(mode, "async"))
}
