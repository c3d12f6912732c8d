//! `cluster.json`: describes a `kelp dev` cluster. Scripts and tests rely on its format.

use std::io;
use std::path::{Path, PathBuf};

use kelp_command::files;
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::ports::{NodePorts, address};

/// The name of the file in the directory of a development cluster.
pub(crate) const CLUSTER_FILE: &str = "cluster.json";
/// Far above the file size of the largest cluster.
const CLUSTER_FILE_BYTES_MAX: u64 = 1 << 20;

/// The whole file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterFile {
    /// 32 hexadecimal digits.
    pub(crate) cluster_id: String,
    /// In the order of their ids.
    pub(crate) nodes: Vec<ClusterNode>,
    /// The address of the console while it is served. That of an earlier supervisor is not read.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) console: Option<String>,
}

/// One node; addresses are `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterNode {
    /// The node id, from 1.
    pub(crate) id: u16,
    /// Its name.
    pub(crate) name: String,
    /// Its process id; null while it is down.
    pub(crate) pid: Option<u32>,
    /// The port of the binary protocol.
    pub(crate) client: String,
    /// The Redis port; null in files of clusters that were made before there was one.
    pub(crate) resp: Option<String>,
    /// The port for other nodes.
    pub(crate) peer: String,
    /// The port of metrics and health.
    pub(crate) http: String,
    /// Its data directory.
    pub(crate) data_dir: PathBuf,
    /// Its log file.
    pub(crate) log: PathBuf,
}

impl ClusterNode {
    /// A node that does not run yet.
    pub(crate) fn new(id: u16, ports: NodePorts, layout: &Layout) -> Self {
        Self {
            id,
            name: format!("n{id}"),
            pid: None,
            client: address(ports.client),
            resp: ports.resp.map(address),
            peer: address(ports.peer),
            http: address(ports.http),
            data_dir: layout.data(id),
            log: layout.log(id),
        }
    }
}

impl ClusterFile {
    /// Reads the file of the cluster in `directory`; `None` when there is none.
    ///
    /// # Errors
    /// `InvalidData` when the file is there and is not a cluster file.
    pub(crate) fn read(directory: &Path) -> io::Result<Option<Self>> {
        let bytes = match files::read(&directory.join(CLUSTER_FILE), CLUSTER_FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        Ok(Some(serde_json::from_slice(&bytes)?))
    }

    /// Atomically replaces the cluster file in `directory`.
    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        files::write_atomically(&directory.join(CLUSTER_FILE), self.encode().as_bytes())
    }

    fn encode(&self) -> String {
        let text = serde_json::to_string_pretty(self);
        text.expect("names, numbers and UTF-8 paths made by this program always encode") + "\n"
    }

    /// The client addresses, separated by commas, as `--endpoints` takes them.
    pub(crate) fn endpoints(&self) -> String {
        let addresses: Vec<&str> = self.nodes.iter().map(|node| node.client.as_str()).collect();
        addresses.join(",")
    }
}

#[cfg(test)]
mod tests;
