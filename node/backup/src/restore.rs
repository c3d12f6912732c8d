//! Finds the generation and the segments for a point in time, and restores them.

mod replay;

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::mpsc;
use std::thread;

use jiff::Timestamp;
use kelp_raft::shard::Origin;
use kelp_raft::{KnownFeatures, NewCluster, Restoration, RestoreAs, Revision, Until};
use kelp_storage::{Database, Staging};

use crate::error::{RepositoryError, Result, time_text};
use crate::generation::{Generation, GenerationName};
use crate::repository::Repository;
use crate::segment::SegmentName;

/// How many pieces of tables are read before they are written.
const PIECES_AHEAD_MAX: usize = 2;

/// Reads a revision, or a time as in RFC 3339.
pub fn parse_until(text: &str) -> std::result::Result<Until, String> {
    if let Ok(revision) = text.parse() {
        return Ok(Until::Revision(Revision::new(revision)));
    }
    let time = text.parse::<Timestamp>().ok();
    let millis = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
    millis.map(Until::Time).ok_or_else(|| {
        "it is neither a revision nor a time with its zone, such as 2026-03-01T14:05:00Z".to_owned()
    })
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
pub struct Plan {
    /// The generation that it starts from.
    pub generation: Generation,
    repository: Repository,
    segments: Vec<SegmentName>,
    reach: Reach,
    /// That of the next generation, if the archive has nothing beyond it.
    next_revision: Option<Revision>,
    until: Option<Until>,
    /// The restore of the parent up to the split, if the generation is one of an ancestor.
    parent: Option<Box<Plan>>,
}

/// The end of a restored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The last revision of the old cluster that it has.
    pub reached: Revision,
    /// The Unix time of its last entry, in milliseconds.
    pub time_ms: u64,
    /// The revision after which the new cluster continues.
    pub revision: Revision,
}

impl Repository {
    /// The reach of each generation, oldest first.
    pub fn reaches(&self) -> Result<Vec<Reach>> {
        let names = self.generations()?;
        let Some(oldest) = names.first() else {
            return Ok(Vec::new());
        };
        let segments = self.segments_after(oldest.revision)?;
        let reach = |at: usize| reach(names[at], names.get(at + 1), &segments);
        Ok((0..names.len()).map(reach).collect())
    }

    /// Plans a restore up to `until`, or of all that the repository has.
    pub fn plan(&self, until: Option<Until>) -> Result<Plan> {
        let (mut names, origin) = if self.exists()? {
            (self.generations()?, self.origin()?)
        } else {
            (Vec::new(), None)
        };
        names.splice(..0, origin.map(GenerationName::from));
        let oldest = names.first().ok_or_else(|| self.no_generation())?;
        let at = names.iter().rposition(|name| match until {
            Some(Until::Revision(revision)) => name.revision <= revision,
            Some(Until::Time(time_ms)) => name.taken_ms <= time_ms,
            None => true,
        });
        let at = at.ok_or_else(|| {
            let (revision, time) = (oldest.revision, time_text(oldest.taken_ms));
            RepositoryError::NotCovered(match origin {
                Some(_) => format!("shard {} began later, at {time}", self.shard()),
                None => format!("that is before the oldest generation, which has revision {revision} and was taken at {time}"),
            })
        })?;
        let segments = self.segments_after(names[at].revision)?;
        // A time may be behind the next generation's last entry, and before it was taken.
        let next = names.get(at + 1).filter(|next| {
            let end = chain(names[at].revision, &segments).pop();
            end.is_none_or(|end| end.through <= next.revision)
        });
        let reach = reach(names[at], next, &segments);
        let is_covered = match until {
            Some(Until::Revision(revision)) => revision <= reach.revision,
            Some(Until::Time(time_ms)) => time_ms <= reach.time_ms,
            None => !reach.has_gap,
        };
        if !is_covered {
            return Err(not_covered(reach));
        }
        let parent = origin
            .filter(|_| at == 0)
            .map(|origin| self.plan_parent(origin))
            .transpose()?;
        Ok(Plan {
            generation: match &parent {
                Some(parent) => parent.generation.clone(),
                None => self
                    .generation(names[at])?
                    .ok_or_else(|| self.no_generation())?,
            },
            parent,
            repository: self.clone(),
            segments: chain(names[at].revision, &segments),
            reach,
            next_revision: next.map(|next| next.revision),
            until,
        })
    }

    fn plan_parent(
        &self,
        Origin {
            parent, revision, ..
        }: Origin,
    ) -> Result<Box<Plan>> {
        match self.of_shard(parent).plan(Some(Until::Revision(revision))) {
            Err(RepositoryError::NotCovered(cause)) => Err(RepositoryError::NotCovered(format!(
                "this needs shard {parent} up to its split at revision {revision}: {cause}"
            ))),
            plan => plan.map(Box::new),
        }
    }
}

impl Plan {
    /// Restores into an empty `database`, and blocks until that is durable. `on_read` gets the size
    /// of each piece of a table.
    pub fn restore(
        &self,
        database: &Database,
        new: &NewCluster,
        role: RestoreAs,
        known: KnownFeatures,
        keeps_users: bool,
        on_read: &dyn Fn(u64),
    ) -> Result<Restored> {
        let restored = self.restore_checked(database, new, role, known, keeps_users, on_read);
        restored.map(|(restored, _)| restored)
    }

    /// Like `restore`. Also returns the last revision that a hash of the old cluster has confirmed,
    /// which is lower than the one reached if the archive lacks a later hash.
    pub fn restore_checked(
        &self,
        database: &Database,
        new: &NewCluster,
        role: RestoreAs,
        known: KnownFeatures,
        keeps_users: bool,
        on_read: &dyn Fn(u64),
    ) -> Result<(Restored, Revision)> {
        let backup = &self.generation.backup;
        let restoration = Restoration::begin(database, backup, new, role)?;
        let mut staging = database.stage(restoration.keyspace(), &backup.description)?;
        self.copy_tables(&mut staging, on_read)?;
        restoration.install(staging.finish()?)?;
        let mut replay = restoration.replay(known)?;
        let confirmed = self.replay(&mut replay)?;
        let (reached, time_ms) = (replay.revision(), replay.time_ms());
        let restored = Restored {
            reached,
            time_ms,
            revision: restoration.finish(reached, keeps_users)?,
        };
        Ok((restored, confirmed))
    }

    /// Reads on a second thread, so that neither side waits for the other's disk or network.
    #[expect(clippy::disallowed_methods, reason = "no node runs during a restore")]
    fn copy_tables(&self, staging: &mut Staging, on_read: &dyn Fn(u64)) -> Result<()> {
        if let Some(parent) = &self.parent {
            return parent.copy_tables(staging, on_read);
        }
        let files = self.generation.files()?;
        let (queue, pieces) = mpsc::sync_channel(PIECES_AHEAD_MAX);
        let read_all = move || {
            // This thread frees the pieces: the allocator keeps hundreds of MiB that another has freed.
            let mut kept = VecDeque::new();
            files.iter().enumerate().try_for_each(|(number, file)| {
                self.repository.read_table(file, &mut |offset, piece| {
                    kept.truncate(PIECES_AHEAD_MAX + 1);
                    kept.push_front(piece.clone());
                    let sent = queue.send((number, offset, piece));
                    sent.map_err(|_| RepositoryError::Refused("the restore has ended".to_owned()))
                })
            })
        };
        thread::scope(|scope| {
            let reader = scope.spawn(read_all);
            for (number, offset, piece) in pieces {
                on_read(piece.len() as u64);
                staging.write(number, offset, &piece)?;
            }
            reader.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }
}

/// Those of `segments` that continue `revision` without a gap. They are sorted by their ends.
pub(crate) fn chain(mut revision: Revision, segments: &[SegmentName]) -> Vec<SegmentName> {
    let continuing = segments.iter().filter(|segment| {
        let continues = segment.after <= revision && revision < segment.through;
        if continues {
            revision = segment.through;
        }
        continues
    });
    continuing.copied().collect()
}

fn reach(
    generation: GenerationName,
    next: Option<&GenerationName>,
    segments: &[SegmentName],
) -> Reach {
    let end = chain(generation.revision, segments).pop();
    let own = (generation.revision, generation.taken_ms);
    let (revision, time_ms) = end.map_or(own, |end| (end.through, end.time_ms.max(own.1)));
    let highest = segments.last().map_or(revision, |last| last.through);
    let (revision, time_ms, has_gap) = match next {
        Some(next) if revision >= next.revision => (next.revision, next.taken_ms, false),
        Some(_) => (revision, time_ms, true),
        None => (revision, time_ms, highest > revision),
    };
    Reach {
        generation,
        revision,
        time_ms,
        has_gap,
    }
}

fn not_covered(reach: Reach) -> RepositoryError {
    let (revision, time) = (reach.revision, time_text(reach.time_ms));
    RepositoryError::NotCovered(if reach.has_gap {
        format!("the archive has a gap after revision {revision} of {time}")
    } else {
        format!("the archive ends with revision {revision} of {time}")
    })
}
