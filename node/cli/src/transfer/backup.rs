//! `kelp backup`: an online backup into a directory or a bucket.

pub(crate) mod generations;
pub(crate) mod place;
pub(super) mod shards;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use kelp_backup::Repository;
use kelp_client::{Client, ClientError, Consistency};
use kelp_command::progress::{Measure, Progress};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, block_on, refusal, terminal};
use kelp_server::config::settings::parse_backup_keep;
use kelp_server::ports::services::backup;
use kelp_server::ports::services::backup::{StaleStep, TakeError, TakeOptions, Wanted};
use kelp_state::ClusterId;
use kelp_storage::{Backup, BackupError, BackupFolder};
use serde::Serialize;

use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};
use crate::cluster::shard::routing::ShardChoice;
use place::Place;

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Copies the data of one running node, including every write acknowledged before the command
started. A later backup to the same directory is incremental and replaces the previous one
atomically. It copies the least if it uses the same node: select that node with --endpoints.
A backup of another cluster, or of one that has lost its data, is refused with exit code 5.
The user needs the role backup. Each shard besides 0 gets a folder shard-N within the target.

With --keep, and always in s3://BUCKET/PREFIX, each backup is a generation of its own, and
unchanged files are stored once. With `kelp start --backup-to`, the cluster does this itself.
S3 takes AWS_REGION and AWS_ENDPOINT_URL. It needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
a credentials file (AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE), or the variables of EKS or ECS.

Examples:
  kelp backup backup               create or update a backup
  kelp backup s3://kelp/shop --keep 7   add a generation, and keep the newest seven
  kelp backup list s3://kelp/shop  show what can be restored
  kelp backup verify backup        read it again and check every byte
  kelp backup verify backup --replay scratch   prove it by a restore
  kelp backup b2 --consistency stale   what a node without a majority has
  kelp restore --help              create a new cluster from it"
)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Backup directory to create or update, or `s3://BUCKET/PREFIX`
    #[arg(value_name = "TARGET", required = true)]
    directory: Option<PathBuf>,
    /// Add a generation, and remove all but this many of the newest
    #[arg(long, value_name = "COUNT", value_parser = parse_backup_keep, conflicts_with = "force")]
    keep: Option<NonZeroUsize>,
    /// Replace the earlier backup even by that of another, an emptied or an older cluster
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Check all files of a backup and show what can be restored, without contacting a node
    Verify(VerifyArgs),
    /// Show the generations, and how far the log archive continues each
    List(StoredArgs),
}

#[derive(Debug, Args)]
struct StoredArgs {
    /// Backup directory, or `s3://BUCKET/PREFIX`
    #[arg(value_name = "TARGET")]
    directory: PathBuf,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct VerifyArgs {
    #[command(flatten)]
    stored: StoredArgs,
    /// Also restore the newest state into this absent or empty directory, which is emptied again
    #[arg(long, value_name = "DIR")]
    replay: Option<PathBuf>,
}

/// The JSON of one backup.
#[derive(Debug, Serialize)]
struct BackupSummary {
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    cluster_id: String,
    taken_ms: u64,
    revision: u64,
    files: usize,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    copied_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    restorable: Vec<generations::Restorable>,
    /// The last revision that `--replay` has restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    replayed_revision: Option<u64>,
}

pub(crate) fn run(args: BackupArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let environment = context.environment;
    match (args.command, args.directory) {
        (Some(BackupCommand::Verify(VerifyArgs { stored, replay })), _) => {
            let output = stored.client.resolve(context)?.output;
            let place = Place::open(&stored.directory, false, environment)?;
            shards::print_all(output, &shards::verify(&place, replay.as_deref())?)
        }
        (Some(BackupCommand::List(args)), _) => {
            let output = args.client.resolve(context)?.output;
            let listed = shards::list(&Place::open(&args.directory, false, environment)?)?;
            print(output, &listed, || generations::list_text(&listed))
        }
        (None, Some(directory)) => {
            let target = args.client.resolve(context)?;
            let place = Place::open(&directory, args.keep.is_some(), environment)?;
            prepare(&place, args.force)?;
            let take = |target: &Target, part: &Place, wanted| match part {
                Place::Single(path) => replace(
                    target,
                    path,
                    TakeOptions {
                        wanted,
                        replaces: args.force,
                    },
                ),
                Place::Generations(repository) => {
                    add_generation(target, repository, wanted, args.keep)
                }
            };
            shards::print_all(
                target.output,
                &shards::take_each(&target, args.choice, &place, take)?,
            )
        }
        (None, None) => Err(Failure::usage("say where the backup is to be")),
    }
}

/// Refuses a place that holds something else, before any shard is written into it.
fn prepare(place: &Place, replaces: bool) -> Result<(), Failure> {
    match place {
        Place::Single(path) => place::folder(path)
            .prepare()
            .map(drop)
            .map_err(|error| backup_failure(&error)),
        Place::Generations(_) if replaces => Err(Failure::usage(
            "--force is for a single backup; generations are never replaced",
        )),
        Place::Generations(repository) => generations::wait(repository.check_usable()),
    }
}

fn replace(
    target: &Target,
    directory: &Path,
    options: TakeOptions,
) -> Result<BackupSummary, Failure> {
    let folder = place::folder(directory);
    let take = async |client: &Client, progress: Progress| {
        let show = |done, total| progress.stage("copying", Measure::Bytes(Some(total)), done);
        backup::take(client, &folder, options, show).await
    };
    let taken = block_on(take_from_any(target, take))?;
    for name in &taken.repaired {
        terminal::message(format!(
            "{name} of the earlier backup was damaged or missing, and was copied again"
        ));
    }
    Ok(BackupSummary {
        copied_bytes: Some(taken.copied_bytes),
        ..BackupSummary::of(&taken.backup)?
    })
}

fn add_generation(
    target: &Target,
    repository: &Repository,
    wanted: Wanted,
    keep: Option<NonZeroUsize>,
) -> Result<BackupSummary, Failure> {
    let add = async |client: &Client, progress: Progress| {
        let show = |done, total| progress.stage("copying", Measure::Bytes(Some(total)), done);
        backup::add_generation(client, repository, wanted, show).await
    };
    let added = block_on(take_from_any(target, add))?;
    keep.map_or(Ok(()), |keep| generations::prune(&added.writer, keep))?;
    Ok(BackupSummary {
        copied_bytes: Some(added.copied_bytes),
        ..BackupSummary::of(&added.backup)?
    })
}

/// A node without a majority is soon older than the default age of a stale read, so only an age
/// that the operator has given counts.
pub(super) fn stale_step(target: &Target) -> Option<StaleStep> {
    let Consistency::Stale { max_age } = target.consistency else {
        return None;
    };
    let max_age_ms = u64::try_from(max_age.as_millis()).ok();
    Some(StaleStep::BeginStale {
        max_age_ms: max_age_ms.filter(|_| target.is_age_given),
    })
}

/// Takes a copy from the first endpoint that works.
pub(super) async fn take_from_any<T>(
    target: &Target,
    mut take: impl AsyncFnMut(&Client, Progress) -> Result<T, TakeError>,
) -> Result<T, Failure> {
    let mut last = Failure::usage("no node is named");
    for endpoint in &target.endpoints {
        let progress = Progress::start(&format!("waiting for {endpoint}"), Measure::Time);
        match take(&target.client_of(endpoint)?, progress).await {
            Ok(received) => return Ok(received),
            // The other nodes have the same users.
            Err(TakeError::Client(ClientError::Refused { message, .. }))
                if refusal::hint(&message).is_some() =>
            {
                if let Some(failure) = refusal::wrong_password(&message) {
                    return Err(failure);
                }
                let needs = "it needs the role backup, or the roles operate and read on all keys";
                return Err(Failure::refused(message).hint(needs));
            }
            Err(TakeError::Client(error @ ClientError::Unavailable { reached: true, .. }))
                if stale_step(target).is_none() =>
            {
                let hint = "without a majority, --consistency stale copies what one node has";
                last = Failure::from(&error).hint(hint);
            }
            Err(TakeError::Client(error)) => last = Failure::from(&error),
            Err(TakeError::Folder(error)) => return Err(backup_failure(&error)),
            Err(TakeError::Repository(error)) => return Err(generations::failure(&error)),
            Err(error @ TakeError::EarlierKept(_)) => {
                let hint = "name another directory, or replace it with --force";
                return Err(Failure::caused(Exit::Refused, &error).hint(hint));
            }
            Err(error) => return Err(Failure::caused(Exit::Refused, &error)),
        }
    }
    Err(last)
}

/// The folder with a bar of how much of `backup` has been read. The bar ends with the folder.
pub(crate) fn with_progress(folder: BackupFolder, backup: &Backup, label: &str) -> BackupFolder {
    // Reading the tables reports a damaged list of them.
    let total = BackupSummary::of(backup).ok().map(|summary| summary.bytes);
    let progress = Progress::start(label, Measure::Bytes(total));
    folder.on_read(move |bytes| progress.advance(bytes))
}

/// Converts a backup error, adding advice.
pub(crate) fn backup_failure(error: &BackupError) -> Failure {
    let failure = Failure::caused(Exit::Refused, error);
    match error {
        BackupError::Foreign(_) => {
            failure.hint("name a new or empty directory, or an older backup")
        }
        BackupError::Missing(_) => failure.hint("`kelp backup DIR` makes one"),
        BackupError::Damaged { .. } => {
            failure.hint("nothing was taken from it; use another copy, or take the backup again")
        }
        _ => failure,
    }
}

impl BackupSummary {
    fn of(backup: &Backup) -> Result<Self, Failure> {
        let files = backup.files().map_err(Failure::refused)?;
        Ok(Self {
            shard: None,
            cluster_id: ClusterId::new(backup.owner).to_string(),
            taken_ms: backup.taken.get(),
            revision: backup.revision,
            files: files.len(),
            bytes: files.iter().map(|file| file.bytes).sum(),
            copied_bytes: None,
            restorable: Vec::new(),
            replayed_revision: None,
        })
    }

    fn text(&self) -> String {
        let size = HumanBytes(self.bytes);
        let copied = match self.copied_bytes {
            Some(bytes) => format!("{} copied", HumanBytes(bytes)),
            None => "all whole".to_owned(),
        };
        let shard = self
            .shard
            .map_or_default(|shard| format!("shard {shard} of "));
        let spans = self.restorable.iter().map(|span| span.text() + "\n");
        let replayed = self
            .replayed_revision
            .map(|last| format!("a restore has reached revision {last}\n"));
        let details: String = spans.chain(replayed).collect();
        format!(
            "backup of {shard}cluster {} up to revision {}: {}, {size}, {copied}\n{details}",
            self.cluster_id,
            self.revision,
            counted(self.files, "file")
        )
    }
}
