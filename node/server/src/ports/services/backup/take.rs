//! The receiving end of a backup: from a node into a directory.

use kelp_client::{Client, ClientError};
use kelp_storage::{Backup, BackupError, BackupFile, BackupFolder};

use super::{RemoteCopy, Wanted, succession};

/// The result of a backup.
#[derive(Clone, Debug)]
pub struct Taken {
    /// The backup's metadata.
    pub backup: Backup,
    /// Their total size.
    pub bytes: u64,
    /// Bytes copied; the rest was already present.
    pub copied_bytes: u64,
    /// The files of the earlier backup that were damaged or missing, and were copied again.
    pub repaired: Vec<String>,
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
    /// The directory holds a backup with data that the new one may lack.
    #[error("the earlier backup is kept: {0}")]
    EarlierKept(String),
    /// The target of generations has failed.
    #[error(transparent)]
    Repository(#[from] kelp_backup::RepositoryError),
}

/// How a backup is taken.
#[derive(Clone, Copy, Debug, Default)]
pub struct TakeOptions {
    pub wanted: Wanted,
    /// Whether any earlier backup may be replaced.
    pub replaces: bool,
}

/// Copies the data of the single node of `client` into `folder`, skipping intact files.
///
/// The backup has every write that was acknowledged before this was called. It replaces an earlier
/// one only if that is of the same cluster and history, and the cluster has not lost all its keys.
/// `show` gets the bytes that are in the folder, and those of the whole backup.
///
/// # Errors
/// See [`TakeError`].
pub async fn take(
    client: &Client,
    folder: &BackupFolder,
    options: TakeOptions,
    show: impl Fn(u64, u64),
) -> Result<Taken, TakeError> {
    let _lock = folder.prepare()?;
    let earlier = match folder.read() {
        _ if options.replaces => None,
        Ok(earlier) => Some(earlier),
        Err(BackupError::Missing(_)) => None,
        // A newer release may have written it, and its tables may be all that is left of a cluster.
        Err(error @ BackupError::Damaged { .. }) => {
            return Err(TakeError::EarlierKept(error.to_string()));
        }
        Err(error) => return Err(error.into()),
    };
    let copy = RemoteCopy::begin(client, options.wanted).await?;
    let received = receive(&copy, folder, earlier.as_ref(), show).await;
    copy.end(received.is_ok()).await;
    received
}

async fn receive(
    copy: &RemoteCopy<'_>,
    folder: &BackupFolder,
    earlier: Option<&Backup>,
    show: impl Fn(u64, u64),
) -> Result<Taken, TakeError> {
    let backup = copy.backup.clone();
    let files = backup.files().map_err(TakeError::NotUnderstood)?;
    let mut expected = Vec::new();
    if let Some(earlier) = earlier {
        succession::check_lists(earlier, &backup).map_err(TakeError::EarlierKept)?;
        expected = earlier.files().map_err(TakeError::NotUnderstood)?;
    }
    let bytes = files.iter().map(|file| file.bytes).sum();
    let (mut copied_bytes, mut done, mut repaired) = (0, 0, Vec::new());
    show(0, bytes);
    for (number, file) in files.iter().enumerate() {
        if folder.has(file)? {
            // Checking many files takes long. This empty read keeps the copy from expiring.
            copy.read(number, file.bytes).await?;
        } else {
            let show = |written| show(done + written, bytes);
            receive_file(copy, folder, number, file, show).await?;
            copied_bytes += file.bytes;
            repaired.extend(expected.contains(file).then(|| file.name.clone()));
        }
        done += file.bytes;
        show(done, bytes);
    }
    if let Some(earlier) = earlier
        && let Err(objection) = succession::check_contents(folder, earlier, &backup)
    {
        // Removes the new files. If that fails, they stay until the next backup, and harm nothing.
        drop(folder.seal(earlier));
        return Err(TakeError::EarlierKept(objection));
    }
    folder.seal(&backup)?;
    Ok(Taken {
        backup,
        bytes,
        copied_bytes,
        repaired,
    })
}

async fn receive_file(
    copy: &RemoteCopy<'_>,
    folder: &BackupFolder,
    number: usize,
    file: &BackupFile,
    show: impl Fn(u64),
) -> Result<(), TakeError> {
    let mut copying = folder.copy(file)?;
    while copying.written() < file.bytes {
        let piece = copy.read(number, copying.written()).await?;
        if piece.is_empty() {
            return Err(TakeError::NotUnderstood("a file ends too early"));
        }
        copying.write(&piece)?;
        show(copying.written());
    }
    Ok(copying.finish()?)
}
