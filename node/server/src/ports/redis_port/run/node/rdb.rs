//! REPLCONF and SYNC, with which `redis-cli --rdb` takes all data as an RDB file.
//!
//! The file is sent as Redis sends one without a disk: between `$EOF:` with a random mark, and that
//! mark again. It has the oldest version that holds the data exactly, which a first pass finds.
//! The next piece is read only when the client has taken most of the last.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kelp_redis::Reply;
use kelp_redis::arguments::{is, shown};
use kelp_redis::rdb::{Dialect, RdbOptions, RdbPiece, RdbTotals};

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::node::saves::record_backup;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::timeouts::DEADLINE;
use crate::ports::services::backup::{BackupService, Wanted};

const NO_REPLICAS: &str = "ERR SYNC only serves `redis-cli --rdb` of Redis 6.2 or later; a Redis replica cannot follow Kelp";

const HIGH_DATABASES: &str = "ERR a database from 16 on has keys, and Redis would not load them; `kelp export --format jsonl` keeps all, and `kelp export FILE.rdb --database 0-15` the others";

/// What REPLCONF has set.
#[derive(Default)]
pub(crate) struct SyncOptions {
    reads_marks: bool,
    wants_only_file: bool,
}

/// The file that is being sent.
#[derive(Default)]
pub(crate) struct Rdb {
    /// Set while the next piece waits for the client.
    waiting: Option<Box<Transfer>>,
}

struct Transfer {
    meta: CommandMeta,
    copy: PinnedCopy,
    next_piece: u64,
}

/// Releases the state when the transfer ends in any way.
struct PinnedCopy(Arc<BackupService>, u64);

impl SyncOptions {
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
}

/// SYNC. All earlier commands are answered, and no later one is read.
pub(super) fn start(connection: &Connection) -> Next {
    if !(connection.sync_options.reads_marks && connection.sync_options.wants_only_file) {
        return Next::Refuse(Failure::of(NO_REPLICAS));
    }
    let context = Arc::clone(&connection.context);
    let actor = connection.login.gate.actor();
    let begun = async move {
        record_backup(&context, actor, "sync").await?;
        let backups = Arc::clone(&context.services.backups);
        let begun = backups.begin(Wanted::default(), DEADLINE).await;
        let mut begun = begun.map_err(|(_, text)| Failure::unavailable(text))?;
        let copy = PinnedCopy(backups, begun.get_u64());
        let dialect = exact_dialect(copy.survey().await?)?;
        copy.open(dialect, false).map(|()| copy)
    };
    Next::alone(async move {
        let copy = match begun.await {
            Ok(copy) => copy,
            Err(error) => return Next::Refuse(error),
        };
        Next::then(|own, &mut meta| {
            let start = format!("$EOF:{}\r\n", copy.end_mark());
            own.replies.memory.output.append(start.as_str().into());
            // No message may come between the pieces.
            own.order.begin_task(meta.slot, &own.replies.slots);
            let transfer = Box::new(Transfer {
                meta,
                copy,
                next_piece: 0,
            });
            own.rdb.wait_for_client(&own.connection, transfer)
        })
    })
}

impl Rdb {
    /// Whether a piece waits for the client.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Reads the piece that waits. The output must have space for it.
    pub(crate) fn read_piece(&mut self) -> (CommandMeta, Next) {
        let mut transfer = self.waiting.take().expect("a piece waits");
        let meta = transfer.meta;
        let read = async move {
            let PinnedCopy(backups, copy) = &transfer.copy;
            let piece = backups.read_rdb(*copy, transfer.next_piece).await;
            Next::then(|own, _| match piece {
                Ok(RdbPiece::Bytes(bytes)) => {
                    own.replies.memory.output.append(BytesMut::from(bytes));
                    transfer.next_piece += 1;
                    own.rdb.wait_for_client(&own.connection, transfer)
                }
                Ok(RdbPiece::End(_)) => {
                    own.order.end_task();
                    own.connection.client.quit();
                    Next::Shared(transfer.copy.end_mark().into())
                }
                // Without its end mark, the client does not take the file as complete.
                Err((_, cause)) => {
                    tracing::warn!(cause, "an RDB file is not completed");
                    own.connection.client.kill();
                    Next::Pending
                }
            })
        };
        (meta, Next::Spawn(Box::pin(read)))
    }

    fn wait_for_client(&mut self, connection: &Connection, transfer: Box<Transfer>) -> Next {
        self.waiting = Some(transfer);
        connection.client.wake();
        Next::Pending
    }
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
