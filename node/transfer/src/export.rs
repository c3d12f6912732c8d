//! `kelp export`: writes the data of one moment to a file or to standard output.
//!
//! ```text
//! pinned state of each shard --> source (pieces of an RDB file) --+--> joined as they are --+--> output
//!                                                                 +--> lines, in key order -+
//! ```
//!
//! This thread talks to the nodes and handles signals. Another one converts and writes, and may block.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use indicatif::HumanBytes;
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::progress::{Measure, Progress};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, block_on, files, terminal};
use kelp_redis::rdb::{Dialect, JoinedFile, RdbPiece, RdbTotals, Selection};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::destination::{Destination, OutputPath};
use crate::record::Format;

pub(crate) mod head;
mod lines;
mod losses;
mod output;
mod parts;
mod resume;
mod source;

use lines::Lines;
use output::{Done, Output};
use source::Pieces;
pub use source::{PinnedShard, Source};

/// What to export, and where to.
#[derive(Debug)]
pub struct ExportOptions {
    /// The file, pipe or device; `None` and `-` are standard output.
    pub file: Option<PathBuf>,
    /// Without this and `rdb_for`, the file's name decides.
    pub format: Option<Format>,
    pub rdb_for: Option<Dialect>,
    /// Its `after` is set only for a pipe that is resumed.
    pub selection: Selection,
    /// Whether tsv gets a third column for expiry times.
    pub deadlines: bool,
    /// Continues the part file of an interrupted export.
    pub resume: bool,
}

/// How often a file is begun, if nodes fail meanwhile. That outlasts a rolling restart of three nodes.
const ATTEMPTS_MAX: u32 = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);
/// The wait for a node to release its copy. Otherwise it does that after a minute.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(1);

/// What is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileKind {
    /// With whether tsv has expiry times.
    Lines(Format, bool),
    /// With the dialect, if the user has chosen one.
    Rdb(Option<Dialect>),
}

/// Exports to the end, or until a signal or an error stops it.
pub fn run(options: ExportOptions, source: &dyn Source) -> Result<Exit, Failure> {
    let file = options.file.filter(|file| file != Path::new("-"));
    let name = file.as_deref().map_or_default(Path::to_string_lossy);
    let is_named_rdb = name.to_lowercase().ends_with(".rdb");
    let kind = match options.format {
        None if options.rdb_for.is_some() || is_named_rdb => FileKind::Rdb(options.rdb_for),
        format => FileKind::Lines(format.unwrap_or(Format::of_name(&name)), options.deadlines),
    };
    let broken = |error: io::Error| Failure::file(Exit::Usage, Path::new(&*name), &error);
    let resolved = file.as_deref().map(OutputPath::of).transpose();
    let resolved = resolved.map_err(broken)?;
    let resolved = resolved.unwrap_or(OutputPath::StandardOutput);
    let mut selection = options.selection;
    selection.after = resume::start(kind, &resolved, options.resume, selection.after)?;
    let is_terminal = resolved == OutputPath::StandardOutput && io::stdout().is_terminal();
    if is_terminal && matches!(kind, FileKind::Rdb(_)) {
        return Err(Failure::usage("an RDB file is binary: name a file"));
    }
    let has_format = options.format.is_some() || options.rdb_for.is_some();
    if let OutputPath::File(_) = resolved
        && let Some(name_warning) = name_warning(&name, has_format)
    {
        terminal::message(name_warning);
    }
    let destination = Destination::open(resolved, selection.after.is_some()).map_err(|error| {
        let failure = broken(error);
        if files::exists(Path::new(&*name)) {
            failure.hint("kelp export > FILE writes in place, not atomically")
        } else {
            failure
        }
    })?;
    let export = Export {
        source,
        kind,
        selection,
        destination: Arc::new(destination),
        // A bar would be drawn between the records.
        progress: Arc::new(if is_terminal {
            Progress::hidden()
        } else {
            Progress::start("exporting", Measure::Bytes(None))
        }),
        done: watch::Sender::default(),
    };
    block_on(export.run())
}

/// A warning if the file extension suggests a format that the export does not write.
fn name_warning(name: &str, has_format: bool) -> Option<String> {
    let plain = name.to_lowercase();
    let ends_with = |endings: &[&str]| endings.iter().any(|ending| plain.ends_with(ending));
    if ends_with(&[".gz", ".zst", ".xz", ".bz2", ".zip"]) {
        Some(format!(
            "{name} is not packed: `kelp export --format jsonl | gzip` does that"
        ))
    } else if ends_with(&[".csv"]) && !has_format {
        Some(format!(
            "{name} is written as tsv: tabs separate key and value, and there is no header"
        ))
    } else {
        None
    }
}

struct Export<'a> {
    source: &'a dyn Source,
    kind: FileKind,
    selection: Selection,
    destination: Arc<Destination>,
    progress: Arc<Progress>,
    /// What the destination has received.
    done: watch::Sender<Done>,
}

type Shards = Vec<Box<dyn PinnedShard>>;

/// Why an attempt has ended early.
enum Stop {
    /// A node has failed, so another one may succeed.
    Node(Failure),
    Output(Failure),
}

impl Export<'_> {
    async fn run(self) -> Result<Exit, Failure> {
        let (started, mut shards) = (Instant::now(), Shards::new());
        let mut interruption = Interruption::new()?;
        let ended = tokio::select! {
            ended = self.attempts(&mut shards) => ended,
            failure = interruption.next() => Err(failure),
        };
        self.progress.finish();
        release(&shards).await;
        let done = self.done.borrow().clone();
        let totals = ended.map_err(|failure| self.with_way_on(failure, &done))?;
        if let Destination::File(staged) = &*self.destination {
            staged.complete().map_err(|error| {
                let failure = Failure::file(Exit::Refused, staged.file(), &error);
                failure.hint(format!("all records are in {}", staged.part().display()))
            })?;
        }
        let origin = match &shards[..] {
            [only] => format!("revision {}", only.revision()),
            all => format!("{} shards", all.len()),
        };
        let amount = match self.kind {
            FileKind::Lines(..) => counted(done.records, "record"),
            FileKind::Rdb(_) => counted(totals.keys, "key"),
        };
        terminal::message(format!(
            "exported {origin}: {amount}, {} in {:.1} s",
            HumanBytes(done.bytes),
            started.elapsed().as_secs_f64(),
        ));
        if self.selection.after.is_some() {
            terminal::message(resume::NOT_ONE_MOMENT);
        }
        losses::conclude(self.kind, totals, done.omitted)
    }

    /// Another node has another moment. So a file starts again there, and a pipe fails.
    async fn attempts(&self, shards: &mut Shards) -> Result<RdbTotals, Failure> {
        let (mut selection, mut attempt) = (self.selection.clone(), 1);
        let dialect = match self.kind {
            FileKind::Lines(format, _) => {
                // The exit code must also count what tsv has omitted before the interruption.
                selection.after.take_if(|_| format == Format::Tsv);
                Dialect::Records
            }
            FileKind::Rdb(dialect) => dialect.unwrap_or_default(),
        };
        *shards = self.source.pin(dialect, &selection).await?;
        loop {
            let (failure, staged) = match (self.copy(shards).await, &*self.destination) {
                (Ok(totals), _) => return Ok(totals),
                (Err(Stop::Node(failure)), Destination::File(staged)) if attempt < ATTEMPTS_MAX => {
                    (failure, staged)
                }
                (Err(Stop::Node(failure) | Stop::Output(failure)), _) => return Err(failure),
            };
            terminal::message(format!("starting again: {}", failure.message));
            release(&std::mem::take(shards)).await;
            sleep(ATTEMPT_PAUSE).await;
            // Until a node is found, the part stays as it is, and can be resumed.
            *shards = self.source.pin(dialect, &selection).await?;
            let rewound = staged.rewind();
            rewound.map_err(|error| Failure::file(Exit::Refused, staged.part(), &error))?;
            self.done.send_replace(Done::default());
            attempt += 1;
        }
    }

    async fn copy(&self, shards: &Shards) -> Result<RdbTotals, Stop> {
        let channels = shards.iter().map(|shard| source::channel(&**shard));
        let (feeds, mut pieces): (Vec<_>, Vec<_>) = channels.unzip();
        let mut output = Output::new(
            Arc::clone(&self.destination),
            Arc::clone(&self.progress),
            self.done.clone(),
        );
        let (kind, after) = (self.kind, self.selection.after.clone());
        let pool = BlockingPool::default();
        let written = pool.run(move || {
            match kind {
                FileKind::Lines(format, has_deadlines) => {
                    Lines::new(format, has_deadlines, after, &mut output).write(&mut pieces)?;
                }
                FileKind::Rdb(_) => join(&mut pieces, &mut output)?,
            }
            let mut totals = RdbTotals::default();
            for shard in &mut pieces {
                totals.add(shard.totals()?);
            }
            output.flush().map(|()| totals)
        });
        // Dropping the feeds after a failure ends the writer too.
        let (fed, written) = tokio::join!(async { try_join_all(feeds).await }, written);
        fed.map_err(Stop::Node)?;
        written.flatten().map_err(Stop::Output)
    }

    fn with_way_on(&self, failure: Failure, done: &Done) -> Failure {
        let can_resume = matches!(self.kind, FileKind::Lines(..))
            && (done.last.is_some() || self.selection.after.is_some());
        match &*self.destination {
            Destination::File(staged) if !can_resume || !staged.is_beside() => {
                staged.discard();
                failure.hint("the file is unchanged")
            }
            // The reader closed the pipe.
            _ if failure.message.is_empty() => failure,
            destination if can_resume => {
                let last = done
                    .last
                    .as_ref()
                    .map(|(database, key)| (*database, &key[..]));
                let way_on = resume::how_to_resume(destination, last);
                failure.hint(format!(
                    "written: {}; {way_on}",
                    counted(done.records, "record")
                ))
            }
            _ if done.bytes == 0 => failure.hint("nothing was written"),
            _ => failure.hint("the output is incomplete: start over"),
        }
    }
}

/// Writes the parts of all shards as one RDB file.
fn join(shards: &mut [Pieces], output: &mut Output) -> Result<(), Failure> {
    let mut file = JoinedFile::default();
    for shard in shards {
        while let RdbPiece::Bytes(bytes) = shard.next()? {
            output.bytes.extend(file.add(&bytes, false));
            output.flush_if_full()?;
        }
        output.bytes.extend(file.add(&[], true));
    }
    output.bytes.extend(file.finish());
    Ok(())
}

async fn release(shards: &Shards) {
    let released = join_all(shards.iter().map(|shard| shard.release()));
    drop(timeout(RELEASE_TIME_MAX, released).await);
}

#[cfg(test)]
mod tests;
