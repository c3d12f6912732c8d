//! Where an interrupted export continues.

use std::io;
use std::path::Path;

use kelp_command::words::for_shell;
use kelp_command::{Exit, Failure, files};

use super::FileKind;
use crate::destination::{Destination, OutputPath, StagedFile};
use crate::record::{Format, Record, decode, escape};

/// How much of a part file's tail is searched for its last complete line. If there is none, the
/// export starts from scratch.
const TAIL_BYTES_MAX: u64 = 64 << 20;

pub(super) const NOT_ONE_MOMENT: &str = "the export was resumed, so it is no longer one moment: \
    a key that was renamed between the attempts may be missing, or there twice";

/// A database and a key.
type Position = (u8, Vec<u8>);

/// The last key that an earlier attempt has written, by `--resume` or by `--resume-after`.
pub(super) fn start(
    kind: FileKind,
    output: &OutputPath,
    resumes_file: bool,
    after: Option<Position>,
) -> Result<Option<Position>, Failure> {
    let problem = match (kind, output) {
        _ if !resumes_file && after.is_none() => return Ok(None),
        (FileKind::Rdb(_), _) => "an RDB file is not resumed",
        (FileKind::Lines(format, _), OutputPath::File(file)) if resumes_file => {
            return last_key(&StagedFile::part_of(file), format);
        }
        (_, OutputPath::File(_)) => {
            "--resume-after is for pipes and standard output: a file goes on with --resume"
        }
        _ if resumes_file => "--resume is for files: a pipe goes on with --resume-after",
        _ => return Ok(after),
    };
    Err(Failure::usage(problem))
}

/// Truncates a part file after its last complete record and returns that key; `None` to restart.
pub(super) fn last_key(part: &Path, format: Format) -> Result<Option<Position>, Failure> {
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
            if let Some(record) = record.filter(Record::ends_key) {
                key = Some((record.database, record.key));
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

/// `last` is the last key of this attempt.
pub(super) fn how_to_resume(destination: &Destination, last: Option<(u8, &[u8])>) -> String {
    let after = |key| format!("continue with --resume-after {}", for_shell(escape(key)));
    match (destination, last) {
        (Destination::File(_), _) => "continue with the same command and --resume".to_owned(),
        (_, None) => "continue with the same command".to_owned(),
        (_, Some((0, key))) => after(key),
        (_, Some((database, key))) => format!("{} --resume-database {database}", after(key)),
    }
}
