//! REPLCONF and SYNC, with which `redis-cli --rdb` takes all data as an RDB file.
//!
//! The file is sent as Redis sends one without a disk: between `$EOF:` with a random mark, and that
//! mark again. The next piece is read only when the client has taken most of the last.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_redis::Reply;
use kelp_redis::arguments::{is, shown};

use super::{Mark, Session};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::services::backup::{BackupService, RdbDialect, RdbPiece, Wanted};

const NO_REPLICAS: &str = "ERR SYNC only serves `redis-cli --rdb` of Redis 6.2 or later; a Redis replica cannot follow Kelp";

/// What REPLCONF has set, and the file that is being sent.
#[derive(Default)]
pub(super) struct Rdb {
    reads_marks: bool,
    wants_only_file: bool,
    /// Set while the next piece waits for the client.
    waiting: Option<Box<Transfer>>,
}

struct Transfer {
    mark: Mark,
    copy: PinnedCopy,
    next_piece: u64,
}

/// Releases the state when the transfer ends in any way.
struct PinnedCopy(Arc<BackupService>, u64);

impl Rdb {
    /// REPLCONF.
    pub(super) fn configure(&mut self, options: &[Bytes]) -> Result<Reply> {
        let (pairs, []) = options.as_chunks() else {
            return Err(Failure::of("ERR syntax error"));
        };
        for [name, value] in pairs {
            if is(name, "capa") {
                self.reads_marks |= is(value, "eof");
            } else if is(name, "rdb-only") {
                self.wants_only_file = *value == "1";
            } else {
                let name = shown(name);
                return Err(Failure::new(format!(
                    "ERR Unrecognized REPLCONF option: {name}"
                )));
            }
        }
        Ok(Reply::ok())
    }
}

impl Session {
    /// SYNC. All earlier commands are answered, and no later one is read.
    pub(super) fn start_rdb(&mut self, mark: Mark) {
        if !(self.rdb.reads_marks && self.rdb.wants_only_file) {
            return self.refuse(mark, Failure::of(NO_REPLICAS));
        }
        let (context, actor) = (Arc::clone(&self.context), self.login.gate.actor());
        let begun = async move {
            context.record_backup(actor, "sync").await?;
            let backups = Arc::clone(&context.services.backups);
            let begun = backups.begin(Wanted::default(), DEADLINE).await;
            let mut begun = begun.map_err(|(_, text)| Failure::unavailable(text))?;
            Ok(PinnedCopy(backups, begun.get_u64()))
        };
        self.alone(mark, begun, move |session, copy| match copy {
            Ok(copy) => {
                let start = format!("$EOF:{}\r\n", copy.end_mark());
                session.memory_use.output.append(start.as_str().into());
                let next_piece = 0;
                session.tasks.is_running = true;
                session.rdb.waiting = Some(Box::new(Transfer {
                    mark,
                    copy,
                    next_piece,
                }));
            }
            Err(error) => session.refuse(mark, error),
        });
    }

    /// Reads the next piece, if the output has space for it.
    pub(super) fn continue_rdb(&mut self) {
        let Some(transfer) = self.rdb.waiting.take_if(|_| self.memory_use.may_serve()) else {
            return;
        };
        let read = async move {
            let PinnedCopy(backups, copy) = &transfer.copy;
            let piece = backups.read_rdb(*copy, RdbDialect::Common, transfer.next_piece);
            (piece.await.map_err(|(_, text)| text), transfer)
        };
        self.spawn(read.boxed(), |session, (piece, transfer)| match piece {
            Ok(piece) => session.send_piece(piece, transfer),
            // Without its end mark, the client does not take the file as complete.
            Err(cause) => {
                tracing::warn!(cause, "an RDB file is not completed");
                session.client.kill();
            }
        });
    }

    /// Whether a piece waits for the client.
    pub(super) fn has_waiting_rdb(&self) -> bool {
        self.rdb.waiting.is_some()
    }

    fn send_piece(&mut self, piece: RdbPiece, mut transfer: Box<Transfer>) {
        self.memory_use.output.append(BytesMut::from(piece.bytes));
        if !piece.is_last {
            transfer.next_piece += 1;
            self.rdb.waiting = Some(transfer);
            return self.client.wake();
        }
        let fields = piece.totals.lost_field_ttls;
        if fields > 0 {
            tracing::warn!(
                fields,
                "hash fields have no TTL in this RDB file; `kelp export --rdb-for` keeps them"
            );
        }
        if piece.has_version_specific_stream {
            tracing::warn!(
                "Redis 8.8 and Valkey 9.1 cannot read a stream of this RDB file; use `kelp export --rdb-for`"
            );
        }
        self.tasks.is_running = false;
        self.answer_copy(transfer.mark, transfer.copy.end_mark().as_bytes());
        self.client.quit();
    }
}

impl PinnedCopy {
    /// The 40 bytes around the file. The number of a copy is random.
    fn end_mark(&self) -> String {
        format!("{:040x}", self.1)
    }
}

impl Drop for PinnedCopy {
    fn drop(&mut self) {
        self.0.release(self.1);
    }
}
