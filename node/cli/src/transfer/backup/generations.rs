//! `kelp backup` with a target that keeps generations: adds one, or lists them.

use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use bytes::Bytes;
use indicatif::HumanBytes;
use kelp_backup::{
    Added, Generation, Repository, RepositoryError, Source, Target, check_reach, check_relation,
    time_text,
};
use kelp_client::Client;
use kelp_command::interruption::BlockingPool;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Environment, Exit, Failure, terminal};
use kelp_raft::{ClusterId, Position, Revision};
use kelp_seams::SystemClock;
use kelp_server::ports::backup::{RemoteCopy, TakeError, Wanted};
use kelp_server::process::{backups, seams};
use serde::Serialize;

use super::BackupSummary;
use crate::base::output::table;

/// The node is reminded of the copy this often while the target is slow.
const REMINDER_INTERVAL: Duration = Duration::from_secs(10);
/// After a quarter of an hour the target hangs, and the node may release its files.
const REMINDERS_MAX: u32 = 90;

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
        || match repository.exists() {
            // The code for a single backup says what is wrong with the directory.
            Err(RepositoryError::Refused(_)) => false,
            exists => exists.map_err(|error| failure(&error))?,
        };
    Ok(is_used.then_some(repository))
}

/// Adds the state of the single node of `client` to a repository, whose shard 0 is prepared.
pub(super) async fn add(
    client: &Client,
    repository: &Repository,
    wanted: Wanted,
    progress: Progress,
) -> Result<(Generation, Added), TakeError> {
    // Before the state is pinned, so that a concurrent backup cannot be the newer one.
    let newest = repository.newest()?;
    let newest = newest.map(|own| repository.position(&own)).transpose()?;
    let after = newest.as_ref().map_or(Revision::ABSENT, |own| own.revision);
    // A stale copy may be behind the archive of its own history.
    let archived = match wanted.stale {
        None => repository.highest_revision(after)?,
        Some(_) => after,
    };
    let copy = RemoteCopy::begin(client, wanted).await?;
    let added = async {
        let (backup, history) = (copy.backup.clone(), copy.history().await?);
        let generation = Generation { backup, history };
        let cluster = ClusterId::new(generation.backup.owner);
        if wanted.part.is_some() {
            repository.check_cluster(cluster)?;
            repository.prepare()?;
        }
        let (repository, own) = (repository.clone(), generation.clone());
        let added = with_tables(&copy, progress, move |tables| {
            add_after(&repository, newest.as_ref(), archived, &own, tables)
        })
        .await?;
        Ok((generation, added))
    };
    let added = added.await;
    copy.end(added.is_ok()).await;
    added
}

/// Adds `generation` if it continues `newest` and reaches `archived`. Otherwise nothing is written.
fn add_after(
    repository: &Repository,
    newest: Option<&Position>,
    archived: Revision,
    generation: &Generation,
    mut tables: NodeTables,
) -> Result<Added, RepositoryError> {
    if let Some(newest) = newest {
        let link = Arc::clone(&tables.link);
        let lineage = generation.lineage(move |file, offset| link.read(file, offset))?;
        check_relation(newest, lineage.relate(newest))?;
    }
    check_reach(archived, generation.name().revision)?;
    repository.add(generation, &mut tables)
}

/// Removes all but the newest `keep` generations.
pub(super) fn prune(repository: &Repository, keep: NonZeroUsize) -> Result<(), Failure> {
    let removed = repository.prune(keep).map_err(|error| {
        failure(&error).hint("the new backup is complete; the next one removes the old ones")
    })?;
    if removed > 0 {
        terminal::message(format!("old generations removed: {removed}"));
    }
    Ok(())
}

pub(super) fn list(repository: &Repository) -> Result<Vec<Listed>, Failure> {
    let mut listed = Vec::new();
    for reach in repository.reaches().map_err(|error| failure(&error))? {
        let generation = repository.generation(reach.generation);
        if let Some(generation) = generation.map_err(|error| failure(&error))? {
            listed.push(Listed {
                backup: BackupSummary::of(&generation.backup)?,
                until_revision: reach.revision.get(),
                until_ms: reach.time_ms,
                gap: reach.has_gap,
            });
        }
    }
    Ok(listed)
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
        RepositoryError::Unavailable(_) => Failure::caused(Exit::Unavailable, error),
        RepositoryError::OtherHistory(_) => {
            Failure::caused(Exit::Refused, error).hint("name another directory or prefix")
        }
        RepositoryError::NotCovered(_) => Failure::caused(Exit::Refused, error)
            .hint("`kelp backup list TARGET` shows what can be restored"),
        _ => Failure::caused(Exit::Refused, error),
    }
}

/// The repository blocks, so it runs on a thread and asks this task for each piece.
async fn with_tables(
    copy: &RemoteCopy<'_>,
    progress: Progress,
    add: impl FnOnce(NodeTables) -> Result<Added, RepositoryError> + Send + 'static,
) -> Result<Added, TakeError> {
    let (requests, mut requested) = tokio::sync::mpsc::channel(1);
    let (send_piece, pieces) = mpsc::channel();
    let pieces = Mutex::new(pieces);
    let link = Arc::new(Link { requests, pieces });
    let pool = BlockingPool::default();
    let added = pool.run(move || add(NodeTables { link, progress }));
    let serve = async move {
        let mut reminders = 0;
        loop {
            reminders += 1;
            match tokio::time::timeout(REMINDER_INTERVAL, requested.recv()).await {
                Ok(Some((file, offset))) => {
                    reminders = 0;
                    drop(send_piece.send(copy.read(file, offset).await?));
                }
                Ok(None) => return Ok::<_, TakeError>(()),
                Err(_) if reminders > REMINDERS_MAX => {}
                Err(_) => drop(copy.read(0, 0).await),
            }
        }
    };
    // After a failed read the upload is still aborted in order.
    let (served, added) = tokio::join!(serve, added);
    served?;
    Ok(added.map_err(|failure| RepositoryError::Source(failure.message))??)
}

struct NodeTables {
    link: Arc<Link>,
    progress: Progress,
}

/// The thread's end of the connection to the task.
struct Link {
    requests: tokio::sync::mpsc::Sender<(usize, u64)>,
    pieces: Mutex<mpsc::Receiver<Bytes>>,
}

impl Link {
    fn read(&self, file: usize, offset: u64) -> Result<Bytes, String> {
        let pieces = self.pieces.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = self.requests.blocking_send((file, offset)).ok();
        let piece = sent.and_then(|()| pieces.recv().ok());
        piece.ok_or_else(|| "the node does not send the table".to_owned())
    }
}

impl Source for NodeTables {
    fn read(&mut self, file: usize, offset: u64) -> Result<Bytes, String> {
        self.link.read(file, offset)
    }

    fn reached(&mut self, bytes: u64, total_bytes: u64) {
        let measure = Measure::Bytes(Some(total_bytes));
        self.progress.stage("copying", measure, bytes);
    }
}
