//! What a restore would do. Restore, list, verify, pruning and the leader all ask here (ADR 71).
//!
//! Everything is a pure function of an [`Inventory`].

use std::collections::BTreeSet;
use std::sync::Arc;

use kelp_raft::Until;
use kelp_state::{GroupId, Revision};

use crate::error::{RepositoryError, Result, time_text};
use crate::generation::{Generation, GenerationName};
use crate::inventory::{Damage, Inventory};
use crate::segment::{self, SegmentName};

/// A restore or a recovery skips twice as many revisions, and no log has as many.
const SKIPPED_REVISIONS_MIN: u64 = 1 << 47;

/// A state of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// Its last revision.
    pub revision: Revision,
    /// A Unix time at which it was the newest, in milliseconds.
    pub time_ms: u64,
}

/// All states between two points can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// A generation, or the split of a parent.
    pub from: Point,
    /// The last state before a gap.
    pub to: Point,
}

/// What can be restored from a target, and what cannot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// Oldest first.
    pub spans: Vec<Span>,
    /// Damaged objects, and gaps in an archive that should have none.
    pub faults: Vec<String>,
}

/// How far a generation and the archive behind it can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The generation.
    pub generation: GenerationName,
    /// The last revision that follows it without a gap, up to the next generation.
    pub revision: Revision,
    /// The Unix time of that revision, in milliseconds.
    pub time_ms: u64,
    /// Whether entries are missing between this revision and a later one in the repository.
    pub has_gap: bool,
}

/// What a restore reads.
#[derive(Clone)]
pub struct RestorePlan {
    pub(crate) generation: Arc<Generation>,
    /// The archives that continue it: those of the ancestors up to their splits, and the own.
    pub(crate) legs: Vec<Leg>,
    pub(crate) reach: Point,
    /// Why later generations are not used.
    pub(crate) passed_over: Vec<Damage>,
}

/// The part of a restore in the archive of one shard.
#[derive(Clone)]
pub(crate) struct Leg {
    pub(crate) shard: GroupId,
    /// They may overlap, so that one can stand in for a damaged one.
    pub(crate) segments: Vec<SegmentName>,
    pub(crate) until: Option<Until>,
    /// The replay is complete also if it ends without `until`, once it has this revision.
    pub(crate) enough: Option<Revision>,
}

impl Point {
    /// Whether a restore up to `until` can begin here.
    pub(crate) fn is_before(self, until: Option<Until>) -> bool {
        match until {
            Some(Until::Revision(revision)) => self.revision <= revision,
            Some(Until::Time(time_ms)) => self.time_ms <= time_ms,
            None => true,
        }
    }
}

impl From<GenerationName> for Point {
    fn from(GenerationName { revision, taken_ms }: GenerationName) -> Self {
        Self {
            revision,
            time_ms: taken_ms,
        }
    }
}

impl std::fmt::Display for Point {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "revision {} of {}",
            self.revision,
            time_text(self.time_ms)
        )
    }
}

impl RestorePlan {
    /// The generation that it starts from.
    pub fn generation(&self) -> &Generation {
        &self.generation
    }

    /// The last state that its generation and archive have.
    pub fn reach(&self) -> Point {
        self.reach
    }

    /// Why the newest generation that it could start from is not used, if it is not.
    pub fn passed_over(&self) -> Option<RepositoryError> {
        self.passed_over.first().cloned().map(Damage::into)
    }
}

impl Inventory {
    /// Plans a restore up to `until`, or of all that the target has. It passes over a damaged
    /// generation if the archive makes up for it.
    pub fn plan(&self, until: Option<Until>) -> Result<RestorePlan> {
        let mut passed_over = Vec::new();
        let listed = self
            .listed
            .iter()
            .rev()
            .filter(|own| Point::from(own.name).is_before(until));
        for own in listed {
            if let (Some(generation), None) = (&own.generation, &own.damage) {
                let (generation, legs) = (Arc::clone(generation), Vec::new());
                let reach = own.name.into();
                return self.continued(
                    RestorePlan {
                        generation,
                        legs,
                        reach,
                        passed_over,
                    },
                    until,
                );
            }
            passed_over.extend(own.damage.clone());
        }
        let origin = self
            .origin
            .map(|origin| Point::from(GenerationName::from(origin)));
        match (
            origin.filter(|origin| origin.is_before(until)),
            self.plan_parent(),
        ) {
            (Some(reach), Some(Ok(parent))) => {
                passed_over.extend(parent.passed_over);
                self.continued(
                    RestorePlan {
                        reach,
                        passed_over,
                        ..parent
                    },
                    until,
                )
            }
            _ if !passed_over.is_empty() => Err(passed_over.swap_remove(0).into()),
            (Some(_), Some(Err(error))) => Err(error),
            _ => Err(RepositoryError::NotCovered(
                match (origin, self.names.first()) {
                    (Some(origin), _) => format!(
                        "shard {} began later, at {}",
                        self.shard,
                        time_text(origin.time_ms)
                    ),
                    (None, Some(oldest)) => format!(
                        "that is before the oldest generation, which has revision {} and was taken at {}",
                        oldest.revision,
                        time_text(oldest.taken_ms)
                    ),
                    (None, None) => format!("{} holds no finished backup", self.target),
                },
            )),
        }
    }

    /// What can be restored from the generations that were read.
    pub fn coverage(&self) -> Coverage {
        let of_generations = self.listed.iter().filter_map(|own| own.damage.clone());
        let of_segments = self
            .damaged_segments
            .iter()
            .map(|(_, damage)| damage.clone());
        let damage = of_generations
            .chain(self.damaged_tables.iter().cloned())
            .chain(of_segments)
            .map(|own| RepositoryError::from(own).to_string());
        let (spans, mut faults) = (self.spans(), damage.collect::<Vec<_>>());
        let mut named = BTreeSet::new();
        faults.retain(|fault| named.insert(fault.clone()));
        let gaps = spans
            .windows(2)
            .filter(|pair| self.was_promised(pair[0], pair[1].from.revision));
        faults.extend(gaps.map(|pair| {
            format!(
                "the archive has a gap after {}, up to {}",
                pair[0].to, pair[1].from
            )
        }));
        Coverage { spans, faults }
    }

    /// The reach of each generation that was read, oldest first.
    pub fn reaches(&self) -> Vec<Reach> {
        let reach = |(at, name): (usize, &GenerationName)| {
            let end = self.reach((*name).into());
            let next = self.names.get(at + 1).map(|next| Point::from(*next));
            let (end, has_gap) = match next {
                Some(next) if end.revision >= next.revision => (next, false),
                _ => (end, self.highest() > end.revision),
            };
            Reach {
                generation: *name,
                revision: end.revision,
                time_ms: end.time_ms,
                has_gap,
            }
        };
        let first = self.listed.first().map(|own| own.name);
        let names = self.names.iter().enumerate();
        names
            .filter(|(_, name)| first.is_some_and(|first| **name >= first))
            .map(reach)
            .collect()
    }

    pub(crate) fn spans(&self) -> Vec<Span> {
        let origin = self
            .origin
            .filter(|_| self.plan_parent().is_some_and(|plan| plan.is_ok()));
        let bases = origin
            .map(GenerationName::from)
            .into_iter()
            .chain(self.whole().map(|own| own.name));
        let mut spans: Vec<Span> = Vec::new();
        for from in bases.map(Point::from) {
            if spans
                .last()
                .is_none_or(|last| last.to.revision < from.revision)
            {
                spans.push(Span {
                    from,
                    to: self.reach(from),
                });
            }
        }
        spans
    }

    /// Whether the archive should have continued `span` up to the generation at `next`. It has not
    /// between those that only a client has taken, and it may not have reached the newest yet.
    fn was_promised(&self, span: Span, next: Revision) -> bool {
        let is_stranded = |own: &SegmentName| own.after < next && own.through > span.to.revision;
        let was_archived = span.to.revision > span.from.revision
            || self
                .whole()
                .any(|own| own.is_archived && own.name.revision == span.to.revision);
        let has_passed = self.segments.last().is_some_and(|last| last.through > next)
            || self.idle.is_some_and(|idle| idle.revision >= next);
        let is_skipped = next.get() - span.to.revision.get() >= SKIPPED_REVISIONS_MIN;
        self.segments.iter().any(is_stranded) || (was_archived && has_passed && !is_skipped)
    }

    /// Adds the own archive to a plan that reaches its base.
    fn continued(&self, mut plan: RestorePlan, until: Option<Until>) -> Result<RestorePlan> {
        let (base, reach) = (plan.reach, self.reach(plan.reach));
        let (is_covered, enough) = match until {
            Some(Until::Revision(revision)) => (revision <= reach.revision, None),
            Some(Until::Time(time_ms)) => {
                let later = self
                    .known_ends()
                    .filter(|own| own.time_ms >= time_ms && own.revision >= base.revision);
                (
                    time_ms <= reach.time_ms,
                    later.map(|own| own.revision).min(),
                )
            }
            None => (reach.revision >= self.highest(), Some(self.highest())),
        };
        if !is_covered {
            return Err(self.not_covered(reach, plan.passed_over.first()));
        }
        let later = self
            .segments
            .iter()
            .filter(|own| own.through > base.revision);
        plan.legs.push(Leg {
            shard: self.shard,
            segments: later.copied().collect(),
            until,
            enough,
        });
        Ok(RestorePlan { reach, ..plan })
    }

    fn plan_parent(&self) -> Option<Result<RestorePlan>> {
        let (origin, parent) = (self.origin?, self.parent.as_ref()?);
        let plan = parent.plan(Some(Until::Revision(origin.revision)));
        Some(plan.map_err(|cause| {
            RepositoryError::NotCovered(format!(
                "this needs shard {} up to its split at revision {}: {cause}",
                origin.parent, origin.revision
            ))
        }))
    }

    /// The end of the archive that continues `base`, with the last time at which that was the newest.
    fn reach(&self, base: Point) -> Point {
        let last = segment::chain(base.revision, &self.segments).last();
        let revision = last.map_or(base.revision, |last| last.through);
        let within = self
            .known_ends()
            .filter(|own| (base.revision..=revision).contains(&own.revision));
        let times = within
            .map(|own| own.time_ms)
            .chain(last.map(|last| last.time_ms));
        Point {
            revision,
            time_ms: times.fold(base.time_ms, u64::max),
        }
    }

    /// The points at which the history is known to have had no later entry.
    fn known_ends(&self) -> impl Iterator<Item = Point> {
        let names = self
            .origin
            .map(GenerationName::from)
            .into_iter()
            .chain(self.names.iter().copied());
        names.map(Point::from).chain(self.idle)
    }

    /// The highest revision that the history is known to have reached.
    fn highest(&self) -> Revision {
        let damaged = self.damaged_segments.last().map(|(name, _)| name);
        let segments = self
            .segments
            .last()
            .into_iter()
            .chain(damaged)
            .map(|own| own.through);
        self.known_ends()
            .map(|own| own.revision)
            .chain(segments)
            .max()
            .unwrap_or_default()
    }

    fn not_covered(&self, reach: Point, passed_over: Option<&Damage>) -> RepositoryError {
        let next = self
            .damaged_segments
            .iter()
            .find(|(name, _)| name.continues(reach.revision));
        let damage = next.map(|(_, damage)| damage).or(passed_over).cloned();
        obstacle(
            reach,
            self.highest() > reach.revision,
            damage.map(Damage::into),
        )
    }
}

/// Why a restore ends with `reach`, before its goal.
pub(crate) fn obstacle(
    reach: Point,
    has_gap: bool,
    damage: Option<RepositoryError>,
) -> RepositoryError {
    let way_out = format!("`--until revision:{}` restores up to there", reach.revision);
    RepositoryError::NotCovered(match damage {
        Some(damage) => format!("{damage}; what is intact ends with {reach}, and {way_out}"),
        None if has_gap => format!("the archive has a gap after {reach}; {way_out}"),
        None => format!("the archive ends with {reach}"),
    })
}
