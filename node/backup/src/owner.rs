//! Gives an empty target to one cluster, before any table is copied.
//!
//! Not every store has conditional writes. So each cluster writes a claim and then lists the others,
//! and of two at once at least one sees the other:
//!
//! ```text
//! no OWNER -> write claims/ -> list claims/ -> none of another cluster, still no OWNER -> write OWNER
//!                                          '-> remove the own claim, pause, begin again
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_seams::mutant;
use kelp_state::{Divergence, Lineage, Position, Relation, Revision};

use crate::error::{RepositoryError, Result};
use crate::note::Note;
use crate::prune::{LEASE, LEASE_WAIT};
use crate::repository::{CLAIMS, OWNER, Repository};
use crate::store::{Change, PART_SUFFIX};

/// Longer than the requests of one try, so that two clusters soon get out of step.
const PAUSE_MILLIS_MAX: u64 = 2_000;

/// The contents of `OWNER`.
#[derive(Clone, Debug)]
pub(crate) enum Owner {
    Absent,
    Damaged,
    Known(Box<Position>),
}

impl Owner {
    /// Refuses a state with another cluster id or other directories. Returns whether the owner is known.
    pub(crate) fn check(&self, own: &Position) -> Result<bool> {
        let Self::Known(owner) = self else {
            return Ok(false);
        };
        // A child claims the whole target if it comes first. Restored shards share no directory.
        let needs_evidence = owner.shard == own.shard && !owner.directories.is_empty();
        let mut own = own.clone();
        own.shard = owner.shard;
        let text = match Lineage::from(own).relate(owner) {
            Relation::Other(Divergence::NoEvidence) if !needs_evidence => return Ok(true),
            Relation::Other(cause @ Divergence::Cluster(_)) => {
                format!("they are of cluster {}, and {cause}", owner.cluster)
            }
            Relation::Other(cause) => {
                format!("the cluster does not continue their history: {cause}")
            }
            _ => return Ok(true),
        };
        Err(RepositoryError::OtherHistory(text))
    }
}

impl Repository {
    pub(crate) async fn owner(&self) -> Result<Owner> {
        match self.note(OWNER).await {
            Ok(Some(note)) => Ok(Owner::Known(Box::new(note.position))),
            Ok(None) => Ok(Owner::Absent),
            Err(RepositoryError::Damaged { .. }) => Ok(Owner::Damaged),
            Err(error) => Err(error),
        }
    }

    /// Makes `own` the owner. Its history must be that of the generations.
    pub(crate) async fn replace_owner(&self, own: &Position) -> Result<()> {
        self.put(OWNER, self.owner_note(own)).await
    }

    /// Makes `own` the owner, unless another is first.
    pub(crate) async fn claim(&self, own: &Position) -> Result<()> {
        let (prefix, end) = (
            format!("{}-", own.cluster),
            self.clock.monotonic() + 2 * LEASE_WAIT,
        );
        let mut first_seen = BTreeMap::new();
        while !self.owner().await?.check(own)? {
            if self.clock.monotonic() > end {
                let text = format!(
                    "{} is claimed by another cluster, or is too slow",
                    self.target()
                );
                return Err(RepositoryError::Unavailable(text));
            }
            let claim = format!("{CLAIMS}/{prefix}{:016x}", self.rng.next_u64());
            let rivals = self.try_claim(own, &claim, &prefix).await;
            self.remove(&claim).await?;
            let (rivals, now) = (rivals?, self.clock.monotonic());
            for rival in &rivals {
                // Its process has died.
                if *first_seen.entry(rival.clone()).or_insert(now) + LEASE_WAIT <= now {
                    self.remove(&format!("{CLAIMS}/{rival}")).await?;
                }
            }
            if !rivals.is_empty() {
                let millis = self.rng.next_u64() % PAUSE_MILLIS_MAX;
                self.store.pause(Duration::from_millis(millis)).await?;
            }
        }
        Ok(())
    }

    /// Returns the claims of other clusters, if they have kept it from writing `OWNER`.
    async fn try_claim(&self, own: &Position, claim: &str, prefix: &str) -> Result<Vec<String>> {
        let end = self.clock.monotonic() + LEASE;
        self.put(claim, "\n").await?;
        let names = self
            .list(CLAIMS, "")
            .await?
            .into_iter()
            .map(|object| object.name);
        let is_rival = |name: &String| !name.starts_with(prefix) && !name.ends_with(PART_SUFFIX);
        let rivals: Vec<_> = names.filter(is_rival).collect();
        if !rivals.is_empty() && !mutant!("claim_without_listing") {
            return Ok(rivals);
        }
        let change = match self.owner().await? {
            Owner::Absent => Change::PutIfAbsent,
            Owner::Damaged => Change::Put,
            Owner::Known(_) => return Ok(Vec::new()),
        };
        if self.clock.monotonic() < end {
            self.change(OWNER, change(self.owner_note(own).into()))
                .await?;
        }
        Ok(Vec::new())
    }

    /// It has only what holds for the whole life of a cluster.
    fn owner_note(&self, own: &Position) -> Vec<u8> {
        let mut position = Position::new(own.cluster, own.shard, Revision::ABSENT);
        position.directories.clone_from(&own.directories);
        let (time_ms, is_archived) = (self.clock.wall().get(), false);
        Note {
            position,
            time_ms,
            is_archived,
        }
        .encode()
    }
}
