//! Decides whether a state continues its target. One target holds one history (ADR 71).
//!
//! New generations in time displace the old ones, which may be the only copy of the data. So a
//! [`Writer`] is made only from an [`Admission`], and that only from the answers of `relate`.

use futures_util::future::BoxFuture;
use kelp_raft::ArchivedEntries;
use kelp_state::shard::{FIRST_SHARD, Origin};
use kelp_state::{Divergence, Position, Relation, Revision};

use crate::error::{RepositoryError, Result};
use crate::generation::GenerationName;
use crate::marker::VERSION_WITH_EPOCHS;
use crate::owner::Owner;
use crate::repository::{IDLE, Repository, unless_damaged};
use crate::segment::{self, SegmentName};
use crate::writer::Writer;

/// The last segments that are compared. Writers that do not know of each other overlap by one or two.
const COMPARED_SEGMENTS: usize = 4;

/// The generations before the newest that the archive may not have reached either.
const UNREACHED_GENERATIONS_MAX: usize = 4;

/// Where an archive ends that has not reached the newest generation.
#[derive(Debug, PartialEq, Eq)]
pub enum EarlierEnd {
    /// With a segment and its entries, or with an earlier generation.
    Position(Box<Position>, Option<ArchivedEntries>),
    /// A child has archived nothing since its split.
    Origin(Origin),
}

/// How a target ends.
pub struct TargetEnd {
    repository: Repository,
    owner: Owner,
    /// For a child: the owner of the whole target.
    first_owner: Option<Owner>,
    /// The newest generation whose history is known.
    generation: Option<(GenerationName, Position)>,
    /// Its revision, and the segments after that.
    segments: (Revision, Vec<SegmentName>),
    /// The last segment that follows it without a gap; `Err` if that is damaged.
    tail: Option<std::result::Result<(Position, ArchivedEntries), ()>>,
    /// The ends of the other last segments.
    later: Vec<Position>,
    /// Where the archive ended when a leader was last idle. Pruning leaves it, so it may be old.
    idle: Option<Box<Position>>,
    highest: Revision,
}

/// The proof that a state continues a target.
pub struct Admission {
    end: TargetEnd,
    own: Position,
    /// Whether the newest generation, and the tail, are proved to be the past of the state.
    is_past: (bool, bool),
}

impl Repository {
    /// Reads how the target ends. Without a generation, its archive may continue `origin`. The state
    /// that is compared must be read afterwards, so that it has all that others have added.
    pub fn end(&self, origin: Option<Revision>) -> BoxFuture<'_, Result<TargetEnd>> {
        Box::pin(async move {
            self.marker().await?;
            let (owner, names) = (self.owner().await?, self.generations().await?);
            let mut generation = None;
            for name in names.iter().rev() {
                generation = self
                    .position(*name)
                    .await?
                    .map(|position| (*name, position));
                if generation.is_some() {
                    break;
                }
            }
            let base = generation
                .as_ref()
                .map(|(name, _)| name.revision)
                .or(origin);
            let idle = self
                .intact_note(IDLE)
                .await?
                .map(|idle| Box::new(idle.position));
            let mut later = Vec::new();
            let segments = self.segments_after(base.unwrap_or_default()).await?;
            let last = base.and_then(|base| segment::chain(base, &segments).last());
            let compared = segments.iter().rev().take(COMPARED_SEGMENTS).copied();
            for name in compared
                .filter(|name| Some(*name) != last)
                .collect::<Vec<_>>()
            {
                let segment = unless_damaged(self.segment(name).await)?;
                later.extend(segment.map(|own| own.position(self.shard())));
            }
            let mut tail = None;
            if let Some(name) = last {
                let segment = unless_damaged(self.segment(name).await)?;
                tail = Some(
                    segment
                        .map(|own| (own.position(self.shard()), own.archived))
                        .ok_or(()),
                );
            }
            let ends = later
                .iter()
                .chain(idle.as_deref())
                .map(|position| position.revision);
            let ends = ends.chain(names.last().map(|name| name.revision));
            let highest = ends.chain(segments.last().map(|name| name.through)).max();
            Ok(TargetEnd {
                repository: self.clone(),
                first_owner: self.first_owner().await?,
                highest: highest.unwrap_or_default(),
                owner,
                generation,
                segments: (base.unwrap_or_default(), segments),
                tail,
                later,
                idle,
            })
        })
    }

    /// Reads where the archive ends, if that is before the generation at `newest`. A leader that still has
    /// the entries in between archives them, so that a change of leader leaves no gap.
    pub fn end_before(&self, newest: Revision) -> BoxFuture<'_, Result<Option<EarlierEnd>>> {
        Box::pin(async move {
            let mut earlier = self.generations().await?;
            earlier.retain(|name| name.revision < newest);
            let older_count = earlier.len().saturating_sub(UNREACHED_GENERATIONS_MAX);
            let first = earlier.get(older_count).copied();
            let floor = first.filter(|_| older_count > 0).map(|name| name.revision);
            let segments = self.segments_after(floor.unwrap_or_default()).await?;
            let end = match (segments.last(), self.origin().await?, first) {
                (Some(last), _, _) => unless_damaged(self.segment(*last).await)?
                    .map(|own| (own.position(self.shard()), Some(own.archived))),
                (None, Some(origin), _) if floor.is_none() => {
                    return Ok(Some(EarlierEnd::Origin(origin)));
                }
                (None, _, Some(first)) => self
                    .note_of(first)
                    .await?
                    .filter(|note| note.is_archived)
                    .map(|note| (note.position, None)),
                (None, _, None) => None,
            };
            let end = end.filter(|(position, _)| position.revision < newest);
            Ok(end.map(|(position, entries)| EarlierEnd::Position(Box::new(position), entries)))
        })
    }

    /// Generations count before `OWNER`, which release 0.3.0 has not written.
    async fn first_owner(&self) -> Result<Option<Owner>> {
        if self.shard() == FIRST_SHARD {
            return Ok(None);
        }
        let first = self.of_shard(FIRST_SHARD);
        let Some(newest) = first.newest().await? else {
            return first.owner().await.map(Some);
        };
        let mut position = newest.listed_position(FIRST_SHARD);
        position.revision = Revision::ABSENT;
        Ok(Some(Owner::Known(Box::new(position))))
    }
}

impl TargetEnd {
    /// The newest generation whose history is known.
    pub fn newest(&self) -> Option<GenerationName> {
        self.generation.as_ref().map(|(name, _)| *name)
    }

    /// The highest revision in the target, also behind a gap.
    pub fn highest(&self) -> Revision {
        self.highest
    }

    /// Admits the state that ends with `own`, whose lineage `relate` asks. A stale copy `may_lag`
    /// behind the archive of its own history.
    ///
    /// # Errors
    /// [`RepositoryError::OtherHistory`], or those of `relate`.
    pub fn admit(
        self,
        own: Position,
        may_lag: bool,
        relate: impl Fn(&Position) -> Result<Relation>,
    ) -> Result<Admission> {
        self.first_owner
            .as_ref()
            .map(|first| first.check(&own))
            .transpose()?;
        let mut is_past = (false, false);
        if let Some((_, position)) = &self.generation {
            let relation = relate(position)?;
            check_relation(position, relation)?;
            is_past.0 = relation == Relation::Past;
        } else {
            self.owner.check(&own)?;
        }
        if self.highest > own.revision && !may_lag {
            return Err(RepositoryError::OtherHistory(format!(
                "the archive reaches revision {}, and the cluster only {}: it has lost data",
                self.highest, own.revision
            )));
        }
        let is_archived_past = |position: &Position| match relate(position)? {
            // A segment of version 1 has only a hash, which a node soon forgets.
            Relation::Other(cause) if cause != Divergence::NoEvidence => {
                Err(RepositoryError::OtherHistory(format!(
                    "the archive has other changes up to revision {} than the cluster: {cause}",
                    position.revision
                )))
            }
            relation => Ok(relation == Relation::Past),
        };
        let mut proved = self.newest().filter(|_| is_past.0).map(|own| own.revision);
        for position in &self.later {
            proved = proved.max(is_archived_past(position)?.then_some(position.revision));
        }
        if let Some(Ok((position, _))) = &self.tail {
            is_past.1 = is_archived_past(position)?;
            proved = proved.max(is_past.1.then_some(position.revision));
        }
        // If this history has written to the target since, the note no longer says how that ends.
        if let Some(idle) = self
            .idle
            .as_ref()
            .filter(|idle| Some(idle.revision) >= proved)
        {
            is_archived_past(idle)?;
        }
        Ok(Admission {
            end: self,
            own,
            is_past,
        })
    }
}

impl Admission {
    /// The revision up to which the target is proved to have this history without a gap, from its
    /// newest generation on. Without a proof for the last segment, `is_own` is asked about its entries.
    pub fn archived<E>(
        &self,
        is_own: impl FnOnce(&ArchivedEntries) -> std::result::Result<bool, E>,
    ) -> std::result::Result<Option<Revision>, E> {
        Ok(match &self.end.tail {
            Some(Ok((_, last))) => (self.is_past.1 || is_own(last)?).then(|| last.through()),
            Some(Err(())) => None,
            None => self
                .end
                .newest()
                .filter(|_| self.is_past.0)
                .map(|name| name.revision),
        })
    }

    /// Whether any segment follows the newest generation or the origin.
    pub fn has_tail(&self) -> bool {
        self.end.tail.is_some()
    }

    /// Makes the target a repository with this owner, unless it is one.
    pub fn open(self) -> BoxFuture<'static, Result<Writer>> {
        Box::pin(async move {
            let (Self { end, own, .. }, version) = (&self, self.version());
            let repository = &end.repository;
            if let Some(owner) = &end.first_owner {
                let first = repository.of_shard(FIRST_SHARD);
                first.mark(1).await?;
                if !owner.check(own)? {
                    first.claim(own).await?;
                }
                repository.register().await?;
            }
            repository.mark(version).await?;
            match end.owner.check(own) {
                Ok(true) => {}
                _ if end.generation.is_some() => repository.replace_owner(own).await?,
                _ => repository.claim(own).await?,
            }
            Ok(Writer::new(
                self.end.repository,
                self.own,
                self.end.segments,
            ))
        })
    }

    /// A lost marker is written again, and the repository may have segments with epochs.
    fn version(&self) -> u16 {
        let tail = self.end.tail.iter().flatten().map(|(position, _)| position);
        let has_epochs = tail
            .chain(&self.end.later)
            .chain(self.end.idle.as_deref())
            .any(|position| position.epoch.is_some());
        if has_epochs { VERSION_WITH_EPOCHS } else { 1 }
    }
}

/// Refuses a state that has `relation` to the newest generation, unless it continues that.
pub(crate) fn check_relation(generation: &Position, relation: Relation) -> Result<()> {
    Err(RepositoryError::OtherHistory(match relation {
        Relation::Past | Relation::Likely => return Ok(()),
        Relation::Ahead(own) => format!(
            "they reach revision {}, and the node only {own}: it has lost data, or is behind",
            generation.revision
        ),
        Relation::Other(cause @ Divergence::Cluster(_)) => {
            format!("they are of cluster {}, and {cause}", generation.cluster)
        }
        Relation::Other(cause) => format!("the cluster does not continue their history: {cause}"),
    }))
}
