//! A client's view of a state that a node keeps pinned for it.

use bytes::{Buf, Bytes};
use kelp_client::{Client, ClientError, Status};
use kelp_redis::rdb::RdbPiece;
use kelp_storage::Backup;
use serde::Serialize;

use super::export::decode_piece;
use super::{BackupStep, CopyStep, ExportRequest, TakeError, Wanted};
use crate::ports::services::shards::ShardsReport;

/// A copy that has begun. It expires after a minute without a request.
pub struct RemoteCopy<'a> {
    client: &'a Client,
    copy: u64,
    /// Its revision and tables.
    pub backup: Backup,
}

impl<'a> RemoteCopy<'a> {
    /// The map of the node of `client`.
    pub async fn shards(client: &Client) -> Result<ShardsReport, TakeError> {
        let json = request(client, CopyStep::Shards).await?;
        serde_json::from_slice(&json).map_err(|_| TakeError::NotUnderstood("the map of the shards"))
    }

    /// Pins the state of the single node of `client`.
    pub async fn begin(client: &'a Client, wanted: Wanted) -> Result<Self, TakeError> {
        let answer = match wanted.stale {
            _ if wanted.part.is_some() => request(client, CopyStep::BeginShard(wanted)).await?,
            Some(step) => request(client, step).await?,
            None => request(client, BackupStep::Begin).await?,
        };
        let (copy, backup) = decode_begun(answer)?;
        Ok(Self {
            client,
            copy,
            backup,
        })
    }

    /// The next bytes of a table; none at its end.
    pub async fn read(&self, file: usize, offset: u64) -> Result<Bytes, ClientError> {
        let copy = self.copy;
        request(self.client, BackupStep::Read { copy, file, offset }).await
    }

    /// Releases the copy. `is_backup` makes it the node's last backup.
    pub async fn end(self, is_backup: bool) {
        let end = BackupStep::End {
            copy: self.copy,
            complete: Some(is_backup),
        };
        // Best effort: the copy expires anyway.
        drop(request(self.client, end).await);
    }
}

/// An export that has begun. It expires after a minute without a request.
pub struct RemoteExport {
    client: Client,
    copy: u64,
    request: ExportRequest,
    /// The highest revision of its state.
    pub revision: u64,
}

impl RemoteExport {
    /// Pins the state of the single node of `client`; `None` if the node is too old for that.
    pub async fn begin(
        client: Client,
        wanted: Wanted,
        export: &ExportRequest,
    ) -> Result<Option<Self>, TakeError> {
        let step = CopyStep::BeginExport {
            wanted,
            request: export.clone(),
        };
        let begun = if_known(request(&client, step).await)?.map(decode_begun);
        Ok(begun.transpose()?.map(|(copy, backup)| Self {
            client,
            copy,
            request: export.clone(),
            revision: backup.revision,
        }))
    }

    /// The piece with this 0-based number: the next one, or the last again.
    pub async fn read(&self, piece: u64) -> Result<RdbPiece, TakeError> {
        let step = CopyStep::Export {
            copy: self.copy,
            piece,
            request: self.request.clone(),
        };
        let answer = request(&self.client, step).await?;
        decode_piece(answer).ok_or(TakeError::NotUnderstood("a piece of the export"))
    }

    /// Releases the state, which otherwise expires.
    pub async fn end(&self) {
        drop(request(&self.client, CopyStep::EndExport { copy: self.copy }).await);
    }
}

/// The number and the description of a new copy.
fn decode_begun(mut answer: Bytes) -> Result<(u64, Backup), TakeError> {
    let too_short = |_| TakeError::NotUnderstood("the answer is too short");
    let copy = answer.try_get_u64().map_err(too_short)?;
    let backup = Backup::decode(&answer).map_err(TakeError::NotUnderstood)?;
    Ok((copy, backup))
}

/// `None` if the node does not know the step.
fn if_known(answer: Result<Bytes, ClientError>) -> Result<Option<Bytes>, ClientError> {
    match answer {
        Err(ClientError::Refused {
            status: Status::BadRequest,
            ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

async fn request(client: &Client, step: impl Serialize) -> Result<Bytes, ClientError> {
    let step = serde_json::to_string(&step).expect("numbers are JSON");
    client.backup_step(&step).await
}
