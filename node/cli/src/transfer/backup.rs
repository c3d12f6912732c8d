//! `kelp backup`: an online backup into a directory.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use kelp_client::{ClientError, Consistency};
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, refusal, terminal};
use kelp_raft::ClusterId;
use kelp_server::ports::backup::{Received, StaleStep, TakeError, TakeOptions, take_with};
use kelp_storage::{Backup, BackupError, BackupFolder, RealFs};
use serde::Serialize;

use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Copies the data of one running node, including every write acknowledged before the command
started. A later backup to the same directory is incremental and replaces the previous one
atomically. It copies the least if it uses the same node: select that node with --endpoints.
A backup of another cluster, or of one that has lost its data, is refused with exit code 5.
The user needs the role backup.

Examples:
  kelp backup backup               create or update a backup
  kelp backup verify backup        read it again and check every byte
  kelp backup b2 --consistency stale   what a node without a majority has
  kelp restore --help              create a new cluster from it"
)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Backup directory to create or update
    #[arg(value_name = "DIR", required = true)]
    directory: Option<PathBuf>,
    /// Replace the earlier backup even by that of another, an emptied or an older cluster
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Check all files of a backup, without contacting a node
    Verify(VerifyArgs),
}

#[derive(Debug, Args)]
struct VerifyArgs {
    /// Backup directory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    client: ClientArgs,
}

/// The JSON of both commands.
#[derive(Debug, Serialize)]
struct BackupSummary {
    cluster_id: String,
    taken_ms: u64,
    revision: u64,
    files: usize,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    copied_bytes: Option<u64>,
}

pub(crate) fn run(args: BackupArgs, context: Context<'_>) -> Result<Exit, Failure> {
    match (args.command, args.directory) {
        (Some(BackupCommand::Verify(args)), _) => {
            let target = args.client.resolve(context)?;
            let folder = BackupFolder::new(Arc::new(RealFs), &args.directory);
            let backup = folder.read().map_err(|error| backup_failure(&error))?;
            let verified = with_progress(folder, &backup, "verifying").verify();
            let backup = verified.map_err(|error| backup_failure(&error))?;
            let summary = BackupSummary::of(&backup)?;
            print(target.output, &summary, || summary.text())
        }
        (None, Some(directory)) => {
            let target = args.client.resolve(context)?;
            let folder = BackupFolder::new(Arc::new(RealFs), &directory);
            let options = TakeOptions {
                stale: stale_step(&target),
                replaces: args.force,
            };
            let Received { taken, repaired } = block_on(take_from_any(&target, &folder, options))?;
            for name in repaired {
                terminal::message(format!(
                    "{name} of the earlier backup was damaged or missing, and was copied again"
                ));
            }
            let summary = BackupSummary {
                copied_bytes: Some(taken.copied_bytes),
                ..BackupSummary::of(&taken.backup)?
            };
            print(target.output, &summary, || summary.text())
        }
        (None, None) => Err(Failure::usage("say where the backup is to be")),
    }
}

/// A node without a majority is soon older than the default age of a stale read, so only an age
/// that the operator has given counts.
fn stale_step(target: &Target) -> Option<StaleStep> {
    let Consistency::Stale { max_age } = target.consistency else {
        return None;
    };
    let max_age_ms = u64::try_from(max_age.as_millis()).ok();
    Some(StaleStep::BeginStale {
        max_age_ms: max_age_ms.filter(|_| target.is_age_given),
    })
}

/// Takes the backup from the first endpoint that works.
async fn take_from_any(
    target: &Target,
    folder: &BackupFolder,
    options: TakeOptions,
) -> Result<Received, Failure> {
    let mut last = Failure::usage("no node is named");
    for endpoint in &target.endpoints {
        let progress = Progress::start(&format!("waiting for {endpoint}"), Measure::Time);
        let show = |done, total| progress.stage("copying", Measure::Bytes(Some(total)), done);
        match take_with(&target.client_of(endpoint)?, folder, options, show).await {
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
                if options.stale.is_none() =>
            {
                let hint = "without a majority, --consistency stale copies what one node has";
                last = Failure::from(&error).hint(hint);
            }
            Err(TakeError::Client(error)) => last = Failure::from(&error),
            Err(TakeError::Folder(error)) => return Err(backup_failure(&error)),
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
            cluster_id: ClusterId::new(backup.owner).to_string(),
            taken_ms: backup.taken.get(),
            revision: backup.revision,
            files: files.len(),
            bytes: files.iter().map(|file| file.bytes).sum(),
            copied_bytes: None,
        })
    }

    fn text(&self) -> String {
        let size = HumanBytes(self.bytes);
        let copied = match self.copied_bytes {
            Some(bytes) => format!("{} copied", HumanBytes(bytes)),
            None => "all whole".to_owned(),
        };
        format!(
            "backup of cluster {} up to revision {}: {} files, {size}, {copied}\n",
            self.cluster_id, self.revision, self.files
        )
    }
}
