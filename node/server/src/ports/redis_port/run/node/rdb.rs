//! REPLCONF and SYNC, with which `redis-cli --rdb` takes all data as an RDB file.
//!
//! The file is sent as Redis sends one without a disk: between `$EOF:` with a random mark, and that
//! mark again. It has the oldest version that holds the data exactly, which a first pass finds.
//! The next piece is read only when the client has taken most of the last.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_redis::Reply;
use kelp_redis::arguments::{is, shown};
use kelp_redis::rdb::{Dialect, RdbOptions, RdbPiece, RdbTotals};

use super::NodeCommands;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::node::saves::record_backup;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::services::backup::{BackupService, Wanted};

const NO_REPLICAS: &str = "ERR SYNC only serves `redis-cli --rdb` of Redis 6.2 or later; a Redis replica cannot follow Kelp";

const HIGH_DATABASES: &str = "ERR a database from 16 on has keys, and Redis would not load them; `kelp export --format jsonl` keeps all, and `kelp export FILE.rdb --database 0-15` the others";

/// What REPLCONF has set, and the file that is being sent.
#[derive(Default)]
pub(crate) struct Rdb {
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
    pub(crate) fn configure(&mut self, options: &[Bytes]) -> Result<Reply> {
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

    /// SYNC. All earlier commands are answered, and no later one is read.
    pub(crate) fn start(&self, parts: &mut Parts, mark: Mark) {
        if !(self.reads_marks && self.wants_only_file) {
            return parts.refuse(mark, Failure::of(NO_REPLICAS));
        }
        let (context, actor) = (
            Arc::clone(&parts.context),
            parts.connection.login.gate.actor(),
        );
        let begun = async move {
            record_backup(&context, actor, "sync").await?;
            let backups = Arc::clone(&context.services.backups);
            let begun = backups.begin(Wanted::default(), DEADLINE).await;
            let mut begun = begun.map_err(|(_, text)| Failure::unavailable(text))?;
            let copy = PinnedCopy(backups, begun.get_u64());
            let dialect = exact_dialect(copy.survey().await?)?;
            copy.open(dialect, false).map(|()| copy)
        };
        parts.alone(mark, begun, move |parts, copy| match copy {
            Ok(copy) => {
                let start = format!("$EOF:{}\r\n", copy.end_mark());
                parts.replies.memory.output.append(start.as_str().into());
                let next_piece = 0;
                // No message may come between the pieces.
                parts.order.begin_task(mark.slot, &parts.replies.slots);
                wait_for_client(
                    parts,
                    Box::new(Transfer {
                        mark,
                        copy,
                        next_piece,
                    }),
                );
            }
            Err(error) => parts.refuse(mark, error),
        });
    }

    /// Reads the next piece, if the output has space for it.
    pub(crate) fn advance(&mut self, parts: &mut Parts) {
        let Some(transfer) = self.waiting.take_if(|_| parts.replies.memory.may_serve()) else {
            return;
        };
        let read = async move {
            let PinnedCopy(backups, copy) = &transfer.copy;
            let piece = backups.read_rdb(*copy, transfer.next_piece);
            (piece.await.map_err(|(_, text)| text), transfer)
        };
        parts.spawn(read.boxed(), |parts, (piece, transfer)| match piece {
            Ok(piece) => send_piece(parts, piece, transfer),
            // Without its end mark, the client does not take the file as complete.
            Err(cause) => {
                tracing::warn!(cause, "an RDB file is not completed");
                parts.connection.client.kill();
            }
        });
    }

    /// Whether a piece waits for the client.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }
}

fn wait_for_client(parts: &mut Parts, transfer: Box<Transfer>) {
    parts.hand_to(|node: &mut NodeCommands, _| node.rdb.waiting = Some(transfer));
    parts.connection.client.wake();
}

fn send_piece(parts: &mut Parts, piece: RdbPiece, mut transfer: Box<Transfer>) {
    if let RdbPiece::Bytes(bytes) = piece {
        parts.replies.memory.output.append(BytesMut::from(bytes));
        transfer.next_piece += 1;
        return wait_for_client(parts, transfer);
    }
    parts.order.end_task();
    parts.answer_copy(transfer.mark, transfer.copy.end_mark().as_bytes());
    parts.connection.client.quit();
}

/// The dialect without the losses of [`Dialect::Common`]. A server that cannot read it refuses its version.
fn exact_dialect(common: RdbTotals) -> Result<Dialect> {
    if common.lost_keys > 0 {
        Err(Failure::of(HIGH_DATABASES))
    } else if common.has_version_specific_stream
        || common.lost_releases + common.lost_idempotence > 0
    {
        Ok(Dialect::Redis8_8)
    } else if common.lost_field_ttls > 0 {
        Ok(Dialect::Redis)
    } else {
        Ok(Dialect::Common)
    }
}

impl PinnedCopy {
    fn open(&self, dialect: Dialect, is_survey: bool) -> Result<()> {
        let options = RdbOptions {
            dialect,
            is_survey,
            ..RdbOptions::default()
        };
        let opened = self.0.open_rdb(self.1, options);
        opened.map_err(|(_, text)| Failure::unavailable(text))
    }

    /// What [`Dialect::Common`] would lose.
    async fn survey(&self) -> Result<RdbTotals> {
        self.open(Dialect::Common, true)?;
        let mut number = 0;
        loop {
            let piece = self.0.read_rdb(self.1, number).await;
            match piece.map_err(|(_, text)| Failure::unavailable(text))? {
                RdbPiece::Bytes(_) => number += 1,
                RdbPiece::End(totals) => return Ok(totals),
            }
        }
    }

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
