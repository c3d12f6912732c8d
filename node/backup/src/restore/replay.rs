//! Applies the segments of a plan, and compares the result with the hashes and epochs of the old cluster.
//!
//! Both cover all entries before them, so they also show that the archive continues the generation.
//! A restore that ends within a segment reaches the end of that segment in a trial.

use kelp_raft::{ENTRY_REVISIONS, Replay, Until};
use kelp_seams::mutant;
use kelp_state::{ChainHash, ClusterId, Epoch, Revision};
use kelp_storage::raft::LogEntry;

use crate::error::{RepositoryError, Result, time_text};
use crate::plan::{Leg, Point, RestorePlan, obstacle};
use crate::repository::{LOG, Repository};
use crate::segment::{Segment, SegmentName};

/// Reads the segments of one leg in order.
struct Reader<'a> {
    repository: Repository,
    cluster: ClusterId,
    rest: std::slice::Iter<'a, SegmentName>,
    /// That of a segment for which no other has stood in.
    damage: Option<RepositoryError>,
}

impl Repository {
    /// Returns the last revision that the generation has, or that was confirmed.
    pub(super) async fn replay(&self, plan: &RestorePlan, replay: &mut Replay) -> Result<Revision> {
        let mut confirmed = replay.revision();
        for (number, leg) in plan.legs.iter().enumerate() {
            if number > 0 {
                replay.enter_child(leg.shard)?;
            }
            let reader = Reader {
                repository: self.of_shard(leg.shard),
                cluster: ClusterId::new(plan.generation.backup.owner),
                rest: leg.segments.iter(),
                damage: None,
            };
            confirmed = reader.replay(leg, replay).await?.unwrap_or(confirmed);
        }
        Ok(confirmed)
    }

    /// Reads a segment that must be of this `cluster` and shard.
    pub(crate) async fn segment_of(
        &self,
        cluster: ClusterId,
        name: SegmentName,
    ) -> Result<Segment> {
        let segment = self.segment(name).await?;
        let position = segment.position(self.shard());
        if (position.cluster, position.shard) != (cluster, self.shard()) {
            return Err(self.damaged(
                &format!("{LOG}/{name}"),
                "it is of another cluster or shard",
            ));
        }
        Ok(segment)
    }
}

impl Reader<'_> {
    async fn replay(mut self, leg: &Leg, replay: &mut Replay) -> Result<Option<Revision>> {
        let mut confirmed = None;
        match leg.until {
            Some(Until::Revision(revision)) if revision == replay.revision() => return Ok(None),
            // The node's clock, which dates the generation, was behind that of the cluster.
            Some(Until::Time(time_ms)) if time_ms < replay.time_ms() => {
                return Err(RepositoryError::NotCovered(format!(
                    "the generation for that time has changes up to {}: name a revision, or an earlier time",
                    time_text(replay.time_ms())
                )));
            }
            _ => {}
        }
        while let Some(segment) = self.next(replay.revision()).await? {
            for entry in entries_after(&segment, replay.revision()) {
                if leg.until.is_some_and(|until| replay.ends_at(entry, until)) {
                    let is_confirmed = mutant!("replay_unchecked_part")
                        || self.try_rest(replay, segment.clone()).await?;
                    replay.apply(entry, leg.until)?;
                    return Ok(is_confirmed.then(|| replay.revision()).or(confirmed));
                }
                replay.apply(entry, None)?;
            }
            if self.confirms(&segment, replay.chain_hash(), replay.epoch())? {
                confirmed = Some(replay.revision());
            }
        }
        let reach = Point {
            revision: replay.revision(),
            time_ms: replay.time_ms(),
        };
        let is_at_time = leg.until == Some(Until::Time(reach.time_ms));
        if is_at_time || leg.enough.is_some_and(|enough| enough <= reach.revision) {
            return Ok(confirmed);
        }
        Err(obstacle(reach, false, self.damage))
    }

    /// Continues in a trial, through `current` and if need be the later segments, up to the next hash
    /// or epoch. Returns false if none is reached.
    async fn try_rest(&mut self, replay: &Replay, current: Segment) -> Result<bool> {
        let (mut trial, mut revision, mut next) =
            (replay.trial(), replay.revision(), Some(current));
        while let Some(segment) = next {
            for entry in entries_after(&segment, revision) {
                if !trial.apply(entry)? {
                    return Ok(false);
                }
            }
            if self.confirms(&segment, trial.chain_hash(), trial.epoch())? {
                return Ok(true);
            }
            revision = segment.archived.through();
            next = self.next(revision).await?;
        }
        Ok(false)
    }

    /// The next intact segment that continues `revision`.
    async fn next(&mut self, revision: Revision) -> Result<Option<Segment>> {
        while let Some(name) = self.rest.find(|name| name.continues(revision)) {
            match self.repository.segment_of(self.cluster, *name).await {
                Err(damage @ RepositoryError::Damaged { .. }) => self.damage = Some(damage),
                segment => {
                    self.damage = None;
                    return segment.map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Whether the segment has a hash or an epoch. Fails if they are not those of the replay.
    fn confirms(&self, segment: &Segment, chain: ChainHash, epoch: Option<Epoch>) -> Result<bool> {
        let same_chain = segment.archived.chain.map(|own| own == chain);
        let same_epoch = segment.history.map(|(_, own)| Some(own) == epoch);
        if same_chain == Some(false) || same_epoch == Some(false) {
            return Err(self.repository.damaged(
                &format!("{LOG}/{}", SegmentName::of(&segment.archived)),
                "its entries give another state than they gave on the node; it may be from after a rollback of the disks",
            ));
        }
        let is_within_epoch = epoch.is_some_and(|own| own.last == segment.archived.through());
        Ok(same_chain.is_some() || (same_epoch.is_some() && is_within_epoch))
    }
}

/// Segments overlap each other after a change of the leader, and the generation always.
fn entries_after(segment: &Segment, revision: Revision) -> &[LogEntry] {
    let applied = revision.get().saturating_sub(segment.archived.after.get()) / ENTRY_REVISIONS;
    let applied = usize::try_from(applied).unwrap_or(usize::MAX);
    segment.archived.entries.get(applied..).unwrap_or_default()
}
