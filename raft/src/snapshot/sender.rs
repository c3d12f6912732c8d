//! The sending end of a transfer.
//!
//! The receiver drives the transfer: each reply gives the next position, so the sender keeps no
//! state between attempts. Each message has a deadline, but the transfer has none, since its
//! duration depends on the size of the state.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kelp_state::{NodeId, StateView};
use kelp_storage::raft::PinnedVersion;
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use openraft::type_config::TypeConfigExt;
use openraft::{OptionalSend, RPCTypes, StorageError};

use super::shipping::{Shipment, SnapshotCounters};
use super::{Image, Shipping, Snapshot};
use crate::base::codec::Codec;
use crate::base::type_config::{TypeConfig, Vote};
use crate::rpc::bus::PeerClass;
use crate::rpc::links::Links;
use crate::rpc::message::{
    self, BEGIN_BYTES_MAX, CHUNK_BYTES_MAX, Position, RaftKind, SnapshotBegin, SnapshotChunk,
    SnapshotReply, TransferId,
};

/// The receiver's processing time per message. A disk that needs longer for a megabyte is stuck.
const RECEIVER_TIME_MAX: Duration = Duration::from_secs(10);

/// The pause between finish requests. It is short because the receiver also waits before replying.
const FINISH_PAUSE: Duration = Duration::from_millis(50);

/// Pause before a receiver that installs another snapshot is asked again.
const BEGIN_PAUSE: Duration = Duration::from_secs(1);

/// Most consecutive replies without progress. A few are normal: the receiver may have dropped the
/// transfer, or written more than it could report.
const NO_PROGRESS_MAX: u32 = 3;

type Failure = StreamingError<TypeConfig>;

/// Sends `snapshot` to `target` and returns once it is installed there, or not needed.
pub(crate) async fn send(
    links: &Links,
    shipping: &Arc<Shipping>,
    target: NodeId,
    vote: Vote,
    snapshot: Snapshot,
    cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
) -> Result<SnapshotResponse<TypeConfig>, Failure> {
    let Image::Pinned(pinned) = snapshot.snapshot else {
        return Err(local_error(&io::Error::other("a staged state is not sent")));
    };
    let view = StateView::new(pinned.view());
    let features = kelp_seams::blocking(&*shipping.executor, move || view.features()).await;
    let features = features.map_err(|error| local_error(&io::Error::other(error)))?;
    let features = features.map_err(|error| local_error(&io::Error::other(error)))?;
    let sender = Sender {
        links,
        shipping,
        target,
        begin: SnapshotBegin {
            vote,
            features,
            meta: snapshot.meta,
            description: pinned.description(),
        },
        pinned,
    };
    tokio::select! {
        biased;
        closed = cancel => Err(StreamingError::Closed(closed)),
        answer = sender.run() => answer.map(SnapshotResponse::new),
    }
}

struct Sender<'a> {
    links: &'a Links,
    shipping: &'a Arc<Shipping>,
    target: NodeId,
    begin: SnapshotBegin,
    pinned: PinnedVersion,
}

impl Sender<'_> {
    async fn run(&self) -> Result<Vote, Failure> {
        let mut reply = self.send_begin().await?;
        // Do not hold the log until the receiver has replied.
        let mut shipment: Option<Shipment> = None;
        let mut best = None;
        let mut no_progress = 0;
        loop {
            reply = match reply {
                SnapshotReply::Vote(vote) => {
                    if let Some(shipment) = shipment.filter(|_| vote <= self.begin.vote) {
                        shipment.finish();
                    }
                    return Ok(vote);
                }
                SnapshotReply::Failed(reason) => {
                    tracing::error!(peer = %self.target, reason, "snapshot was refused");
                    return Err(self.unreachable(&format!("snapshot was refused: {reason}")));
                }
                SnapshotReply::Unknown => {
                    no_progress += 1;
                    if no_progress > NO_PROGRESS_MAX {
                        return Err(self.unreachable("receiver keeps dropping the transfer"));
                    }
                    best = None;
                    self.send_begin().await?
                }
                SnapshotReply::Working => {
                    tokio::time::sleep(BEGIN_PAUSE).await;
                    self.send_begin().await?
                }
                SnapshotReply::Position(transfer, at) => {
                    no_progress = if Some(at) > best { 0 } else { no_progress + 1 };
                    if no_progress > NO_PROGRESS_MAX {
                        return Err(self.unreachable("receiver is stuck"));
                    }
                    best = best.max(Some(at));
                    let (meta, pinned) = (&self.begin.meta, &self.pinned);
                    shipment
                        .get_or_insert_with(|| self.shipping.start(self.target, meta, pinned))
                        .reached(self.bytes_before(at));
                    self.send_next(transfer, at).await?
                }
            };
        }
    }

    /// The total bytes before `at`.
    fn bytes_before(&self, at: Position) -> u64 {
        let files = usize::try_from(at.file).unwrap_or(usize::MAX);
        let files = 0..files.min(self.pinned.file_count());
        let whole: u64 = files.map(|file| self.pinned.file_bytes(file)).sum();
        whole.saturating_add(at.offset)
    }

    /// Sends the chunk at `at`, or the finish request after the last file.
    async fn send_next(
        &self,
        transfer: TransferId,
        at: Position,
    ) -> Result<SnapshotReply, Failure> {
        let file = usize::try_from(at.file).unwrap_or(usize::MAX);
        if file >= self.pinned.file_count() {
            return self.send_finish(transfer).await;
        }
        let left = self.pinned.file_bytes(file).checked_sub(at.offset);
        let Some(left @ 1..) = left else {
            return Err(self.unreachable("receiver asks for bytes behind the end of a file"));
        };
        let count = usize::try_from(left)
            .unwrap_or(usize::MAX)
            .min(CHUNK_BYTES_MAX);
        let pinned = self.pinned.clone();
        let read = move || pinned.read(file, at.offset, count);
        let bytes = kelp_seams::blocking(&*self.shipping.executor, read).await;
        let bytes = bytes.map_err(|error| local_error(&error))?;
        let bytes = bytes.map_err(|error| local_error(&error))?;
        if bytes.len() != count {
            let message = format!("file {file} of the snapshot ends before its length");
            return Err(local_error(&io::Error::other(message)));
        }
        self.shipping.wait_for_rate_limit(count).await;
        let chunk = SnapshotChunk {
            transfer,
            at,
            bytes,
        };
        let reply = self.call(RaftKind::SnapshotChunk, &chunk).await?;
        let count = u64::try_from(count).expect("a chunk is bounded");
        SnapshotCounters::add(&self.shipping.counters.sent_bytes, count);
        Ok(reply)
    }

    async fn send_begin(&self) -> Result<SnapshotReply, Failure> {
        self.call(RaftKind::SnapshotBegin, &self.begin).await
    }

    /// Asks until the receiver has installed the snapshot or says what it lacks.
    async fn send_finish(&self, transfer: TransferId) -> Result<SnapshotReply, Failure> {
        loop {
            match self.call(RaftKind::SnapshotFinish, &transfer).await? {
                SnapshotReply::Working => tokio::time::sleep(FINISH_PAUSE).await,
                other => return Ok(other),
            }
        }
    }

    async fn call(&self, kind: RaftKind, body: &impl Codec) -> Result<SnapshotReply, Failure> {
        let request = message::encode_request(kind, self.links.group, body);
        // Only a begin request can be this large.
        if request.len() > BEGIN_BYTES_MAX {
            return Err(self.unreachable("the state has too many files to be described"));
        }
        let deadline = self.links.append_deadline(request.len()) + RECEIVER_TIME_MAX;
        let class = PeerClass::Snapshot;
        let call = self.links.call(self.target, class, kind, request, deadline);
        let body = call.await.map_err(|error| {
            let action = RPCTypes::InstallSnapshot;
            self.links.rpc_error(error, self.target, action, deadline)
        })?;
        SnapshotReply::decode(body)
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))
    }

    /// Makes openraft wait before it tries again.
    fn unreachable(&self, reason: &str) -> Failure {
        tracing::warn!(peer = %self.target, reason, "snapshot is not sent");
        StreamingError::Unreachable(Unreachable::from_string(reason))
    }
}

/// A snapshot that cannot be read here: the replica must stop.
fn local_error(error: &(impl std::error::Error + 'static)) -> Failure {
    StreamingError::StorageError(StorageError::read_snapshot(
        None,
        TypeConfig::err_from_error(error),
    ))
}
