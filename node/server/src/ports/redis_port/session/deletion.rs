//! Deletes in chunks: a DEL or UNLINK that exceeds one log command, and FLUSHDB and FLUSHALL while
//! the feature version has no Redis requests.
//!
//! They are not atomic for other clients. At the end of a flush, all keys that existed at its start
//! are gone, unless they were written again. Later commands on the same connection wait.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use kelp_raft::{BatchBuilder, ENTRY_BYTES_TARGET, OperationRef};
use kelp_wire::RespArguments;

use super::keys::size_error;
use super::{Mark, Session, Wait};
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::outcome_failure;
use crate::ports::redis_port::state::ChunkedDelete;
use crate::replica::proposer::outbox::WriteOutcome;

/// Each key may need a disk read while other commands wait.
const CHUNK_KEYS_MAX: usize = 10_000;

const IS_DELETING: &str = "a chunked delete stays until the outcome of its chunk";

impl Session {
    /// Deletes all keys, or none if one of them is invalid.
    pub(super) fn delete_in_chunks(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let mut chunks = VecDeque::new();
        let mut chunk = BatchBuilder::new();
        for (count, key) in arguments.from(1).enumerate() {
            if let Some(failure) = size_error(&OperationRef::Delete { key }, || self.features()) {
                return self.refuse(mark, failure);
            }
            if count.is_multiple_of(CHUNK_KEYS_MAX) || chunk.bytes() >= ENTRY_BYTES_TARGET {
                chunks.extend(std::mem::take(&mut chunk).finish());
            }
            let added = chunk.delete(key);
            added.expect("a chunk is shorter than a batch can be");
        }
        chunks.extend(chunk.finish());
        self.submit_chunk(mark, ChunkedDelete::of_keys(self.database, chunks));
    }

    /// FLUSHDB [ASYNC | SYNC] and FLUSHALL alike; both are done when they are answered.
    pub(super) fn flush(
        &mut self,
        mark: Mark,
        databases: RangeInclusive<u8>,
        arguments: RespArguments<'_>,
    ) {
        let mode = arguments.get(1).unwrap_or(b"sync");
        let known = mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async");
        if !known || arguments.len() > 2 {
            return self.refuse(mark, Failure::SYNTAX);
        }
        self.submit_chunk(mark, ChunkedDelete::of_databases(databases));
    }

    /// Takes the outcome of one chunk.
    pub(super) fn continue_delete(&mut self, mark: Mark, outcome: &WriteOutcome) {
        let mut delete = self.delete.take().expect(IS_DELETING);
        let advanced = match outcome {
            WriteOutcome::Done { reply, .. } => delete.advance(reply),
            other => Err(outcome_failure(other, &self.context.port)),
        };
        match advanced {
            Ok(None) => self.submit_chunk(mark, delete),
            Ok(Some(reply)) => self.answer(mark, Ok(reply)),
            Err(failure) => self.fail_delete(mark, &delete, failure),
        }
    }

    /// Takes the lane's refusal of one chunk.
    pub(super) fn refuse_chunk(&mut self, mark: Mark, failure: Failure) {
        let delete = self.delete.take().expect(IS_DELETING);
        self.fail_delete(mark, &delete, failure);
    }

    fn fail_delete(&mut self, mark: Mark, delete: &ChunkedDelete, failure: Failure) {
        match delete.in_doubt(&failure) {
            Some(failure) => self.answer(mark, Err(failure)),
            None => self.refuse(mark, failure),
        }
    }

    fn submit_chunk(&mut self, mut mark: Mark, delete: ChunkedDelete) {
        mark.wait = Wait::Chunk;
        let (database, operation) = delete.next_chunk();
        self.submit(mark, database, &[operation]);
        self.delete = Some(delete);
    }
}
