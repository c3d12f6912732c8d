//! Keeps the data of a removed pod beside its data directory, until the cluster has replaced it.
//!
//! ```text
//! data --removed--> data.removed-ID --caught up, or no space to copy--> data.deleting --> gone
//!                                  '--not the past of its shard--> data.other-history-N
//! ```
//!
//! A node returns under the id of its directory only to the cluster that knew that directory. So a
//! node deletes only the folder with its own id, and a cluster on empty disks deletes none (ADR 58).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kelp_command::files;
use kelp_raft::Raft;
use kelp_seams::Executor;
use kelp_state::DatabaseId;
use kelp_storage::seams::{RealFs, Vfs as _};
use tokio::time::sleep;

/// A copy fills less of the disk in this time than the old data takes.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The place of the former contents of one data directory.
#[derive(Clone)]
pub struct SetAside {
    directory: PathBuf,
    kept: PathBuf,
    deleting: PathBuf,
}

impl SetAside {
    /// For the data with this `id`. Nothing is touched yet.
    pub fn of(directory: &Path, id: DatabaseId) -> Self {
        // Strip any trailing slash.
        let directory: PathBuf = directory.components().collect();
        Self {
            kept: directory.with_added_extension(format!("removed-{id}")),
            deleting: directory.with_added_extension("deleting"),
            directory,
        }
    }

    /// Where the data is kept.
    pub fn path(&self) -> &Path {
        &self.kept
    }

    /// Moves the data directory here. If data is kept already, the directory never caught up with
    /// it, and is deleted instead.
    pub fn keep(&self) -> io::Result<()> {
        if files::exists(&self.kept) {
            return self.delete(&self.directory);
        }
        RealFs.rename(&self.directory, &self.kept)?;
        files::sync_directory_of(&self.kept)
    }

    /// Takes the kept data out of all deletions, because the cluster may lack writes that it has.
    /// Returns its new place.
    pub fn keep_for_good(&self) -> io::Result<PathBuf> {
        let mut names = (1..u32::MAX).map(|number| {
            self.directory
                .with_added_extension(format!("other-history-{number}"))
        });
        let path = names
            .find(|path| !files::exists(path))
            .ok_or(io::ErrorKind::AlreadyExists)?;
        RealFs.rename(&self.kept, &path)?;
        files::sync_directory_of(&path).map(|()| path)
    }

    /// Deletes the kept data if a copy of its size would not fit. A majority of the node's shard must
    /// just have answered. Returns whether it was deleted.
    pub fn delete_if_space_is_short(&self) -> io::Result<bool> {
        if !files::exists(&self.kept) {
            return Ok(false);
        }
        let names = files::list(&self.kept)?.into_iter();
        let lengths = names.map(|name| files::length(&self.kept.join(name)));
        let is_short = RealFs.free_space(&self.kept)? < lengths.sum::<io::Result<u64>>()?;
        if is_short {
            self.delete(&self.kept)?;
        }
        Ok(is_short)
    }

    /// Deletes the kept data once this node has all that is committed. The task ends with the runtime
    /// at the latest.
    pub(super) fn delete_when_replaced(self, raft: &Raft, executor: &Arc<dyn Executor>) {
        if files::exists(&self.kept) || files::exists(&self.deleting) {
            tokio::spawn(self.follow(raft.clone(), Arc::clone(executor)));
        }
    }

    async fn follow(self, raft: Raft, executor: Arc<dyn Executor>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let Ok(point) = raft.read_index(CHECK_INTERVAL).await else {
                continue;
            };
            let has_caught_up = raft.wait_applied(point.index, CHECK_INTERVAL).await.is_ok();
            let own = self.clone();
            let deleted = kelp_seams::blocking(&*executor, move || {
                if has_caught_up {
                    own.delete(&own.kept).map(|()| true)
                } else {
                    own.delete_if_space_is_short()
                }
            });
            let path = self.kept.display();
            match deleted.await {
                Ok(Ok(false)) => continue,
                Ok(Ok(true)) => {
                    tracing::info!(%path, "the data from before the removal is deleted");
                }
                Ok(Err(error)) => {
                    tracing::warn!(%path, %error, "the data from before the removal stays");
                }
                Err(_) => {}
            }
            return;
        }
    }

    /// The rename comes first, so that half of a folder is never taken for data.
    fn delete(&self, folder: &Path) -> io::Result<()> {
        if files::exists(&self.deleting) {
            files::remove_directory(&self.deleting)?;
        }
        if files::exists(folder) {
            RealFs.rename(folder, &self.deleting)?;
            files::sync_directory_of(&self.deleting)?;
            files::remove_directory(&self.deleting)?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_methods,
    reason = "the free space is that of a real disk"
)]
mod tests {
    use std::fs::{self, OpenOptions};

    use super::*;

    #[test]
    fn kept_data_is_deleted_early_only_if_a_copy_would_not_fit() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("data");
        let aside = SetAside::of(&directory, DatabaseId::from_bytes([1; 16]));
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("table"), "rows").unwrap();
        aside.keep().unwrap();
        assert!(!aside.delete_if_space_is_short().unwrap());

        // The file is sparse, so it takes no space.
        let table = OpenOptions::new()
            .write(true)
            .open(aside.path().join("table"));
        let free_bytes = RealFs.free_space(folder.path()).unwrap();
        table.unwrap().set_len(free_bytes + (64 << 30)).unwrap();
        assert!(aside.delete_if_space_is_short().unwrap());
        assert_eq!(files::list(folder.path()).unwrap().len(), 0);
    }
}
