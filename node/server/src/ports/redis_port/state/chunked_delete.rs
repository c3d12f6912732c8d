//! The progress of a delete that takes several log commands.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;
use kelp_raft::{Batch, CommandReply, OperationRef, ReplyStatus};
use kelp_redis::Reply;

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::apply_failure;

/// Bytes of the count in the answer to a removed range; the next key follows.
const COUNT_BYTES: usize = 4;

/// Invariants:
/// - It has a next chunk until [`ChunkedDelete::advance`] returns the reply or an error.
///   Test: `each_chunk_is_sent_once_and_the_last_one_gives_the_reply`.
/// - Once a chunk was executed, each error is INDOUBT.
///   Test: `a_flush_that_was_begun_is_not_reported_as_not_executed`.
///   Test: `each_chunk_is_sent_once_and_the_last_one_gives_the_reply`.
pub(in crate::ports::redis_port) struct ChunkedDelete {
    /// The database of the next chunk.
    database: u8,
    rest: Rest,
    has_begun: bool,
}

enum Rest {
    /// `deleted_count` counts the keys that existed.
    Keys {
        chunks: VecDeque<Batch>,
        deleted_count: usize,
    },
    /// `next_key` is empty at the start of a database.
    Databases { last: u8, next_key: Bytes },
}

impl ChunkedDelete {
    /// DEL or UNLINK, with at least one chunk.
    pub(crate) fn of_keys(database: u8, chunks: VecDeque<Batch>) -> Self {
        Self {
            database,
            rest: Rest::Keys {
                chunks,
                deleted_count: 0,
            },
            has_begun: false,
        }
    }

    /// FLUSHDB or FLUSHALL.
    pub(crate) fn of_databases(databases: RangeInclusive<u8>) -> Self {
        let ((database, last), next_key) = (databases.into_inner(), Bytes::new());
        Self {
            database,
            rest: Rest::Databases { last, next_key },
            has_begun: false,
        }
    }

    /// The next chunk, with its database.
    pub(crate) fn next_chunk(&self) -> (u8, OperationRef<'_>) {
        let operation = match &self.rest {
            Rest::Keys { chunks, .. } => OperationRef::Batch(chunks[0].borrow()),
            Rest::Databases { next_key, .. } => OperationRef::DeleteRange {
                count_max: u32::MAX,
                first: next_key,
                end: &[],
            },
        };
        (self.database, operation)
    }

    /// Takes the reply to that chunk. Returns the command's reply after the last one.
    pub(crate) fn advance(&mut self, reply: &CommandReply) -> Result<Option<Reply>> {
        let is_executed = reply.status == ReplyStatus::Ok;
        self.has_begun |= is_executed;
        match &mut self.rest {
            Rest::Keys {
                chunks,
                deleted_count,
            } if is_executed => {
                let key_count = chunks.pop_front().map_or(0, |chunk| chunk.borrow().count());
                let missing_count = reply.value.iter().filter(|status| **status != 0).count();
                *deleted_count += key_count - missing_count;
                Ok(chunks.is_empty().then(|| Reply::count(*deleted_count)))
            }
            Rest::Databases { last, next_key }
                if is_executed && reply.value.len() >= COUNT_BYTES =>
            {
                *next_key = reply.value.slice(COUNT_BYTES..);
                if next_key.is_empty() && self.database >= *last {
                    return Ok(Some(Reply::ok()));
                }
                self.database += u8::from(next_key.is_empty());
                Ok(None)
            }
            // The entry was full: the same chunk again.
            Rest::Databases { .. } if reply.status == ReplyStatus::TryAgain => Ok(None),
            _ => Err(apply_failure(reply)
                .unwrap_or_else(|| Failure::of("ERR the reply to a chunk is malformed"))),
        }
    }

    /// What replaces the failure of a chunk if some keys were already removed.
    pub(crate) fn in_doubt(&self, failure: &Failure) -> Option<Failure> {
        let start = b"some keys were removed and others may be left; the next piece failed: ";
        self.has_begun
            .then(|| Failure::unknown([start, &failure.reason()[..]].concat()))
    }
}

#[cfg(test)]
mod tests {
    use kelp_raft::BatchBuilder;

    use super::*;

    #[test]
    fn a_flush_that_was_begun_is_not_reported_as_not_executed() {
        let refusal = &Failure::no_leader("no leader: 1 of 3 voters answers");
        let mut flush = ChunkedDelete::of_databases(0..=1);
        assert_eq!(flush.in_doubt(refusal), None);
        flush.has_begun = true;
        let text = flush.in_doubt(refusal).unwrap().to_string();
        assert!(text.starts_with("INDOUBT some keys were removed"), "{text}");
        assert!(text.ends_with("no leader: 1 of 3 voters answers"), "{text}");
    }

    #[test]
    fn each_chunk_is_sent_once_and_the_last_one_gives_the_reply() {
        let chunks = [b"a", b"b"].map(|key| {
            let mut chunk = BatchBuilder::new();
            chunk.delete(key).unwrap();
            chunk.finish().unwrap()
        });
        let mut delete = ChunkedDelete::of_keys(3, chunks.clone().into());
        for (chunk, reply) in chunks.iter().zip([None, Some(Reply::count(2))]) {
            assert_eq!(
                delete.next_chunk(),
                (3, OperationRef::Batch(chunk.borrow()))
            );
            assert_eq!(
                delete.advance(&CommandReply::of(ReplyStatus::Ok)).ok(),
                Some(reply)
            );
            assert!(delete.has_begun);
        }
    }
}
