//! The shell's history file, and which lines may enter it. Format: `docs/formats/shell_history.md`.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use kelp_command::{Environment, Exit, Failure, files, words};

const HEADER: &str = "# kelp shell history 1\n";

/// The lines that are loaded: weeks of typing.
pub(super) const LINES_MAX: usize = 1_000;

/// A longer line is a pasted value. It is kept only until the shell exits.
const LINE_BYTES_MAX: usize = 4 << 10;

/// A larger file is cut to its newest lines, of at most half this size.
const FILE_BYTES_MAX: u64 = 512 << 10;

/// A line with one of these words may hold a password, also as the value of a key.
const SECRET_WORDS: [&str; 5] = ["password", "passwd", "requirepass", "pwd", "secret"];

/// A history file that only its owner can read. Several shells may append to it.
pub(super) struct History {
    path: PathBuf,
}

impl History {
    /// The path of the file; `None` if the environment names no home.
    pub(super) fn path(environment: Environment<'_>) -> Option<PathBuf> {
        let text = |name: &str| environment(name).filter(|text| !text.is_empty());
        let path = |name: &str| text(name).map(PathBuf::from);
        path("KELP_HISTORY_FILE").or_else(|| {
            let home = || Some(path("HOME")?.join(".local/state"));
            Some(path("XDG_STATE_HOME").or_else(home)?.join("kelp/history"))
        })
    }

    /// Returns the saved lines too. Refuses a file that is not a private history, and leaves it.
    pub(super) fn open(path: &Path) -> Result<(Self, Vec<String>), Failure> {
        let history = Self {
            path: path.to_owned(),
        };
        let lines = history.read().map_err(|error| history.failure(&error))?;
        Ok((history, lines))
    }

    pub(super) fn add(&self, line: &str) -> Result<(), Failure> {
        self.append(line).map_err(|error| self.failure(&error))
    }

    fn read(&self) -> io::Result<Vec<String>> {
        match files::is_private(&self.path) {
            Ok(true) => {}
            Ok(false) => return Err(io::Error::other("other users have access: `chmod 600` it")),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        }
        // Other shells may have appended since the file reached its limit.
        let bytes = files::read(&self.path, 2 * FILE_BYTES_MAX)?;
        decode(&bytes).ok_or_else(|| io::Error::other("not a history file of this version"))
    }

    fn append(&self, line: &str) -> io::Result<()> {
        let mut file = files::append_privately(&self.path)?;
        let length = file.metadata()?.len();
        let header = if length == 0 { HEADER } else { "" };
        // One write, so that the lines of two shells do not mix.
        file.write_all(format!("{header}{line}\n").as_bytes())?;
        if length > FILE_BYTES_MAX {
            let lines = self.read()?;
            files::write_privately(&files::absolute(&self.path)?, encode(&lines).as_bytes())?;
        }
        Ok(())
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::file(Exit::Refused, &self.path, error)
    }
}

/// Where a line is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention {
    Nowhere,
    /// Until the shell exits, so that the user can correct it.
    Memory,
    File,
}

impl Retention {
    /// A line that is not a valid command is never saved: it may be a password, typed too early.
    pub(super) fn of(line: &str, is_valid: bool) -> Self {
        let lower = line.to_lowercase();
        let has_word = |wanted: &[&str]| lower.split_whitespace().any(|own| wanted.contains(&own));
        let is_secret = SECRET_WORDS.iter().any(|word| lower.contains(word))
            || lower
                .split_once("://")
                .is_some_and(|(_, rest)| rest.contains('@'))
            || lower.contains("--rules") && lower.contains(['>', '<', '#', '!', '\\'])
            || (!is_valid || has_word(&["redis"]))
                && has_word(&["auth", "login", "user", "acl", "hello"]);
        if is_secret || line.is_empty() || line.starts_with(char::is_whitespace) {
            Self::Nowhere
        } else if is_valid && is_storable(line) {
            Self::File
        } else {
            Self::Memory
        }
    }
}

/// The editor shows a recalled line as it is, so it must not control the terminal.
fn is_storable(line: &str) -> bool {
    (1..=LINE_BYTES_MAX).contains(&line.len())
        && !line.starts_with('#')
        && !line.contains('\n')
        && words::printable(line.as_bytes()) == line
}

/// The newest lines, oldest first. `None` for another format; damaged lines are left out.
fn decode(bytes: &[u8]) -> Option<Vec<String>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let body = bytes.strip_prefix(HEADER.as_bytes())?;
    let lines = body.rsplit(|byte| *byte == b'\n');
    let lines = lines.filter_map(|line| str::from_utf8(line).ok());
    let lines = lines.filter(|line| is_storable(line)).take(LINES_MAX);
    let mut lines: Vec<_> = lines.map(str::to_owned).collect();
    lines.reverse();
    Some(lines)
}

/// A file with the newest of `lines` that fill at most half of the limit.
fn encode(lines: &[String]) -> String {
    let mut bytes = 0;
    let first_dropped = lines.iter().rposition(|line| {
        bytes += line.len() as u64 + 1;
        bytes > FILE_BYTES_MAX / 2
    });
    let kept = lines.iter().skip(first_dropped.map_or(0, |at| at + 1));
    kept.fold(HEADER.to_owned(), |text, line| text + line + "\n")
}

/// Decodes any bytes as the lines of a file, and checks that they are written back the same.
pub(crate) fn check_any(bytes: &[u8]) {
    let lines = decode(&[HEADER.as_bytes(), bytes].concat()).expect("it has the header");
    let again = decode(encode(&lines).as_bytes()).expect("it has the header");
    assert!(lines.ends_with(&again), "only old lines are dropped");
}

#[cfg(test)]
mod tests;
