//! Reads the schedule of the backups that a cluster takes itself.

use std::num::NonZeroUsize;
use std::path::Path;
use std::time::Duration;

use kelp_backup::Target;

use super::ValueReader;

/// Each backup flushes, so shorter intervals would only make small tables.
const EVERY_MIN: Duration = Duration::from_secs(1);

/// Pruning reads the list of every generation.
const BACKUP_KEEP_MAX: usize = 10_000;

/// The checked options about backups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSettings {
    /// Where they go.
    pub target: Target,
    /// The time between two of them.
    pub every: Duration,
    /// How many are kept.
    pub keep: NonZeroUsize,
}

/// Reads a number of generations.
pub fn parse_backup_keep(text: &str) -> Result<NonZeroUsize, String> {
    let count = text.parse::<NonZeroUsize>().ok();
    let count = count.filter(|count| count.get() <= BACKUP_KEEP_MAX);
    count.ok_or_else(|| format!("'{text}' is not a number from 1 to {BACKUP_KEEP_MAX}"))
}

pub(super) fn read(values: &mut ValueReader<'_>) -> Option<BackupSettings> {
    let every = values.duration("backup-every");
    if every.is_some_and(|every| every < EVERY_MIN) {
        values.problem("backup-every", format!("less than {EVERY_MIN:?}"));
    }
    let keep = values.parse("backup-keep", parse_backup_keep);
    if values.text("backup-to").is_none() {
        for option in ["backup-every", "backup-keep"] {
            if values.is_given(option) {
                values.problem(option, "no backups are taken: set backup-to too");
            }
        }
    }
    let data = values.text("dir").map(str::to_owned);
    let target = values.parse("backup-to", |text| match Target::parse(Path::new(text))? {
        _ if text.is_empty() => Err("give a directory, or s3://BUCKET/PREFIX".to_owned()),
        Target::Directory(path) if data.is_some_and(|data| path.starts_with(data)) => {
            Err("it is inside the data directory, and would be lost with it".to_owned())
        }
        target => Ok(target),
    });
    Some(BackupSettings {
        target: target?,
        every: every?,
        keep: keep?,
    })
}
