//! Maps keys to replicas.

use std::sync::Arc;

use super::Replica;

/// The replicas of this node by key range. Currently one replica has all keys.
#[derive(Clone)]
pub struct Ranges {
    replica: Arc<Replica>,
}

impl Ranges {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self { replica }
    }

    /// The replica with a key of a database.
    pub(crate) fn of(&self, _database: u8, _key: &[u8]) -> &Arc<Replica> {
        &self.replica
    }

    /// The replica that knows the members of the cluster.
    pub fn first(&self) -> &Arc<Replica> {
        &self.replica
    }
}
