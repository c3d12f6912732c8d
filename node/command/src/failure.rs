//! Stable exit codes and one-line error messages.

use std::io;
use std::process::ExitCode;

use kelp_redis::rdb::RdbError;
use kelp_storage::OpenError;

mod client;

pub use client::{unreached_hint, with_hint};

/// The exit codes of every command. `kelp status` gives 1 and 2 its own meaning: degraded, and no
/// quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Done = 0,
    /// The key is absent or the condition did not hold.
    Negative = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// The cluster could not be reached or had no leader; nothing was executed.
    Unavailable = 3,
    /// It is unknown whether the write was executed.
    Unknown = 4,
    /// Permanently refused: identity, permissions, limits, a foreign data directory or cluster.
    Refused = 5,
    /// A node exited after a disk failure or an internal error. A restart may help.
    Failed = 6,
    /// Ended by Ctrl-C.
    Interrupted = 130,
    /// Ended by SIGTERM.
    Terminated = 143,
}

impl Exit {
    /// The number that the process returns.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Converts the exit code of a child `kelp` process.
    pub fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            0 => Self::Done,
            1 => Self::Negative,
            2 => Self::Usage,
            3 => Self::Unavailable,
            4 => Self::Unknown,
            5 => Self::Refused,
            6 => Self::Failed,
            130 => Self::Interrupted,
            143 => Self::Terminated,
            _ => return None,
        })
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// A failed command: an exit code and one line that says what to do next.
///
/// The line is empty if there is nothing more to report, as for `get` of an absent key.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{message}")]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// One line, lower case, without a full stop; empty for nothing to print.
    pub message: String,
}

impl Failure {
    /// A failure with a message.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        let message: String = message.into();
        Self {
            exit,
            message: one_line(&without_number(&message)),
        }
    }

    /// A negative answer, such as an absent key.
    pub fn negative(message: impl Into<String>) -> Self {
        Self::new(Exit::Negative, message)
    }

    /// A wrong command line or configuration.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A refusal that a retry does not change.
    pub fn refused(message: impl Into<String>) -> Self {
        Self::new(Exit::Refused, message)
    }

    /// Something cannot be reached now; nothing was executed.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Exit::Unavailable, message)
    }

    /// An exit code without a message.
    pub fn silent(exit: Exit) -> Self {
        Self::new(exit, "")
    }

    /// An error with its causes, in one line. A cause that the text before it repeats is left out.
    pub fn caused(exit: Exit, error: &dyn std::error::Error) -> Self {
        let mut message = without_number(&error.to_string());
        let mut cause = error.source();
        while let Some(error) = cause {
            let text = without_number(&error.to_string());
            if !message.contains(&text) && !message.contains(&lower_first(&text)) {
                message.push_str(": ");
                message.push_str(&lower_first(&text));
            }
            cause = error.source();
        }
        Self::new(exit, message)
    }

    /// Appends advice to the message.
    #[must_use]
    pub fn hint(mut self, hint: impl AsRef<str>) -> Self {
        self.message = format!("{}; {}", self.message, one_line(hint.as_ref()));
        self
    }

    /// A failure of the local file at `path`.
    pub fn file(exit: Exit, path: &std::path::Path, error: &io::Error) -> Self {
        Self::new(exit, format!("{}: {}", path.display(), plain(error)))
    }

    /// A file that the user has named, and whose contents do not serve.
    pub fn unusable(path: &std::path::Path, problem: impl std::fmt::Display) -> Self {
        Self::usage(format!("{}: {problem}", path.display()))
    }

    /// An unusable directory, with advice.
    pub fn directory(path: &std::path::Path, error: &io::Error) -> Self {
        Self::file(Exit::Refused, path, error).hint(directory_hint(error.kind()))
    }

    /// A failed write to standard output. A broken pipe, as with `head`, is a silent success.
    pub fn output(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::silent(Exit::Done)
        } else {
            Self::usage(format!("cannot write to standard output: {}", plain(error)))
        }
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        Self::caused(Exit::Refused, &error)
    }
}

impl From<RdbError> for Failure {
    fn from(error: RdbError) -> Self {
        Self::caused(Exit::Usage, &error)
    }
}

/// Advice for an unusable `--dir`.
pub fn directory_hint(kind: io::ErrorKind) -> &'static str {
    match kind {
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "a part of that path is a file: choose another with --dir"
        }
        io::ErrorKind::NotFound => "no directory can be made there: choose another with --dir",
        io::ErrorKind::StorageFull => "free some space, or choose another disk with --dir",
        _ => "make it writable for this user, or choose another with --dir",
    }
}

/// The text of an I/O error, starting in lower case and without the OS error code.
pub fn plain(error: &io::Error) -> String {
    lower_first(&without_number(&error.to_string()))
}

/// Removes OS error codes such as "(os error 13)".
fn without_number(text: &str) -> String {
    let mut parts = text.split(" (os error ");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain.push_str(part.split_once(')').map_or(part, |(_, rest)| rest));
    }
    plain
}

/// Begins in lower case, unless the first word is in capitals.
fn lower_first(text: &str) -> String {
    let mut letters = text.chars();
    match (letters.next(), letters.next()) {
        (Some(first), Some(second)) if second.is_lowercase() => first
            .to_lowercase()
            .chain([second])
            .chain(letters)
            .collect(),
        _ => text.to_owned(),
    }
}

/// Folds line breaks, so that an error stays one line whatever it quotes.
fn one_line(message: &str) -> String {
    message.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
