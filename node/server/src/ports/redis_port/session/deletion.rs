//! Splits a DEL or UNLINK that exceeds one log command into chunks.
//!
//! It is not atomic for other clients. Later commands on the same connection wait.

use std::collections::VecDeque;

use kelp_raft::{Batch, BatchBuilder, ENTRY_BYTES_TARGET, OperationRef, ReplyStatus};
use kelp_redis::{Error, Reply};
use kelp_wire::RespArguments;

use super::flush::begun_text;
use super::keys::fault;
use super::{Mark, Session, Wait};
use crate::ports::redis_port::answer::{outcome_text, refusal_text};
use crate::replica::proposer::outbox::WriteOutcome;

/// Keys per chunk. Each may need a disk read while other commands wait.
const PIECE_KEYS: usize = 10_000;

/// The progress of a chunked delete.
pub(super) struct Deletion {
    database: u8,
    /// The first chunk is in flight.
    pieces: VecDeque<Batch>,
    /// Keys that existed; none before the first piece is done.
    deleted: Option<usize>,
}

impl Session {
    /// Deletes all keys, or none if one of them is invalid.
    pub(super) fn delete_in_pieces(&mut self, mut mark: Mark, arguments: RespArguments<'_>) {
        let mut pieces = VecDeque::new();
        let mut piece = BatchBuilder::new();
        for (count, key) in arguments.from(1).enumerate() {
            if let Some(text) = fault(&OperationRef::Delete { key }) {
                return self.error(mark, &text);
            }
            let is_full = count.is_multiple_of(PIECE_KEYS) || piece.bytes() >= ENTRY_BYTES_TARGET;
            if is_full {
                pieces.extend(std::mem::take(&mut piece).finish());
            }
            piece
                .delete(key)
                .expect("a piece is shorter than a batch can be");
        }
        pieces.extend(piece.finish());
        mark.wait = Wait::Deletion;
        self.deletion = Some(Deletion {
            database: self.database,
            pieces,
            deleted: None,
        });
        self.delete_piece(mark);
    }

    /// Takes the outcome of one piece.
    pub(super) fn continue_delete(&mut self, mark: Mark, outcome: &WriteOutcome) {
        let reply = match outcome {
            WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Ok => reply,
            WriteOutcome::Done { reply, .. } => {
                let text = refusal_text(reply).unwrap_or_default();
                return self.give_up_deleting(mark, &text);
            }
            other => {
                let text = outcome_text(other, &self.context.port);
                return self.give_up_deleting(mark, &text);
            }
        };
        let Some(deletion) = self.deletion.as_mut() else {
            return self.error(mark, "ERR the deletion is gone");
        };
        let done = deletion.pieces.pop_front();
        let keys = done.map_or(0, |piece| piece.borrow().count());
        let missing = reply.value.iter().filter(|status| **status != 0).count();
        let deleted = deletion.deleted.unwrap_or_default() + keys - missing;
        deletion.deleted = Some(deleted);
        if deletion.pieces.is_empty() {
            self.deletion = None;
            return self.answer(mark, Ok(Reply::count(deleted)));
        }
        self.delete_piece(mark);
    }

    /// Replies with an error, which is `INDOUBT` if a chunk was already executed.
    pub(super) fn give_up_deleting(&mut self, mark: Mark, text: &str) {
        let deletion = self.deletion.take();
        if deletion.is_some_and(|deletion| deletion.deleted.is_some()) {
            self.answer(mark, Err(Error::new(begun_text(text))));
        } else {
            self.error(mark, text);
        }
    }

    fn delete_piece(&mut self, mark: Mark) {
        if let Some(deletion) = &self.deletion
            && let Some(piece) = deletion.pieces.front()
        {
            let (database, piece) = (deletion.database, piece.clone());
            self.submit(mark, database, &[OperationRef::Batch(piece.borrow())]);
        }
    }
}
