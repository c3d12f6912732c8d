//! The backups of shards. Shard 0 has the target itself, and shard N its folder `shard-N`.
//!
//! A child's first generation may take hours. Until then its archive continues that of its parent,
//! from the revision that the object `ORIGIN` names (docs/adr/0068).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use kelp_raft::shard::{FIRST_SHARD, Origin};
use kelp_raft::{ClusterId, GroupId, Revision};

use crate::error::Result;
use crate::generation::GenerationName;
use crate::repository::Repository;
use crate::sealed;
use crate::store::{Fill, Object, Store};
use crate::target::Target;

/// The folder with one object for each shard besides 0, because a store lists no folders.
pub(crate) const SHARDS: &str = "shards";
pub(crate) const ORIGIN: &str = "ORIGIN";

const FOLDER_PREFIX: &str = "shard-";
const MAGIC: [u8; 4] = *b"KORG";

/// It has 30.
const ORIGIN_BYTES_MAX: usize = 64;

/// The directory of a shard within that of the cluster's backup.
pub fn shard_path(cluster: &Path, shard: GroupId) -> PathBuf {
    if shard == FIRST_SHARD {
        return cluster.to_owned();
    }
    cluster.join(format!("{FOLDER_PREFIX}{shard}"))
}

/// Whether this is the name of such a directory.
pub fn is_shard_folder(name: &str) -> bool {
    name.strip_prefix(FOLDER_PREFIX)
        .is_some_and(|number| number.parse::<u8>().is_ok())
}

impl Repository {
    /// The repository of a shard of the same cluster, which is not touched yet.
    #[must_use]
    pub fn of_shard(&self, shard: GroupId) -> Self {
        let first = self.part_of.as_ref().map_or(self, |(first, _)| first);
        if shard == FIRST_SHARD {
            return first.clone();
        }
        let folder = format!("{FOLDER_PREFIX}{shard}/");
        let mut target = first.target.clone();
        match &mut target {
            Target::Directory(path) => *path = shard_path(path, shard),
            Target::Bucket { prefix, .. } => prefix.push_str(&folder),
        }
        let store = Arc::clone(&first.store);
        Self {
            store: Arc::new(Within { store, folder }),
            target,
            part_of: Some((Arc::new(first.clone()), shard)),
            ..first.clone()
        }
    }

    /// Shard 0, and the shards that have prepared a repository here, in order.
    pub fn shards(&self) -> Result<Vec<GroupId>> {
        let listed = self.of_shard(FIRST_SHARD).store.list(SHARDS, "")?;
        let others = listed
            .iter()
            .filter_map(|object| object.name.parse().ok().map(GroupId::new));
        Ok([FIRST_SHARD].into_iter().chain(others).collect())
    }

    /// Refuses a target whose shard 0 is of another cluster.
    pub fn check_cluster(&self, cluster: ClusterId) -> Result<()> {
        let newest = self.of_shard(FIRST_SHARD).newest()?;
        newest.map_or(Ok(()), |own| {
            own.check_next(cluster, own.name().revision, &own.history)
        })
    }

    /// Lets the archive of a child continue that of its parent.
    pub fn continue_parent(&self, origin: Origin) -> Result<()> {
        self.store.put(ORIGIN, &encode(origin))
    }

    /// Where the archive continues that of a parent, if it does.
    pub fn origin(&self) -> Result<Option<Origin>> {
        let Some((_, own)) = self.part_of else {
            return Ok(None);
        };
        let bytes = self.store.read(ORIGIN, 0, ORIGIN_BYTES_MAX)?;
        // A parent has a lower number, which ends the search for ancestors.
        let check = |origin: Origin| {
            (origin.parent < own)
                .then_some(origin)
                .ok_or("it is of another shard")
        };
        let decoded = bytes
            .map(|bytes| decode(&bytes).and_then(check))
            .transpose();
        decoded.map_err(|fault| self.damaged(ORIGIN, fault))
    }

    pub(crate) fn shard(&self) -> GroupId {
        self.part_of
            .as_ref()
            .map_or(FIRST_SHARD, |(_, shard)| *shard)
    }

    /// Lists a shard in the repository of shard 0.
    pub(crate) fn register(&self) -> Result<()> {
        self.part_of.as_ref().map_or(Ok(()), |(first, shard)| {
            first.prepare()?;
            first
                .store
                .put(&format!("{SHARDS}/{:03}", shard.get()), b"\n")
        })
    }

    /// The lowest revision that a descendant needs, because it has no generation yet.
    pub(crate) fn needed_by_children(&self) -> Result<Option<Revision>> {
        let mut needed = Vec::new();
        for shard in self
            .shards()?
            .into_iter()
            .filter(|shard| *shard > self.shard())
        {
            let child = self.of_shard(shard);
            let Some(origin) = child
                .origin()?
                .filter(|origin| origin.parent == self.shard())
            else {
                continue;
            };
            let oldest = child.generations()?.first().map(|name| name.revision);
            let lent = child.needed_by_children()?;
            if oldest.is_none() || lent.is_some_and(|lent| Some(lent) < oldest) {
                needed.push(origin.revision);
            }
        }
        Ok(needed.into_iter().min())
    }
}

impl From<Origin> for GenerationName {
    fn from(origin: Origin) -> Self {
        Self {
            revision: origin.revision,
            taken_ms: origin.time_ms,
        }
    }
}

pub(crate) fn encode(origin: Origin) -> Vec<u8> {
    let mut out = sealed::begin(MAGIC);
    out.put_u32_le(origin.parent.get());
    out.put_u64_le(origin.revision.get());
    out.put_u64_le(origin.time_ms);
    sealed::seal(out)
}

pub(crate) fn decode(bytes: &[u8]) -> std::result::Result<Origin, &'static str> {
    let (mut body, short) = (sealed::unseal(bytes, MAGIC)?, |_| "it is too short");
    Ok(Origin {
        parent: GroupId::new(body.try_get_u32_le().map_err(short)?),
        revision: Revision::new(body.try_get_u64_le().map_err(short)?),
        time_ms: body.try_get_u64_le().map_err(short)?,
    })
}

/// A folder of another store.
struct Within {
    store: Arc<dyn Store>,
    /// It ends with a slash.
    folder: String,
}

impl Within {
    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }
}

impl Store for Within {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>> {
        self.store.list(&self.path(folder), after)
    }

    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>> {
        self.store.read(&self.path(name), offset, bytes_max)
    }

    fn write(&self, name: &str, length: u64, fill: Fill<'_>) -> Result<()> {
        self.store.write(&self.path(name), length, fill)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.store.remove(&self.path(name))
    }

    /// The whole target was checked.
    fn check_unused(&self) -> Result<()> {
        Ok(())
    }
}
