//! Where an export gets its data: the pinned state of each shard, as the pieces of an RDB file.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::future::LocalBoxFuture;
use kelp_command::Failure;
use kelp_redis::rdb::{Dialect, RdbError, RdbPiece, RdbTotals, Selection};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Pieces of at most 1 MiB that wait for the writer. With them, a node works while the writer does.
const PIECES_AHEAD: usize = 4;

/// A node drops a copy after a minute without a request. While the output is full, it gets one this often.
const KEEP_INTERVAL: Duration = Duration::from_secs(15);

/// A cluster.
pub trait Source {
    /// Pins the state of each shard. Shard 0 comes first.
    fn pin<'a>(
        &'a self,
        dialect: Dialect,
        selection: &'a Selection,
    ) -> LocalBoxFuture<'a, Result<Vec<Box<dyn PinnedShard>>, Failure>>;
}

/// A state that one node keeps for an export.
pub trait PinnedShard {
    /// Its highest revision.
    fn revision(&self) -> u64;

    /// The piece with this 0-based number: the next one, or the last again.
    fn read(&self, number: u64) -> LocalBoxFuture<'_, Result<RdbPiece, Failure>>;

    /// Lets the node drop it.
    fn release(&self) -> LocalBoxFuture<'_, ()>;
}

/// The pieces of a shard, for a thread that may block.
pub(super) struct Pieces {
    received: mpsc::Receiver<RdbPiece>,
    /// What [`Read`] has not taken of the last piece.
    rest: Bytes,
    /// Set at the end.
    totals: Option<RdbTotals>,
}

/// The future that reads `shard`, and the pieces that it gets. It ends early if those are dropped.
pub(super) fn channel(
    shard: &dyn PinnedShard,
) -> (impl Future<Output = Result<(), Failure>>, Pieces) {
    let (sender, received) = mpsc::channel(PIECES_AHEAD);
    let pieces = Pieces {
        received,
        rest: Bytes::new(),
        totals: None,
    };
    (feed(shard, sender), pieces)
}

async fn feed(shard: &dyn PinnedShard, sender: mpsc::Sender<RdbPiece>) -> Result<(), Failure> {
    for number in 0.. {
        let piece = shard.read(number).await?;
        let is_last = matches!(piece, RdbPiece::End(_));
        let permit = loop {
            match timeout(KEEP_INTERVAL, sender.reserve()).await {
                Ok(Ok(permit)) => break permit,
                Ok(Err(_)) => return Ok(()),
                Err(_) if is_last => {}
                Err(_) => drop(shard.read(number).await?),
            }
        };
        permit.send(piece);
        if is_last {
            break;
        }
    }
    Ok(())
}

impl Pieces {
    /// Waits for the next piece. The end is returned again and again.
    pub(super) fn next(&mut self) -> Result<RdbPiece, RdbError> {
        let piece = self.totals.map(RdbPiece::End);
        let piece = piece.or_else(|| self.received.blocking_recv());
        if let Some(RdbPiece::End(totals)) = piece {
            self.totals = Some(totals);
        }
        piece.ok_or(RdbError::Truncated)
    }

    /// Waits for the end, once all bytes are read.
    pub(super) fn totals(&mut self) -> Result<RdbTotals, RdbError> {
        match self.next()? {
            RdbPiece::End(totals) if self.rest.is_empty() => Ok(totals),
            _ => Err(RdbError::Malformed("end of the export")),
        }
    }
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let Ok(RdbPiece::Bytes(bytes)) = self.next() else {
                return Ok(0);
            };
            self.rest = bytes;
        }
        let length = buffer.len().min(self.rest.len());
        buffer[..length].copy_from_slice(&self.rest[..length]);
        self.rest.advance(length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Has no end, and records the numbers that it is asked for.
    #[derive(Default)]
    struct Endless(RefCell<Vec<u64>>);

    impl PinnedShard for Endless {
        fn revision(&self) -> u64 {
            0
        }

        fn read(&self, number: u64) -> LocalBoxFuture<'_, Result<RdbPiece, Failure>> {
            self.0.borrow_mut().push(number);
            Box::pin(async { Ok(RdbPiece::Bytes("x".into())) })
        }

        fn release(&self) -> LocalBoxFuture<'_, ()> {
            Box::pin(async {})
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_stops_the_walk_and_keeps_the_copy() {
        let shard = Endless::default();
        let (feed, pieces) = channel(&shard);
        let close = async {
            tokio::time::sleep(Duration::from_secs(50)).await;
            drop(pieces);
        };
        assert_eq!(tokio::join!(feed, close).0, Ok(()));
        assert_eq!(*shard.0.borrow(), [0, 1, 2, 3, 4, 4, 4, 4]);
    }
}
