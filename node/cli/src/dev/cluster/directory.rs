//! Where a development cluster keeps its data, and when that is deleted.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kelp_command::words::for_shell;
use kelp_command::{Environment, Failure, files, system, terminal};
use kelp_seams::Rng;
use tokio::time::{Instant, sleep};

use super::{io_failure, rng};
use crate::dev::cluster_file::CLUSTER_FILE;
use crate::dev::layout::Layout;
use crate::dev::supervisor::STOP_GRACE;

/// The contents of the marker file.
const MARKER_TEXT: &[u8] = b"This directory belongs to `kelp dev`.\n";

/// The pause between two checks whether a node has exited.
const EXIT_POLL: Duration = Duration::from_millis(50);

/// Where the data is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// A directory that stays.
    Kept(PathBuf),
    /// A new directory that is removed at the end.
    Temporary,
}

impl Place {
    /// The place without `--dir`. A cluster cannot change its base port, so each has its own.
    pub(crate) fn usual(base_port: u16, environment: Environment<'_>) -> Result<Self, Failure> {
        // With a relative path, the place would depend on the working directory.
        let path = |name| environment(name).map(PathBuf::from);
        let path = |name| path(name).filter(|path| path.is_absolute());
        let data = path("XDG_DATA_HOME").or_else(|| Some(path("HOME")?.join(system::DATA_HOME)));
        let data = data.ok_or_else(|| {
            Failure::usage("HOME names no directory for the data: give --dir DIR or --temporary")
        })?;
        Ok(Self::Kept(data.join(format!("kelp/dev/{base_port}"))))
    }
}

/// The directory of a development cluster, which only this process uses.
pub(super) struct ClusterDir {
    pub(super) layout: Layout,
    is_temporary: bool,
    _lock: File,
}

impl ClusterDir {
    pub(super) fn open(place: &Place) -> Result<Self, Failure> {
        let path = match place {
            Place::Kept(path) => {
                files::create_directory(path).map_err(|error| Failure::directory(path, &error))?;
                path.clone()
            }
            Place::Temporary => {
                let name = format!("kelp-dev-{:016x}", rng()?.next_u64());
                let path = files::temporary_on_disk().join(name);
                files::create_new_directory(&path).map_err(|error| io_failure(&path, &error))?;
                path
            }
        };
        claim(&Layout::new(&path))?;
        let path = files::absolute(&path).map_err(|error| io_failure(&path, &error))?;
        if path.to_str().is_none() {
            let problem = "the path must be UTF-8, because cluster.json names it";
            return Err(Failure::unusable(&path, problem));
        }
        let layout = Layout::new(&path);
        let lock =
            files::lock(&layout.lock()).map_err(|error| io_failure(&layout.lock(), &error))?;
        let lock = lock.ok_or_else(|| {
            Failure::refused(format!(
                "another `kelp dev` runs in {}: stop it, or choose other ports and another --dir \
                 or --temporary",
                path.display()
            ))
        })?;
        Ok(Self {
            layout,
            is_temporary: *place == Place::Temporary,
            _lock: lock,
        })
    }

    /// Waits until no node uses the data. The nodes of a killed supervisor exit a moment after it.
    pub(super) async fn wait_for_earlier_nodes(&self) -> Result<(), Failure> {
        let (layout, deadline) = (&self.layout, Instant::now() + STOP_GRACE);
        let ids = layout.ids();
        for id in ids.map_err(|error| io_failure(layout.root(), &error))? {
            let path = layout.data_lock(id);
            let is_used = || match files::exists(&path).then(|| files::lock(&path)) {
                Some(Err(error)) => Err(io_failure(&path, &error)),
                lock => Ok(matches!(lock, Some(Ok(None)))),
            };
            while is_used()? {
                if Instant::now() >= deadline {
                    let data = layout.data(id);
                    let text = format!("another process uses {}: stop it", data.display());
                    return Err(Failure::refused(text));
                }
                sleep(EXIT_POLL).await;
            }
        }
        Ok(())
    }

    /// Deletes the cluster, and leaves all other files. After an interruption, it can run again.
    pub(super) fn clear(&self) -> Result<(), Failure> {
        let (layout, root) = (&self.layout, self.layout.root());
        // Other programs have a `cluster.json` too.
        if !files::exists(&layout.marker()) {
            return Err(Failure::refused(format!(
                "`kelp dev` has not made {}, so --fresh deletes nothing there",
                root.display()
            )));
        }
        // The cluster file first: without it, no start resumes what is left.
        for path in [root.join(CLUSTER_FILE), layout.shards()] {
            files::remove(&path).map_err(|error| io_failure(&path, &error))?;
        }
        let nodes = layout.folder_ids();
        let nodes = nodes.map_err(|error| io_failure(root, &error))?;
        let nodes = nodes.into_iter().map(|id| layout.node(id));
        let folders = nodes.chain([layout.authority(), layout.control(), layout.monitoring()]);
        for path in folders.filter(|path| files::exists(path)) {
            files::remove_directory(&path).map_err(|error| io_failure(&path, &error))?;
        }
        Ok(())
    }

    /// Removes a temporary directory unless `keep` is set.
    pub(super) fn close(self, keep: bool) {
        if !self.is_temporary {
            return;
        }
        let path = self.layout.root();
        if keep {
            terminal::message(format!(
                "kept {path}: `kelp dev --dir {path}` resumes it",
                path = for_shell(path.display())
            ));
        } else if let Err(error) = files::remove_directory(path) {
            terminal::message(format!("cannot remove {}: {error}", path.display()));
        }
    }
}

/// The failure of options that do not fit the cluster in `root`, which has `property`.
pub(super) fn mismatch(root: &Path, property: &str) -> Failure {
    Failure::usage(format!(
        "{root} holds a cluster {property}: `kelp dev --dir {root}` resumes it, --fresh deletes \
         it, and another --dir or --temporary leaves it alone",
        root = for_shell(root.display())
    ))
}

/// Marks an empty directory as a development cluster. Refuses one with other contents, so that
/// unrelated files are never reused or deleted.
fn claim(layout: &Layout) -> Result<(), Failure> {
    let root = layout.root();
    if files::exists(&layout.marker()) || files::exists(&root.join(CLUSTER_FILE)) {
        return Ok(());
    }
    let names = files::list(root).map_err(|error| io_failure(root, &error))?;
    if let Some(name) = names.first() {
        return Err(Failure::refused(format!(
            "{} holds {name} and no development cluster: give an empty or absent directory \
             with --dir",
            root.display()
        )));
    }
    let marker = layout.marker();
    files::write_atomically(&marker, MARKER_TEXT).map_err(|error| Failure::directory(root, &error))
}
