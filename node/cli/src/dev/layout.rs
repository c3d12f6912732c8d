//! The directory layout of a development cluster.
//!
//! ```text
//! DIR/KELP_DEV  LOCK  cluster.json  supervisor.json  control/
//! DIR/shards.json            only with `--shards`
//! DIR/monitoring/            for Prometheus and Grafana
//! DIR/certs/ca.crt, ca.key   authority
//! DIR/certs/n<id>/           bundle of a node
//! DIR/certs/client/          bundle of a client
//! DIR/n<id>/data             data of a node
//! DIR/n<id>/kelp.log         its log
//! DIR/n<id>/node.json        what `kelp dev node add` tells the supervisor of it
//! ```

use std::io;
use std::path::{Path, PathBuf};

use kelp_command::files;

/// The paths of one development cluster.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    root: PathBuf,
}

impl Layout {
    pub(crate) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
        }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Marks the directory as owned by `kelp dev`, which may recreate anything in it.
    pub(crate) fn marker(&self) -> PathBuf {
        self.root.join("KELP_DEV")
    }

    /// Held by the supervisor while it runs.
    pub(crate) fn lock(&self) -> PathBuf {
        self.root.join("LOCK")
    }

    /// The identity of the supervisor.
    pub(crate) fn supervisor(&self) -> PathBuf {
        self.root.join("supervisor.json")
    }

    /// How the cluster was divided into shards.
    pub(crate) fn shards(&self) -> PathBuf {
        self.root.join("shards.json")
    }

    /// Requests to the supervisor and its replies.
    pub(crate) fn control(&self) -> PathBuf {
        self.root.join("control")
    }

    /// The files of Prometheus and Grafana.
    pub(crate) fn monitoring(&self) -> PathBuf {
        self.root.join("monitoring")
    }

    /// The certificate authority.
    pub(crate) fn authority(&self) -> PathBuf {
        self.root.join("certs")
    }

    /// The bundle of a node.
    pub(crate) fn node_certs(&self, id: u16) -> PathBuf {
        self.authority().join(format!("n{id}"))
    }

    /// The bundle of a client.
    pub(crate) fn client_certs(&self) -> PathBuf {
        self.authority().join("client")
    }

    /// The data directory of a node.
    pub(crate) fn data(&self, id: u16) -> PathBuf {
        self.node(id).join("data")
    }

    /// Held by a node while it uses its data.
    pub(crate) fn data_lock(&self, id: u16) -> PathBuf {
        self.data(id).join("LOCK")
    }

    /// The log file of a node.
    pub(crate) fn log(&self, id: u16) -> PathBuf {
        self.node(id).join("kelp.log")
    }

    /// The description of an added node, for the supervisor.
    pub(crate) fn description(&self, id: u16) -> PathBuf {
        self.node(id).join("node.json")
    }

    /// All nodes that have a log, also removed ones.
    pub(crate) fn ids(&self) -> io::Result<Vec<u16>> {
        let mut ids = self.folder_ids()?;
        ids.retain(|id| files::exists(&self.log(*id)));
        Ok(ids)
    }

    /// All nodes that have a directory.
    pub(crate) fn folder_ids(&self) -> io::Result<Vec<u16>> {
        let names = files::list(&self.root)?;
        let ids = names
            .iter()
            .filter_map(|name| name.strip_prefix('n')?.parse().ok());
        Ok(ids.collect())
    }

    /// The directory of one node.
    pub(crate) fn node(&self, id: u16) -> PathBuf {
        self.root.join(format!("n{id}"))
    }
}
