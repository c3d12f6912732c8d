//! FLUSHDB and FLUSHALL, executed in chunks while the feature version has no Redis requests.
//!
//! One log command deletes a bounded number of keys, so a flush is not atomic for other clients. At
//! its end all keys that existed at its start are gone, unless they were written again. Later
//! commands on the same connection wait.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kelp_raft::{CommandReply, OperationRef, ReplyStatus};
use kelp_redis::{Error, Reply};
use kelp_wire::RespArguments;

use super::{Mark, Session, Wait};
use crate::ports::redis_port::answer::{SYNTAX, outcome_text, refusal_text};
use crate::replica::proposer::outbox::WriteOutcome;

/// Bytes of the count in the answer to a removed range; the next key follows.
const COUNT_BYTES: usize = 4;

/// The progress of a flush.
pub(super) struct Flush {
    database: u8,
    database_last: u8,
    /// The first key of the next chunk; empty for the start of the database.
    next: Bytes,
    /// Whether a chunk was executed.
    has_begun: bool,
}

impl Session {
    /// FLUSHDB [ASYNC | SYNC] and FLUSHALL alike; both are done when they are answered.
    pub(super) fn flush(
        &mut self,
        mut mark: Mark,
        databases: RangeInclusive<u8>,
        arguments: RespArguments<'_>,
    ) {
        let mode = arguments.get(1).unwrap_or(b"sync");
        let known = mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async");
        if !known || arguments.len() > 2 {
            return self.error(mark, SYNTAX);
        }
        let (database, database_last) = databases.into_inner();
        mark.wait = Wait::Flush;
        self.flush = Some(Flush {
            database,
            database_last,
            next: Bytes::new(),
            has_begun: false,
        });
        self.clear_piece(mark);
    }

    /// Takes the outcome of one piece.
    pub(super) fn continue_flush(&mut self, mark: Mark, outcome: &WriteOutcome) {
        let reply = match outcome {
            WriteOutcome::Done { reply, .. } => reply,
            other => {
                let text = outcome_text(other, &self.context.port);
                return self.end_flush(mark, Some(&text));
            }
        };
        let Some(flush) = self.flush.as_mut() else {
            return self.end_flush(mark, Some("ERR the flush is gone"));
        };
        flush.has_begun |= reply.status == ReplyStatus::Ok;
        match next_key(reply) {
            // The entry was full: the same piece again.
            None if reply.status == ReplyStatus::TryAgain => {}
            None => {
                let text = refusal_text(reply).unwrap_or_default();
                return self.end_flush(mark, Some(&text));
            }
            Some(next) if !next.is_empty() => flush.next = next,
            Some(_) if flush.database < flush.database_last => {
                flush.database += 1;
                flush.next = Bytes::new();
            }
            Some(_) => return self.end_flush(mark, None),
        }
        self.clear_piece(mark);
    }

    fn clear_piece(&mut self, mark: Mark) {
        let Some(flush) = &self.flush else {
            return;
        };
        let (database, next) = (flush.database, flush.next.clone());
        let operation = OperationRef::DeleteRange {
            count_max: u32::MAX,
            first: &next,
            end: &[],
        };
        self.submit(mark, database, &[operation]);
    }

    /// Replies. An error becomes `INDOUBT` if a chunk was already executed.
    pub(super) fn end_flush(&mut self, mark: Mark, error: Option<&str>) {
        let has_begun = self.flush.take().is_some_and(|flush| flush.has_begun);
        match error {
            None => self.answer(mark, Ok(Reply::ok())),
            Some(text) if has_begun => self.answer(mark, Err(Error::new(begun_text(text)))),
            Some(text) => self.error(mark, text),
        }
    }
}

/// The error for a command that has removed some keys before `text` ended it.
pub(super) fn begun_text(text: &str) -> String {
    let reason = text.split_once(' ').map_or(text, |(_code, reason)| reason);
    format!(
        "INDOUBT some keys were removed and others may be left; the next piece failed: {reason}"
    )
}

/// The next key of a range delete; empty at the end, `None` if it was refused.
fn next_key(reply: &CommandReply) -> Option<Bytes> {
    let removed = reply.status == ReplyStatus::Ok && reply.value.len() >= COUNT_BYTES;
    removed.then(|| reply.value.slice(COUNT_BYTES..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_that_was_begun_is_not_reported_as_not_executed() {
        let text = begun_text("CLUSTERDOWN no leader: 1 of 3 voters answers");
        assert!(text.starts_with("INDOUBT some keys were removed"), "{text}");
        assert!(text.ends_with("no leader: 1 of 3 voters answers"), "{text}");
    }
}
