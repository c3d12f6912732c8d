//! Resource usage of nodes.

use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use kelp_test_kit::Metrics;

use crate::DevCluster;

/// A sample of one node's resource usage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeResources {
    /// The node id.
    pub node: u16,
    /// Memory in use, in KiB.
    pub resident_kib: u64,
    /// Open file descriptors.
    pub descriptors: usize,
    /// Bytes of all files of its data directory.
    pub disk_bytes: u64,
    /// Files of its write-ahead log.
    pub wal_files: usize,
    /// Its sorted tables.
    pub tables: usize,
}

impl NodeResources {
    /// Samples every running node of `cluster`.
    pub(super) async fn of(cluster: &DevCluster) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for node in cluster.nodes()? {
            if node.pid.is_none() {
                continue;
            }
            let metrics = Metrics::scrape(&node.http).await?;
            let count = |name: &'static str| metrics.count(name).context(name);
            let mut resources = Self {
                node: node.id,
                resident_kib: count("process_resident_memory_bytes")? >> 10,
                descriptors: count("process_open_fds")?.try_into()?,
                ..Self::default()
            };
            resources.measure_directory(&node.data_dir)?;
            all.push(resources);
        }
        Ok(all)
    }

    fn measure_directory(&mut self, directory: &Path) -> Result<()> {
        for file in fs::read_dir(directory)? {
            let file = file?;
            // The file may have been deleted since it was listed.
            let Ok(metadata) = file.metadata() else {
                continue;
            };
            self.disk_bytes += metadata.len();
            match file.path().extension().and_then(|name| name.to_str()) {
                Some("wal") => self.wal_files += 1,
                Some("sst") => self.tables += 1,
                _ => {}
            }
        }
        Ok(())
    }
}

impl fmt::Display for NodeResources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "node {}: {} MiB of memory, {} descriptors, {} MiB on disk in {} log files and {} tables",
            self.node,
            self.resident_kib >> 10,
            self.descriptors,
            self.disk_bytes >> 20,
            self.wal_files,
            self.tables,
        )
    }
}
