//! The messages and sources of the engine's errors.

use std::error::Error;
use std::{fmt, io};

use super::{Corruption, FileError, OpenError, StorageError, fault_text};
use crate::base::damage::Quarantine;

impl fmt::Display for StorageError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyTooLong { bytes, bytes_max } => {
                write!(out, "key of {bytes} bytes, at most {bytes_max} are allowed")
            }
            Self::BatchTooLarge { bytes, bytes_max } => write!(
                out,
                "batch of {bytes} bytes, at most {bytes_max} are allowed"
            ),
            Self::TooLarge {
                what,
                size,
                size_max,
            } => write!(out, "{what} of {size}, at most {size_max} are allowed"),
            Self::NotContiguous { expected, got } => write!(
                out,
                "entry {got} does not continue the log, {expected} would"
            ),
            Self::DiskFull { is_visible: true } => {
                out.write_str("the disk is full, and a write is pending")
            }
            Self::DiskFull { is_visible: false } => out.write_str("the disk is full"),
            Self::ManyDeleted { .. } => {
                out.write_str("the scan skipped many deleted keys and is not finished")
            }
            Self::Conflict => out.write_str("transaction conflict"),
            Self::NotInTransaction => {
                out.write_str("the keyspace does not belong to the transaction")
            }
            Self::ForeignKeyspace => out.write_str("the keyspace belongs to another database"),
            Self::KeyspaceDropped => out.write_str("the keyspace was dropped"),
            Self::NotAscending => out.write_str("a key does not come after the one before it"),
            Self::Stalled => out.write_str("flushes and compactions have to catch up first"),
            Self::WrongKind { is_logged } => {
                let not = if *is_logged { "" } else { "not " };
                write!(out, "the keyspace is {not}in the write-ahead log")
            }
            Self::KindMismatch {
                keyspace,
                found,
                wanted,
            } => write!(
                out,
                "keyspace {keyspace:?} is of kind {found}, not {wanted}"
            ),
            Self::Unsupported { kind, operation } => {
                write!(
                    out,
                    "a keyspace of kind {kind} does not support {operation}"
                )
            }
            Self::Io(error) => out.write_str(&access_text(error)),
            Self::Poisoned(error) => {
                let causes = causes(error);
                write!(
                    out,
                    "writing stopped after a failed write or sync: {causes}"
                )
            }
            Self::Outdated => out.write_str("the view is outdated: refresh and take a new view"),
            Self::Closed => out.write_str("the database is closed"),
            Self::Forked => out.write_str(
                "the database was opened before a fork, and belongs to the other process",
            ),
            Self::Corruption(corruption) => corruption.fmt(out),
            Self::Damaged(damage) => write!(out, "the database stopped: {damage}"),
            Self::BadDescription { fault } => write!(out, "invalid snapshot description: {fault}"),
            Self::WrongPiece { index, next, got } => write!(
                out,
                "a chunk at byte {got} of file {index}, expected byte {next}"
            ),
            Self::OwnedByAnother { .. } => out.write_str("the directory belongs to another owner"),
            Self::Open(error) => error.fmt(out),
        }
    }
}

impl Error for StorageError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io(source) | Self::Poisoned(source) => Some(source),
            Self::Open(error) => error.source(),
            _ => None,
        }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked { directory } => write!(out, "{} is open already", directory.display()),
            Self::NotADatabase { directory, file } => {
                let directory = directory.display();
                write!(
                    out,
                    "{directory} is no database: it holds {file} but no IDENTITY"
                )
            }
            Self::ForeignFile { path } => {
                write!(out, "{} belongs to another database", path.display())
            }
            Self::NewerFormat {
                path,
                found,
                supported,
            } => {
                let path = path.display();
                write!(
                    out,
                    "{path} has format version {found}, at most {supported} is known"
                )
            }
            Self::Corruption(corruption) => corruption.fmt(out),
            Self::Quarantined {
                directory,
                quarantine,
            } => {
                let reason = reason(quarantine.as_deref());
                write!(out, "{} is quarantined: {reason}", directory.display())
            }
            Self::KeepsChanging { directory } => {
                let directory = directory.display();
                write!(out, "{directory} changed during every attempt to read it")
            }
            Self::Replaced { directory } => {
                let directory = directory.display();
                write!(
                    out,
                    "{directory} no longer holds what was read: open it again"
                )
            }
            Self::NotQuarantined { directory } => write!(
                out,
                "{} is not quarantined: nothing is known to be wrong with its data",
                directory.display()
            ),
            Self::Io {
                action,
                path,
                source,
            } => write!(
                out,
                "cannot {action} {}: {}",
                path.display(),
                causes(source)
            ),
        }
    }
}

impl Error for OpenError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&fault_text(&self.path, "corrupt", self.offset, &self.fault))
    }
}

impl Error for Corruption {}

impl fmt::Display for FileError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "cannot {} {}", self.action, self.path.display())
    }
}

impl Error for FileError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.source)
    }
}

/// Formats an error with its chain of causes, without duplicates.
fn causes(error: &io::Error) -> String {
    let mut text = lower_first(error.to_string());
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = lower_first(error.to_string());
        if !text.contains(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
        cause = error.source();
    }
    text
}

/// Lowercases the first letter, unless the first word is in capitals.
fn lower_first(mut text: String) -> String {
    let is_word = text.chars().nth(1).is_some_and(char::is_lowercase);
    if let Some(first) = text.get_mut(..1).filter(|_| is_word) {
        first.make_ascii_lowercase();
    }
    text
}

/// Like `causes`, with a generic prefix if the error names no file.
fn access_text(error: &io::Error) -> String {
    let names_file = error.get_ref().is_some();
    let what = if names_file {
        ""
    } else {
        "cannot access the disk: "
    };
    format!("{what}{}", causes(error))
}

fn reason(quarantine: Option<&Quarantine>) -> String {
    let unknown = || "its file QUARANTINE does not say why".to_owned();
    quarantine.map_or_else(unknown, |quarantine| quarantine.damage.to_string())
}
