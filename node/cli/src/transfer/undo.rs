//! `kelp undo`: copies keys of an earlier state from the backups into the running cluster.
//!
//! ```text
//! backups --restore--> scratch --export--> past --import, if absent--> cluster
//! ```
//!
//! The work blocks a thread of its own, one shard after the other. This one waits for a signal, and
//! removes the scratch files in any case.

mod backups;
mod cluster;
mod deletions;
mod past;
mod scratch;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::ops::{Range, RangeInclusive};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use kelp_backup::Goal;
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::progress::erase_shown;
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, block_on, files, terminal};
use kelp_redis::rdb::{DataKinds, Selection};
use kelp_state::GroupId;
use kelp_state::shard::FIRST_SHARD;
use kelp_transfer::import::undo::{self, Summary, Tally, UndoClients, UndoOptions};
use serde::Serialize;

use super::backup::place::Place;
use super::export::parse_databases;
use super::import::TIMEOUT_MIN;
use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};
use crate::host::restore::origin::Origin;
use backups::Backups;
use past::Past;
use scratch::Scratch;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct UndoArgs {
    /// Backup directory, or `s3://BUCKET/PREFIX`
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,
    /// The last change to keep: a revision, a time with its zone, or SHARD:REVISION,SHARD:REVISION
    #[arg(long, value_name = "TIME|REVISION")]
    until: Option<Goal>,
    /// Copy only keys with this prefix
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<OsString>,
    /// Copy only these databases, such as 0 or 1,16-255
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = parse_databases)]
    database: Vec<RangeInclusive<u8>>,
    /// Copy only the keys that this shard had then
    #[arg(long, value_name = "SHARD")]
    shard: Option<u32>,
    /// Also replace the keys that exist; their later writes are lost
    #[arg(long)]
    overwrite: bool,
    /// Only show what would be copied and kept
    #[arg(long)]
    dry_run: bool,
    /// Print a line for each key: what has happened to it, its database and its name
    #[arg(long)]
    list: bool,
    /// Where to restore the backup meanwhile [default: TMPDIR, or /var/tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    /// Accept the backups of another cluster, such as the one that this was restored from
    #[arg(long)]
    other_cluster: bool,
    #[command(flatten)]
    client: ClientArgs,
}

const EXAMPLES: &str = "\
Restores the state at --until into a private scratch directory, and copies its keys with their TTLs.
A key that exists is kept. Each other one appears at once and complete, also while applications
write. No key is deleted, and users, settings and functions stay as they are. After a failure or
Ctrl-C, run the same command again.

Without --until it changes nothing, and shows the command for each of the last large deletions.
If the backups have no log archive, that command names the last backup before the deletion.

Examples:
  kelp undo s3://backups/shop                     find the FLUSHALL
  kelp undo s3://backups/shop --until 8912896 --dry-run
  kelp undo s3://backups/shop --until 8912896
  kelp undo /backups/shop --until 2026-03-01T14:05:00Z --database 0 --prefix cart:42";

/// What the thread of the work needs.
struct Job {
    target: Target,
    backups: Backups,
    selection: Selection,
    shard: Option<GroupId>,
    options: UndoOptions,
    scratch: Scratch,
    tally: Arc<Tally>,
    may_have_written: AtomicBool,
}

#[derive(Serialize)]
struct Report<'a> {
    dry_run: bool,
    #[serde(flatten)]
    summary: &'a Summary,
}

pub(crate) fn run(args: UndoArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let place = Place::open(&args.backup, false, context.environment)?;
    let mut target = args.client.resolve(context)?;
    let Some(until) = args.until else {
        terminal::message(deletions::advice(&target, &place, &args.backup)?);
        return Err(Failure::usage(
            "--until must name the last change to keep, by its revision or by a time such as \
             2026-03-01T14:05:00Z; nothing was changed",
        ));
    };
    let databases = Some(args.database).filter(|ranges| !ranges.is_empty());
    let selection = Selection {
        databases: databases.map(|ranges| ranges.into_iter().flatten().collect::<BTreeSet<_>>()),
        prefix: args.prefix.map_or_default(OsString::into_vec),
        after: None,
        without: DataKinds {
            functions: true,
            ..DataKinds::default()
        },
    };
    let own = block_on(cluster::check(&target, &selection, !args.dry_run))?;
    target.timeout = target.timeout.max(TIMEOUT_MIN);
    let parent = args.scratch.unwrap_or_else(files::temporary_on_disk);
    block_on(async {
        let mut interruption = Interruption::new()?;
        let job = Arc::new(Job {
            target,
            backups: Backups {
                place,
                until,
                cluster: (!args.other_cluster).then_some(own),
            },
            selection,
            shard: args.shard.map(GroupId::new),
            options: UndoOptions {
                overwrites: args.overwrite,
                is_dry_run: args.dry_run,
            },
            scratch: Scratch::create(&parent)?,
            tally: Arc::new(Tally::new(args.list)),
            may_have_written: AtomicBool::new(false),
        });
        let (pool, work) = (BlockingPool::default(), Arc::clone(&job));
        let ended = tokio::select! {
            ended = pool.run(move || work.copy_all()) => ended.flatten(),
            failure = interruption.next() => Err(failure),
        };
        erase_shown();
        job.scratch.remove();
        ended.map_err(|failure| job.with_way_on(failure))?;
        job.report(args.list)
    })
}

impl Job {
    /// Shard 0 comes first, because its map says which other shards there were.
    fn copy_all(&self) -> Result<(), Failure> {
        let first = self.shard.unwrap_or(FIRST_SHARD);
        let past = self.restore(self.find(first)?, first)?;
        let mut others = past.other_shards();
        // The other databases are all in shard 0.
        if self.shard.is_some() || !self.selection.has_database(0) {
            others.clear();
        }
        if !others.is_empty() {
            self.backups.check_holds_for_all_shards()?;
        }
        // Nothing is written unless each shard can be restored.
        for (shard, _) in &others {
            self.backups.find(*shard)?;
        }
        self.copy(past, None)?;
        for (shard, slots) in others {
            self.copy(self.restore(self.find(shard)?, shard)?, Some(&slots))?;
        }
        Ok(())
    }

    fn find(&self, shard: GroupId) -> Result<Origin, Failure> {
        let origin = self.backups.find(shard)?;
        self.scratch.check_space(origin.backup())?;
        Ok(origin)
    }

    fn restore(&self, origin: Origin, shard: GroupId) -> Result<Past, Failure> {
        let past = Past::restore(origin, shard, &self.scratch.data());
        past.map_err(|failure| self.scratch.explain(failure))
    }

    /// Copies these slots of a shard, or else all that it had.
    fn copy(&self, past: Past, slots: Option<&Range<u16>>) -> Result<(), Failure> {
        let export = past.export(self.selection.clone(), slots)?;
        let clients = UndoClients {
            reader: self.target.client()?,
            writer: self.target.client_with_session()?,
        };
        self.may_have_written
            .store(!self.options.is_dry_run, Ordering::Relaxed);
        undo::run(Box::new(export), clients, self.options, &self.tally)?;
        drop(past);
        self.scratch.clear()
    }

    fn with_way_on(&self, failure: Failure) -> Failure {
        if !self.may_have_written.load(Ordering::Relaxed) {
            return failure.hint("nothing was changed");
        }
        let total = self.tally.summary().total;
        failure.hint(format!(
            "the undo is incomplete after at least {}, and no key is written in part: run it again",
            counted(total.copied + total.replaced, "key")
        ))
    }

    fn report(&self, has_listed: bool) -> Result<Exit, Failure> {
        let (summary, dry_run) = (&self.tally.summary(), self.options.is_dry_run);
        if summary.databases.is_empty() {
            let text = "the backups have no such key at that point: name an earlier one with --until, \
                        and check --prefix and --database";
            return Err(Failure::negative(text));
        }
        let text = summary.text(dry_run);
        if has_listed {
            let counts = text.lines().filter(|line| !line.starts_with(' '));
            counts.for_each(terminal::message);
            self.tally.check_list()?;
        } else {
            print(self.target.output, &Report { dry_run, summary }, || text)?;
        }
        match summary.total.failed {
            0 => Ok(Exit::Done),
            count => Err(Failure::negative(format!(
                "the undo is incomplete: the cluster has refused {}, for the causes above",
                counted(count, "key")
            ))),
        }
    }
}
