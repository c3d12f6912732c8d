//! `kelp export`: writes every record of the cluster to a file or to standard output, page by page.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use indicatif::HumanBytes;
use kelp_client::{Client, Content, Entry, RequestOptions, ScanOptions, ScanRange};
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::progress::{Measure, Progress};
use kelp_command::words::for_shell;
use kelp_command::{Exit, Failure, block_on, files, terminal};
use kelp_wire::key_after_prefix;
use tokio::time::Instant;

use crate::destination::{Destination, OutputPath, StagedFile};
use crate::import::progress::count;
use crate::record::{Format, decode, encode, escape, unescape};

mod collection;
mod deadlines;
mod long_string;
mod omissions;
mod raw;

use collection::CollectionReader;
use deadlines::{expiry_of, with_deadlines};
use long_string::{LongStrings, read_part};
use omissions::Ttls;
pub use raw::RawOutput;

/// What to export, and where to.
#[derive(Debug)]
pub struct ExportOptions {
    /// The file, pipe or device; `None` and `-` are standard output.
    pub file: Option<PathBuf>,
    /// `None` takes the format from the file's name.
    pub format: Option<Format>,
    pub prefix: Option<OsString>,
    /// Whether the expiry times of keys are exported.
    pub deadlines: bool,
    /// Continues the part file of an interrupted export.
    pub resume: bool,
    /// Starts after this key, which is escaped as in tsv.
    pub resume_after: Option<String>,
    /// The database and the consistency of the reads.
    pub request: RequestOptions,
}

/// Large enough for few round trips, small enough to lose little on an interruption.
const PAGE_BYTES: u32 = 1 << 20;
/// How much of a part file's tail is searched for its last complete line. If there is none, the
/// export starts from scratch.
const TAIL_BYTES_MAX: u64 = 64 << 20;
/// Collections that are read at once. This hides the round trips; memory holds a part of each.
const READERS_MAX: usize = 32;
/// Omitted collections that are named; the others are only counted, to keep the output readable.
const NAMED_MAX: u64 = 20;

/// A scanned key with its expiry time, if that is exported.
type ExportedKey = (Entry, Option<u64>);

/// Exports to the end, or until a signal or an error stops it.
pub fn run(options: ExportOptions, client: &Client) -> Result<Exit, Failure> {
    let file = options
        .file
        .as_deref()
        .filter(|file| *file != Path::new("-"));
    let name = file.map_or_default(Path::to_string_lossy);
    let format = options.format.unwrap_or_else(|| Format::of_name(&name));
    let broken = |error: io::Error| Failure::file(Exit::Usage, Path::new(&*name), &error);
    let resolved = file.map_or(Ok(OutputPath::StandardOutput), OutputPath::of);
    let resolved = resolved.map_err(broken)?;
    let after = match (&options.resume_after, &resolved) {
        (Some(_), OutputPath::File(_)) => {
            let text =
                "--resume-after is for pipes and standard output: a file goes on with --resume";
            return Err(Failure::usage(text));
        }
        (Some(text), _) => Some(
            unescape(text.as_bytes())
                .map_err(|error| Failure::usage(format!("--resume-after: {error}")))?,
        ),
        (None, OutputPath::File(file)) if options.resume => {
            last_key(&StagedFile::part_of(file), format)?
        }
        (None, _) if options.resume => {
            let text = "--resume is for files: a pipe goes on with --resume-after";
            return Err(Failure::usage(text));
        }
        (None, _) => None,
    };
    if let OutputPath::File(_) = resolved
        && let Some(name_warning) = name_warning(&name, options.format.is_some())
    {
        terminal::message(name_warning);
    }
    let destination = Destination::open(resolved, after.is_some()).map_err(|error| {
        let failure = broken(error);
        if files::exists(Path::new(&*name)) {
            failure.hint("kelp export > FILE writes in place, not atomically")
        } else {
            failure
        }
    })?;
    let export = Export {
        client,
        request: options.request,
        range: range(options.prefix, after.as_deref()),
        format,
        has_deadlines: options.deadlines,
        destination: Arc::new(destination),
        pool: BlockingPool::default(),
    };
    block_on(export.run())
}

/// A warning if the file extension suggests a format that the export does not write.
fn name_warning(name: &str, has_format: bool) -> Option<String> {
    let plain = name.to_lowercase();
    let ends_with = |endings: &[&str]| endings.iter().any(|ending| plain.ends_with(ending));
    if ends_with(&[".gz", ".zst", ".xz", ".bz2", ".zip"]) {
        Some(format!(
            "{name} is not packed: `kelp export --format tsv | gzip` does that"
        ))
    } else if ends_with(&[".csv"]) && !has_format {
        Some(format!(
            "{name} is written as tsv: tabs separate key and value, and there is no header"
        ))
    } else {
        None
    }
}

/// The records with the prefix that come after a key.
fn range(prefix: Option<OsString>, after: Option<&[u8]>) -> ScanRange {
    use std::os::unix::ffi::OsStringExt;
    let prefix = prefix.map_or_default(OsString::into_vec);
    let Some(after) = after else {
        return if prefix.is_empty() {
            ScanRange::All
        } else {
            ScanRange::Prefix(prefix.into())
        };
    };
    // A key's immediate successor is that key plus a zero byte.
    let start = [after, &[0]].concat();
    ScanRange::Between {
        start: start.into(),
        end: key_after_prefix(&prefix),
    }
}

/// Truncates a part file after its last complete record and returns that key; `None` to restart.
fn last_key(part: &Path, format: Format) -> Result<Option<Vec<u8>>, Failure> {
    let broken = |error: io::Error| Failure::file(Exit::Usage, part, &error);
    if !files::exists(part) {
        let problem = "no interrupted export to resume: leave out --resume";
        return Err(Failure::unusable(part, problem));
    }
    loop {
        let tail = files::read_tail(part, TAIL_BYTES_MAX).map_err(broken)?;
        let length = files::length(part).map_err(broken)?;
        let mut lines = tail.split_inclusive(|byte| *byte == b'\n');
        if length > TAIL_BYTES_MAX {
            // The tail may start within a line.
            lines.next();
        }
        let (mut kept, mut key) = (length, None);
        for line in lines.rev() {
            let record = line.strip_suffix(b"\n").map(|line| decode(format, line));
            let record = record.transpose().map_err(|error| {
                let problem = format!("{error}: use the --format of the first attempt");
                Failure::unusable(part, problem)
            })?;
            if let Some(record) = record.filter(|record| !record.has_more()) {
                key = Some(record.key);
                break;
            }
            kept = kept.saturating_sub(line.len() as u64);
        }
        if kept < length {
            files::cut(part, kept).map_err(broken)?;
        }
        if key.is_some() || kept == length {
            return Ok(key);
        }
    }
}

/// The parameters of an export.
struct Export<'a> {
    client: &'a Client,
    request: RequestOptions,
    range: ScanRange,
    format: Format,
    has_deadlines: bool,
    destination: Arc<Destination>,
    pool: BlockingPool,
}

/// The progress of an export.
#[derive(Clone, Default)]
struct Done {
    records: u64,
    bytes: u64,
    /// The last key that is complete.
    last: Option<Bytes>,
    /// Collections that the format cannot hold.
    omitted: u64,
}

/// Lines that are not written yet, and the progress without and with them.
struct Output<'a> {
    lines: Vec<u8>,
    done: Done,
    buffered: Done,
    /// The TTLs that are left out.
    ttls: Ttls,
    progress: &'a Progress,
}

impl Output<'_> {
    fn omit(&mut self, key: &[u8], kind: &str) {
        self.buffered.omitted += 1;
        if self.buffered.omitted <= NAMED_MAX {
            terminal::message(format!("the {kind} '{}' is omitted", escape(key)));
        }
    }
}

impl Export<'_> {
    async fn run(self) -> Result<Exit, Failure> {
        let progress = match *self.destination {
            // A bar would be drawn between the records.
            Destination::StandardOutput if io::stdout().is_terminal() => Progress::hidden(),
            _ => Progress::start("exporting", Measure::Bytes(None)),
        };
        let started = Instant::now();
        let mut interruption = Interruption::new()?;
        let mut output = Output {
            lines: Vec::new(),
            done: Done::default(),
            buffered: Done::default(),
            ttls: Ttls::None { asked: 0 },
            progress: &progress,
        };
        let exported = async {
            self.pages(&mut output).await?;
            Ok(omissions::other_databases(self.client, &self.request, &self.range).await)
        };
        let ended = tokio::select! {
            ended = exported => ended,
            failure = interruption.next() => Err(failure),
        };
        progress.finish();
        let done = output.done;
        match ended {
            Ok(other_databases) => {
                complete(&self.destination)?;
                terminal::message(format!(
                    "exported {}, {} in {:.1} s",
                    count(done.records),
                    HumanBytes(done.bytes),
                    started.elapsed().as_secs_f64(),
                ));
                let warnings = [output.ttls.warning(), other_databases.as_deref()];
                warnings.into_iter().flatten().for_each(terminal::message);
                if done.omitted > 0 {
                    let text = format!(
                        "tsv cannot hold collections and very long strings: {} omitted",
                        count(done.omitted)
                    );
                    return Err(
                        Failure::new(Exit::Negative, text).hint("--format jsonl exports them")
                    );
                }
                Ok(Exit::Done)
            }
            // The reader closed the pipe.
            Err(failure) if failure.message.is_empty() => Err(failure),
            Err(failure) => Err(failure.hint(format!(
                "written: {}; {}",
                count(done.records),
                how_to_resume(&self.destination, done.last.as_deref()),
            ))),
        }
    }

    /// Writes all pages.
    async fn pages(&self, output: &mut Output<'_>) -> Result<(), Failure> {
        let options = ScanOptions {
            range: self.range.clone(),
            page_bytes_max: Some(PAGE_BYTES),
            request: self.request,
            ..ScanOptions::default()
        };
        let mut long_strings = LongStrings::new(self.client, &options);
        let (mut scan, mut is_done) = (self.client.scan(options), false);
        while !is_done {
            let mut page = scan.next_entries().await?;
            if let Some(page) = &mut page {
                // `long_strings` finds these, also on a node that does not list them.
                page.retain(|entry| entry.content != Content::OmittedValue);
            }
            let missing = long_strings.missing_from(page.as_deref()).await?;
            is_done = page.is_none();
            let mut rest = page.unwrap_or_default();
            for key in missing {
                let later = rest.split_off(rest.partition_point(|record| record.key < key));
                self.page(std::mem::replace(&mut rest, later), output)
                    .await?;
                self.long_string(&key, output).await?;
                output.buffered.last = Some(key);
            }
            self.page(rest, output).await?;
            self.flush(output).await?;
        }
        Ok(())
    }

    async fn page(&self, page: Vec<Entry>, output: &mut Output<'_>) -> Result<(), Failure> {
        let found = if self.has_deadlines {
            with_deadlines(self.client, &self.request, page).await?
        } else {
            output.ttls.note(self.client, &self.request, &page).await;
            page.into_iter().map(|record| (record, None)).collect()
        };
        for found in found.chunks(READERS_MAX) {
            self.records(found, output).await?;
        }
        Ok(())
    }

    async fn long_string(&self, key: &[u8], output: &mut Output<'_>) -> Result<(), Failure> {
        if self.format != Format::Jsonl {
            output.omit(key, "string");
            return Ok(());
        }
        let Some(before) = self.client.head(key, &self.request).await? else {
            return Ok(());
        };
        if !self.has_deadlines && before.time_left.is_some() {
            output.ttls = Ttls::Found;
        }
        let expires_ms = expiry_of(&before).filter(|_| self.has_deadlines);
        let mut offset = 0;
        for number in 0.. {
            let part = read_part(self.client, key, number, &mut offset).await?;
            if output.lines.len() >= PAGE_BYTES as usize {
                self.flush(output).await?;
            }
            part.encode(key, expires_ms, &mut output.lines);
            if !part.has_more {
                break;
            }
        }
        output.buffered.records += 1;
        let after = self.client.head(key, &self.request).await?;
        if after.is_none_or(|after| after.revision != before.revision) {
            terminal::message(format!(
                "'{}' changed while it was read: its parts may be of different times",
                escape(key)
            ));
        }
        Ok(())
    }

    async fn records(&self, found: &[ExportedKey], output: &mut Output<'_>) -> Result<(), Failure> {
        let readers = found.iter().filter_map(|(record, _)| {
            let kind = record
                .content
                .collection()
                .filter(|_| self.format == Format::Jsonl)?;
            let reader = CollectionReader::open(self.client, record, kind, self.has_deadlines);
            Some(reader)
        });
        let mut readers = try_join_all(readers).await?.into_iter();
        for (Entry { key, content, .. }, expires_ms) in found {
            if let Some(value) = content.value() {
                encode(self.format, key, value, *expires_ms, &mut output.lines);
                output.buffered.records += 1;
            } else if let Some(reader) = readers.next() {
                self.parts(key, *expires_ms, reader, output).await?;
            } else {
                output.omit(key, content.type_name());
            }
            output.buffered.last = Some(key.clone());
        }
        Ok(())
    }

    async fn parts(
        &self,
        key: &[u8],
        expires_ms: Option<u64>,
        mut reader: CollectionReader<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        while let Some(part) = reader.next().await? {
            if output.lines.len() >= PAGE_BYTES as usize {
                self.flush(output).await?;
            }
            part.encode(key, expires_ms, &mut output.lines);
            output.buffered.records += u64::from(!part.has_more);
        }
        if reader.has_changed {
            terminal::message(format!(
                "'{}' changed while it was read: elements may be missing or repeated",
                escape(key)
            ));
        }
        Ok(())
    }

    async fn flush(&self, output: &mut Output<'_>) -> Result<(), Failure> {
        let lines = std::mem::take(&mut output.lines);
        output.buffered.bytes += lines.len() as u64;
        let destination = Arc::clone(&self.destination);
        let writing = self.pool.run(move || {
            let mut writer = destination.writer();
            let written = writer.write_all(&lines).and_then(|()| writer.flush());
            written.map_err(|error| failed(&destination, &error))
        });
        writing.await??;
        output.done = output.buffered.clone();
        let Done { bytes, records, .. } = output.done;
        output.progress.show(bytes, || count(records));
        Ok(())
    }
}

fn failed(destination: &Destination, error: &io::Error) -> Failure {
    match destination {
        Destination::StandardOutput => Failure::output(error),
        // A closed pipe is not an error, as with standard output.
        Destination::Stream { .. } if error.kind() == io::ErrorKind::BrokenPipe => {
            Failure::silent(Exit::Done)
        }
        Destination::Stream { path, .. } => Failure::file(Exit::Refused, path, error),
        Destination::File(staged) => Failure::file(Exit::Refused, staged.part(), error),
    }
}

/// Moves a finished export to its final name.
fn complete(destination: &Destination) -> Result<(), Failure> {
    let Destination::File(staged) = destination else {
        return Ok(());
    };
    staged.complete().map_err(|error| {
        let failure = Failure::file(Exit::Refused, staged.file(), &error);
        failure.hint(format!("all records are in {}", staged.part().display()))
    })
}

fn how_to_resume(destination: &Destination, last: Option<&[u8]>) -> String {
    if let Destination::File(staged) = destination
        && !staged.keep()
    {
        return "the file is unchanged: start over".to_owned();
    }
    match (destination, last) {
        (_, None) => "nothing was written".to_owned(),
        (Destination::File(_), Some(_)) => "continue with the same command and --resume".to_owned(),
        (_, Some(key)) => format!("continue with --resume-after {}", for_shell(escape(key))),
    }
}

#[cfg(test)]
mod tests;
