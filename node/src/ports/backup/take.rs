//! The receiving end of a backup: from a node into a directory.

use bytes::{Buf, Bytes};
use kelp_client::{Client, ClientError};
use kelp_storage::{Backup, BackupError, BackupFile, BackupFolder};

use serde_json::json;

use super::BackupStep;

/// The result of a backup.
#[derive(Clone, Debug)]
pub struct Taken {
    /// The backup's metadata.
    pub backup: Backup,
    /// The number of files.
    pub files: usize,
    /// Their total size.
    pub bytes: u64,
    /// Bytes copied; the rest was already present.
    pub copied_bytes: u64,
}

/// A backup failed. The previous backup, if any, is intact.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TakeError {
    /// A request to the node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Access to the backup directory failed.
    #[error(transparent)]
    Folder(#[from] BackupError),
    /// The node sent an invalid reply.
    #[error("the node sent what is not understood: {0}")]
    NotUnderstood(&'static str),
}

/// Copies the data of the single node of `client` into `folder`, skipping existing files.
///
/// The backup has every write that was acknowledged before this was called.
///
/// # Errors
/// See [`TakeError`].
pub async fn take(client: &Client, folder: &BackupFolder) -> Result<Taken, TakeError> {
    take_with_progress(client, folder, |_, _| {}).await
}

/// Like [`take`], and reports the bytes that are in the folder and those of the whole backup.
pub(crate) async fn take_with_progress(
    client: &Client,
    folder: &BackupFolder,
    show: impl Fn(u64, u64),
) -> Result<Taken, TakeError> {
    let _lock = folder.prepare()?;
    let mut answer = ask(client, BackupStep::Begin).await?;
    if answer.len() < size_of::<u64>() {
        return Err(TakeError::NotUnderstood("the answer is too short"));
    }
    let copy = answer.get_u64();
    let taken = receive(client, folder, copy, &answer, show).await;
    // Best effort: the copy expires after a minute anyway.
    let end = json!({"end": {"copy": copy, "complete": taken.is_ok()}});
    drop(client.backup_step(&end.to_string()).await);
    taken
}

async fn receive(
    client: &Client,
    folder: &BackupFolder,
    copy: u64,
    content: &[u8],
    show: impl Fn(u64, u64),
) -> Result<Taken, TakeError> {
    let backup = Backup::decode(content).map_err(TakeError::NotUnderstood)?;
    let files = backup.files().map_err(TakeError::NotUnderstood)?;
    let bytes = files.iter().map(|file| file.bytes).sum();
    let (mut copied_bytes, mut done) = (0, 0);
    show(0, bytes);
    for (number, file) in files.iter().enumerate() {
        if !folder.has(file)? {
            let show = |written| show(done + written, bytes);
            receive_file(client, folder, copy, number, file, show).await?;
            copied_bytes += file.bytes;
        }
        done += file.bytes;
        show(done, bytes);
    }
    folder.seal(&backup)?;
    Ok(Taken {
        backup,
        files: files.len(),
        bytes,
        copied_bytes,
    })
}

async fn receive_file(
    client: &Client,
    folder: &BackupFolder,
    copy: u64,
    number: usize,
    file: &BackupFile,
    show: impl Fn(u64),
) -> Result<(), TakeError> {
    let mut copying = folder.copy(file)?;
    while copying.written() < file.bytes {
        let step = BackupStep::Read {
            copy,
            file: number,
            offset: copying.written(),
        };
        let piece = ask(client, step).await?;
        if piece.is_empty() {
            return Err(TakeError::NotUnderstood("a file ends too early"));
        }
        copying.write(&piece)?;
        show(copying.written());
    }
    Ok(copying.finish()?)
}

async fn ask(client: &Client, step: BackupStep) -> Result<Bytes, ClientError> {
    let step = serde_json::to_string(&step).expect("numbers are JSON");
    client.backup_step(&step).await
}
