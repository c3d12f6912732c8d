//! The receiving end of a backup: from a node into a target with generations.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_backup::{NewGeneration, Repository, RepositoryError, TargetEnd, Writer};
use kelp_client::Client;
use kelp_state::Position;
use kelp_storage::Backup;
use tokio::time::sleep;

use super::{RemoteCopy, TakeError, Wanted};

/// The node is reminded of the copy this often while the target is slow.
const REMINDER_INTERVAL: Duration = Duration::from_secs(10);

/// After a quarter of an hour the target hangs, and the node may release its files.
const REMINDERS_MAX: u32 = 90;

/// A finished backup.
pub struct AddedGeneration {
    pub backup: Backup,
    /// The bytes of the tables that the target lacked.
    pub copied_bytes: u64,
    /// For pruning.
    pub writer: Writer,
}

/// Adds the state of the single node of `client`, if that continues the target. `show` gets the bytes
/// that the target has so far, and those of all tables.
pub async fn add_generation(
    client: &Client,
    repository: &Repository,
    wanted: Wanted,
    show: impl Fn(u64, u64),
) -> Result<AddedGeneration, TakeError> {
    // Before the state is pinned, so that a concurrent backup cannot be the newer one.
    let end = repository.end(None).await?;
    let (copy, reminders) = (RemoteCopy::begin(client, wanted).await?, AtomicU32::new(0));
    let remind = async {
        loop {
            sleep(REMINDER_INTERVAL).await;
            if (1..=REMINDERS_MAX).contains(&reminders.fetch_add(1, Ordering::Relaxed)) {
                drop(copy.read(0, 0).await);
            }
        }
    };
    let added = tokio::select! {
        biased;
        added = add(&copy, repository, (end, wanted), &reminders, show) => added,
        never = remind => never,
    };
    copy.end(added.is_ok()).await;
    added
}

async fn add(
    copy: &RemoteCopy<'_>,
    repository: &Repository,
    (end, wanted): (TargetEnd, Wanted),
    reminders: &AtomicU32,
    show: impl Fn(u64, u64),
) -> Result<AddedGeneration, TakeError> {
    // The caller tries another node after such a failure.
    let of_node = &Mutex::new(None);
    let read = |file, offset| async move {
        reminders.store(0, Ordering::Relaxed);
        copy.read(file, offset).await.map_err(|error| {
            let failure = RepositoryError::Source(error.to_string());
            *lock(of_node) = Some(error);
            failure
        })
    };
    let added = async {
        let lineage = repository.lineage_of(&copy.backup, read).await?;
        let (position, relate) = (lineage.end().clone(), |other: &Position| {
            Ok(lineage.relate(other))
        });
        let writer = end
            .admit(position.clone(), wanted.stale.is_some(), relate)?
            .open()
            .await?;
        let (backup, is_archived) = (copy.backup.clone(), false);
        let added = writer
            .add(
                NewGeneration {
                    backup,
                    position,
                    is_archived,
                },
                read,
                show,
            )
            .await?;
        Ok(AddedGeneration {
            backup: copy.backup.clone(),
            copied_bytes: added.copied_bytes,
            writer,
        })
    };
    let added: Result<_, RepositoryError> = added.await;
    added.map_err(|error| lock(of_node).take().map_or(error.into(), TakeError::Client))
}
