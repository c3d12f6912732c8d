//! `kelp backup` with a target that keeps generations: opens, prunes, lists and verifies it.

use std::num::NonZeroUsize;
use std::sync::Arc;

use indicatif::HumanBytes;
use kelp_backup::{
    Point, Repository, RepositoryError, Retention, Scope, Span, Target, Writer, time_text,
};
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Environment, Exit, Failure, block_on, terminal};
use kelp_seams::SystemClock;
use kelp_server::process::{backups, seams};
use serde::Serialize;

use super::BackupSummary;
use crate::base::output::table;

/// States that can be restored, in the JSON of `kelp backup verify`.
#[derive(Debug, Serialize)]
pub(super) struct Restorable {
    from_revision: u64,
    from_ms: u64,
    until_revision: u64,
    until_ms: u64,
}

/// A row of `kelp backup list`.
#[derive(Debug, Serialize)]
pub(super) struct Listed {
    #[serde(flatten)]
    pub(super) backup: BackupSummary,
    /// The last revision that the archive has without a gap, up to the next generation.
    pub(super) until_revision: u64,
    pub(super) until_ms: u64,
    /// Whether revisions are missing after that one.
    pub(super) gap: bool,
}

/// The repository at `target`; `None` for a directory that is none, unless `is_demanded`.
pub(crate) fn open(
    target: Target,
    is_demanded: bool,
    environment: Environment<'_>,
) -> Result<Option<Repository>, Failure> {
    let is_bucket = matches!(target, Target::Bucket { .. });
    let seams = seams(Arc::new(SystemClock::new()))?;
    let repository = backups::repository(target, environment, &seams)?;
    let is_used = is_demanded
        || is_bucket
        || match block_on(async { Ok(repository.exists().await) })? {
            // The code for a single backup says what is wrong with the directory.
            Err(RepositoryError::Refused(_)) => false,
            exists => exists.map_err(|error| failure(&error))?,
        };
    Ok(is_used.then_some(repository))
}

/// Runs a call of a repository to its end.
pub(crate) fn wait<T>(
    call: impl Future<Output = Result<T, RepositoryError>>,
) -> Result<T, Failure> {
    block_on(async { call.await.map_err(|error| failure(&error)) })
}

/// Removes all but the newest `keep` generations.
pub(super) fn prune(writer: &Writer, keep: NonZeroUsize) -> Result<(), Failure> {
    let removed = block_on(async {
        let removed = writer.prune(Retention { keep, every: None }).await;
        removed.map_err(|error| {
            failure(&error).hint(match error {
                RepositoryError::Damaged { .. } => {
                    "old backups stay until you remove that file and take another backup"
                }
                _ => "the new backup is complete; the next one removes the old ones",
            })
        })
    })?;
    if removed > 0 {
        terminal::message(format!("old generations removed: {removed}"));
    }
    Ok(())
}

pub(super) fn list(repository: &Repository) -> Result<Vec<Listed>, Failure> {
    let inventory = wait(repository.inventory(Scope::All))?;
    inventory
        .coverage()
        .faults
        .into_iter()
        .for_each(terminal::message);
    let (reaches, mut listed) = (inventory.reaches(), Vec::new());
    for generation in inventory.generations() {
        if let Ok(at) = reaches.binary_search_by_key(&generation.name(), |reach| reach.generation) {
            listed.push(Listed {
                backup: BackupSummary::of(&generation.backup)?,
                until_revision: reaches[at].revision.get(),
                until_ms: reaches[at].time_ms,
                gap: reaches[at].has_gap,
            });
        }
    }
    Ok(listed)
}

/// Succeeds only if a plain restore would, no object is damaged, and the archive has no gap.
pub(super) fn verify(repository: &Repository) -> Result<BackupSummary, Failure> {
    let progress = Progress::start("verifying", Measure::Bytes(None));
    let inventory = wait(repository.verify(&|bytes| progress.advance(bytes)))?;
    drop(progress);
    let (plan, mut coverage) = (inventory.plan(None), inventory.coverage());
    let (first, hint) = match (plan, coverage.faults.first()) {
        (Ok(plan), None) => {
            let restorable = coverage.spans.iter().map(Restorable::of).collect();
            return Ok(BackupSummary {
                restorable,
                ..BackupSummary::of(&plan.generation().backup)?
            });
        }
        (Ok(_), Some(_)) => (
            Failure::refused(coverage.faults.remove(0)),
            "the newest state can be restored; this fault ends when its generation is pruned",
        ),
        (Err(error), _) => (failure(&error), "a restore needs --until; take a backup"),
    };
    coverage
        .faults
        .retain(|fault| !first.message.contains(fault));
    coverage.faults.into_iter().for_each(terminal::message);
    for span in &coverage.spans {
        terminal::message(Restorable::of(span).text());
    }
    Err(if inventory.has_damaged_table() {
        first.hint("a new backup would reuse the damaged tables: remove them, and then take one")
    } else if coverage.spans.is_empty() {
        first
    } else {
        first.hint(hint)
    })
}

impl Restorable {
    fn of(Span { from, to }: &Span) -> Self {
        Self {
            from_revision: from.revision.get(),
            from_ms: from.time_ms,
            until_revision: to.revision.get(),
            until_ms: to.time_ms,
        }
    }

    pub(super) fn text(&self) -> String {
        let point = |revision, time_ms| Point {
            revision: kelp_state::Revision::new(revision),
            time_ms,
        };
        let (from, to) = (
            point(self.from_revision, self.from_ms),
            point(self.until_revision, self.until_ms),
        );
        if from == to {
            format!("restorable: {from}")
        } else {
            format!("restorable: from {from} to {to}")
        }
    }
}

/// A table for each shard.
pub(super) fn list_text(listed: &[Listed]) -> String {
    let shards = listed.chunk_by(|one, other| one.backup.shard == other.backup.shard);
    let texts = shards.flat_map(|own| {
        let heading = own[0].backup.shard.map(|shard| format!("shard {shard}\n"));
        heading.into_iter().chain([table_of(own)])
    });
    texts.collect()
}

fn table_of(listed: &[Listed]) -> String {
    let heads = ["REVISION", "TAKEN", "SIZE", "LOG UNTIL"].map(str::to_owned);
    let has_log = |row: &Listed| row.until_revision > row.backup.revision;
    let rows = listed.iter().map(|row| {
        let (time, revision) = (time_text(row.until_ms), row.until_revision);
        let gap = if row.gap { ", then a gap" } else { "" };
        [
            row.backup.revision.to_string(),
            time_text(row.backup.taken_ms),
            HumanBytes(row.backup.bytes).to_string(),
            match (has_log(row), listed.iter().any(has_log)) {
                (true, _) => format!("{time} (revision {revision}){gap}"),
                (false, true) if row.gap => "a gap follows".to_owned(),
                (false, _) => "-".to_owned(),
            },
        ]
    });
    table(std::iter::once(heads).chain(rows))
}

/// Converts an error of a repository, adding advice.
pub(crate) fn failure(error: &RepositoryError) -> Failure {
    match error {
        RepositoryError::Configuration(_) => Failure::caused(Exit::Usage, error),
        RepositoryError::Unavailable(_) | RepositoryError::Changed(_) => {
            Failure::caused(Exit::Unavailable, error)
        }
        RepositoryError::OtherHistory(_) => {
            Failure::caused(Exit::Refused, error).hint("name another directory or prefix")
        }
        RepositoryError::NotCovered(_) => Failure::caused(Exit::Refused, error)
            .hint("`kelp backup list TARGET` shows what can be restored"),
        _ => Failure::caused(Exit::Refused, error),
    }
}
