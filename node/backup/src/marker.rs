//! The object that marks a target as a repository, and keeps older releases from one that they misread.

use crate::error::Result;
use crate::repository::Repository;

pub(crate) const MARKER: &str = "KELP-BACKUPS";

/// The version and a line feed follow.
const START: &str = "kelp backups ";

/// It adds segments of version 2.
pub(crate) const VERSION_WITH_EPOCHS: u16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marker {
    Absent,
    Damaged,
    Version(u16),
}

impl Repository {
    /// Whether the target is a repository. The rules of a bucket may have expired its marker.
    pub async fn exists(&self) -> Result<bool> {
        Ok(self.marker().await? != Marker::Absent || !self.generations().await?.is_empty())
    }

    /// Refuses a target that holds something else. It writes nothing.
    pub async fn check_usable(&self) -> Result<()> {
        if self.exists().await? {
            return Ok(());
        }
        // Another process may have made it meanwhile.
        match self.store.check_unused().await {
            Err(error) if !self.exists().await? => Err(error),
            _ => Ok(()),
        }
    }

    pub(crate) async fn marker(&self) -> Result<Marker> {
        let Some(bytes) = self.read(MARKER, 0, START.len() + 8).await? else {
            return Ok(Marker::Absent);
        };
        let text = String::from_utf8_lossy(&bytes);
        let version = text
            .strip_prefix(START)
            .and_then(|rest| rest.trim_end().parse().ok());
        match version {
            Some(version @ 1..=VERSION_WITH_EPOCHS) => Ok(Marker::Version(version)),
            Some(0) | None => Ok(Marker::Damaged),
            Some(_) => Err(self.damaged(MARKER, "it is of a newer format: install a newer kelp")),
        }
    }

    /// Makes the target a repository of at least `version`.
    pub(crate) async fn mark(&self, version: u16) -> Result<()> {
        match self.marker().await? {
            Marker::Version(found) if found >= version => return Ok(()),
            Marker::Absent if self.shard() == kelp_state::shard::FIRST_SHARD => {
                self.check_usable().await?;
            }
            _ => {}
        }
        self.put(MARKER, format!("{START}{version}\n")).await
    }
}
