//! The backups of shards. Shard 0 has the target itself, and shard N its folder `shard-N`.
//!
//! A child's first generation may take hours. Until then its archive continues that of its parent,
//! from the revision that the object `ORIGIN` names (docs/adr/0068).

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use kelp_state::shard::{FIRST_SHARD, Origin};
use kelp_state::{GroupId, Revision};

use crate::error::Result;
use crate::frame;
use crate::generation::GenerationName;
use crate::repository::Repository;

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

/// The start of the names of a shard's objects.
pub(crate) fn shard_folder(shard: GroupId) -> String {
    match shard {
        FIRST_SHARD => String::new(),
        _ => format!("{FOLDER_PREFIX}{shard}/"),
    }
}

impl Repository {
    /// Shard 0, and the shards that have prepared a repository here, in order.
    pub async fn shards(&self) -> Result<Vec<GroupId>> {
        let listed = self.of_shard(FIRST_SHARD).list(SHARDS, "").await?;
        let others = listed
            .iter()
            .filter_map(|object| object.name.parse().ok().map(GroupId::new));
        Ok([FIRST_SHARD].into_iter().chain(others).collect())
    }

    /// Where the archive continues that of a parent, if it does.
    pub(crate) async fn origin(&self) -> Result<Option<Origin>> {
        let own = self.shard();
        if own == FIRST_SHARD {
            return Ok(None);
        }
        let bytes = self.read(ORIGIN, 0, ORIGIN_BYTES_MAX).await?;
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

    /// Lists a shard in the repository of shard 0, unless it is listed.
    pub(crate) async fn register(&self) -> Result<()> {
        if self.shards().await?.contains(&self.shard()) {
            return Ok(());
        }
        let name = format!("{SHARDS}/{:03}", self.shard().get());
        self.of_shard(FIRST_SHARD).put(&name, "\n").await
    }

    /// The lowest revision that a descendant needs, because it has no generation yet.
    pub(crate) async fn needed_by_children(&self) -> Result<Option<Revision>> {
        // Children have higher numbers than their parents, so they come first here.
        let mut needs: Vec<Origin> = Vec::new();
        let lowest = |needs: &[Origin], shard| {
            let own = needs.iter().filter(|need| need.parent == shard);
            own.map(|need| need.revision).min()
        };
        let shards = self.shards().await?.into_iter().rev();
        for shard in shards
            .filter(|shard| *shard > self.shard())
            .collect::<Vec<_>>()
        {
            let child = self.of_shard(shard);
            let Some(origin) = child.origin().await? else {
                continue;
            };
            let oldest = child.generations().await?.first().map(|name| name.revision);
            if oldest.is_none() || lowest(&needs, shard).is_some_and(|lent| Some(lent) < oldest) {
                needs.push(origin);
            }
        }
        Ok(lowest(&needs, self.shard()))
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
    let mut out = frame::begin(MAGIC, 1);
    out.put_u32_le(origin.parent.get());
    out.put_u64_le(origin.revision.get());
    out.put_u64_le(origin.time_ms);
    frame::finish(out)
}

pub(crate) fn decode(bytes: &[u8]) -> std::result::Result<Origin, &'static str> {
    let ((_, mut body), short) = (frame::open(bytes, MAGIC, 1)?, |_| "it is too short");
    Ok(Origin {
        parent: GroupId::new(body.try_get_u32_le().map_err(short)?),
        revision: Revision::new(body.try_get_u64_le().map_err(short)?),
        time_ms: body.try_get_u64_le().map_err(short)?,
    })
}
