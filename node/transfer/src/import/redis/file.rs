//! Recognises and imports RDB files, append-only files and the manifest of Redis 7.

use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

use kelp_command::{Exit, Failure, files};
use kelp_redis::arguments::is;
use kelp_redis::rdb::RdbFile;
use kelp_wire::{RespLimits, RespParser, RespStep};

use super::compare::Comparison;
use super::importer::Importer;
use super::replay::Replay;
use super::resp::{Counted, read_command, read_line};
use super::server::{Command, number};
use super::{RedisOptions, Result};
use crate::import::Opened;

/// A manifest has one short line for each of a few files.
const MANIFEST_BYTES_MAX: usize = 1 << 20;
/// The hexadecimal digits that end a snapshot which a server sends without writing a file.
const MARK_BYTES: usize = 40;

/// The files to import, in order. All are opened first, because a rewrite by Redis deletes them.
pub(crate) struct Files(Vec<Opened>);

impl Files {
    /// The manifest in a directory of append-only files; `None` for any other path.
    pub(crate) fn manifest_in(directory: &Path) -> Result<Option<PathBuf>> {
        // Opening the path reports why it cannot be read.
        let mut names = files::list(directory).unwrap_or_default();
        names.retain(|name| name.ends_with(".manifest") && !name.starts_with("temp-"));
        if names.len() > 1 {
            let problem = format!("name one of its manifests: {}", names.join(", "));
            return Err(Failure::unusable(directory, problem));
        }
        Ok(names.pop().map(|name| directory.join(name)))
    }

    /// Whether a file that starts with `head` is from Redis. No valid file of records is.
    pub(crate) fn recognise(head: &[u8]) -> bool {
        let line = head.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let count = line
            .strip_prefix(b"*")
            .or_else(|| line.strip_prefix(b"#TS:"));
        is_snapshot(head) || is_manifest(head) || count.and_then(number::<u64>).is_some()
    }

    /// Takes a recognised file. For a manifest it opens the listed files.
    pub(crate) fn open(file: Opened) -> Result<Self> {
        if !is_manifest(&file.contents.head) {
            return Ok(Self(vec![file]));
        }
        let mut text = Vec::new();
        let mut input = file.contents.input.take(MANIFEST_BYTES_MAX as u64 + 1);
        let read = input.read_to_end(&mut text);
        read.map_err(|error| Failure::file(Exit::Usage, &file.path, &error))?;
        let listed: Option<Vec<_>> = manifest_lines(&text).collect();
        let mut listed = listed
            .filter(|_| text.len() <= MANIFEST_BYTES_MAX)
            .ok_or_else(|| Failure::unusable(&file.path, "invalid manifest"))?;
        // The base sorts before the increments. History files are no longer needed.
        listed.sort();
        let needed = listed.iter().filter(|(kind, ..)| *kind != 'h');
        needed
            .map(|(_, _, name)| Opened::open(&file.path.with_file_name(name)))
            .collect::<Result<_>>()
            .map(Self)
    }

    pub(super) fn import(self, importer: &mut Importer<'_>, options: RedisOptions) -> Result<()> {
        let (count, mut checked) = (self.0.len(), Vec::new());
        for (index, file) in self.0.into_iter().enumerate() {
            let is_last = index + 1 == count;
            checked
                .push(file.checked(|file| read(importer, file, "checking", check_file, is_last))?);
        }
        if count > 1 {
            importer.hold_expiry()?;
        }
        for (index, file) in checked.into_iter().enumerate() {
            let is_checked = file.is_repeatable();
            match read(importer, file, "reading", import_file, index + 1 == count) {
                Err(failure)
                    if failure.exit == Exit::Usage && importer.has_written && !is_checked =>
                {
                    return Err(failure
                        .hint("a pipe cannot be checked first, so imported values may be wrong"));
                }
                result => result?,
            }
        }
        importer
            .release_expiry()
            .map_err(|failure| failure.hint("TTLs may be too long"))?;
        if !options.no_compare {
            Comparison::with_snapshot(importer)?;
        }
        Ok(())
    }
}

/// Reads a file that may start with a snapshot. Returns the bytes of an incomplete end.
type Pass = fn(&mut Importer<'_>, &mut Counted<'_>, bool) -> Result<u64>;

/// Runs one pass over a file, and names the position of a failure.
fn read(
    importer: &mut Importer<'_>,
    mut file: Opened,
    step: &str,
    pass: Pass,
    is_last: bool,
) -> Result<()> {
    let path = file.path.display();
    importer.position.set(0);
    importer.begin(format!("{step} {path}"), file.bytes);
    let mut input = importer.counting(&mut file.contents.input);
    let failure = match pass(importer, &mut input, is_snapshot(&file.contents.head)) {
        Ok(rest) if rest == 0 || is_last => return Ok(()),
        Ok(_) => Failure::usage("the file is cut off, and it is not the last one"),
        Err(failure) => failure,
    };
    let position = importer.position.get();
    Err(Failure::new(
        failure.exit,
        format!("{path}: byte {position}: {failure}"),
    ))
}

fn check_file(
    importer: &mut Importer<'_>,
    input: &mut Counted<'_>,
    has_snapshot: bool,
) -> Result<u64> {
    if has_snapshot {
        importer.check_snapshot(input)?;
    }
    let mut count = 0;
    read_commands(input, |_| {
        count += 1;
        importer.show_checked(count);
        Ok(())
    })
}

fn import_file(
    importer: &mut Importer<'_>,
    input: &mut Counted<'_>,
    has_snapshot: bool,
) -> Result<u64> {
    if has_snapshot {
        importer.load_snapshot(input)?;
    }
    let mut replay = Replay::default();
    let rest = read_commands(input, |command| {
        importer.hold_expiry()?;
        replay.push(importer, command)
    })?;
    if rest > 0 {
        importer.report(format!(
            "the last {rest} bytes are an incomplete command or transaction, and are left out"
        ));
    }
    importer.flush().map(|()| rest)
}

/// Passes each command to `take`. Returns the bytes of an incomplete last command or transaction.
fn read_commands(
    input: &mut Counted<'_>,
    mut take: impl FnMut(Command) -> Result<()>,
) -> Result<u64> {
    let broken = |error: io::Error| Failure::caused(Exit::Usage, &error);
    skip_mark(input).map_err(broken)?;
    let (mut complete, mut is_in_transaction) = (input.position.get(), false);
    while let Some(&mark) = input.fill_buf().map_err(broken)?.first() {
        let command = match mark {
            b'#' => read_line(input).map(|_annotation| None),
            _ => read_command(input).map(Some),
        };
        match command {
            Ok(Some(command)) => {
                let name = &command[0];
                is_in_transaction |= is(name, "multi");
                is_in_transaction &= !is(name, "exec") && !is(name, "discard");
                take(command)?;
            }
            Ok(None) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(broken(error)),
        }
        if !is_in_transaction {
            complete = input.position.get();
        }
    }
    Ok(input.position.get() - complete)
}

/// Skips the end mark that `redis-cli --rdb -` leaves after a snapshot. No command starts like it.
fn skip_mark(input: &mut impl BufRead) -> io::Result<()> {
    if !input.fill_buf()?.first().is_some_and(u8::is_ascii_hexdigit) {
        return Ok(());
    }
    let mut rest = Vec::new();
    input.take(MARK_BYTES as u64 + 1).read_to_end(&mut rest)?;
    if rest.len() == MARK_BYTES && rest.iter().all(u8::is_ascii_hexdigit) {
        return Ok(());
    }
    Err(io::Error::other("unknown data follows the snapshot"))
}

/// An opcode or a type follows the header, where a text would have a letter or a tab.
fn is_snapshot(head: &[u8]) -> bool {
    RdbFile::version_of(head).is_some()
        && head
            .get(9)
            .is_none_or(|next| matches!(next, ..b'\t' | 0xF1..))
}

fn is_manifest(head: &[u8]) -> bool {
    !head.contains(&b'\t') && manifest_lines(head).next().flatten().is_some()
}

/// The type, sequence number and name of each file; `None` for an invalid line.
fn manifest_lines(text: &[u8]) -> impl Iterator<Item = Option<(char, u64, String)>> {
    let lines = text
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty() && !line.starts_with(b"#"));
    lines.map(|line| {
        // Names are quoted like the arguments of an inline command.
        let (mut parser, line) = (RespParser::new(RespLimits::NODE), [line, b"\n"].concat());
        let Ok(RespStep::Command { arguments, .. }) = parser.parse(&line) else {
            return None;
        };
        let words: Vec<_> = arguments.from(0).collect();
        let value = |name: &str| {
            words
                .chunks(2)
                .find(|pair| pair[0] == name.as_bytes())?
                .get(1)
        };
        let name = str::from_utf8(value("file")?)
            .ok()
            .filter(|name| !name.contains('/') && *name != "-")?;
        let kind = number(value("type")?).filter(|kind| matches!(kind, 'b' | 'h' | 'i'))?;
        Some((kind, number(value("seq")?)?, name.to_owned()))
    })
}
