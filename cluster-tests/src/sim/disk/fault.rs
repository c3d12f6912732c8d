//! Injected I/O errors.

use std::path::Path;

/// Input/output error.
pub(super) const EIO: i32 = 5;
/// No space left on device.
pub(super) const ENOSPC: i32 = 28;

/// The kind of operation that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFaultKind {
    /// Reads of a file fail with EIO.
    Read,
    /// Writes to a file, and changes of its length or name, fail with EIO.
    Write,
    /// Syncs fail with EIO and do nothing; what was written stays to be synced.
    Sync,
    /// Syncs fail with EIO and mark the data clean, as on most systems: later syncs skip it.
    LostSync,
}

/// How long a fault lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lasts {
    /// For one operation.
    Once,
    /// Until [`heal`](super::SimDisk::heal).
    Sticky,
}

/// A scheduled I/O error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiskFault {
    /// The kind of operation that fails.
    pub(crate) kind: DiskFaultKind,
    /// The name of the file or directory, in which one `*` stands for any text.
    pub(crate) files: String,
    /// The number of matching operations that succeed first.
    pub(crate) skip: u64,
    /// How long it lasts.
    pub(crate) lasts: Lasts,
}

impl DiskFault {
    /// A fault at the next operation on any of `files`.
    pub(crate) fn once(kind: DiskFaultKind, files: &str) -> Self {
        Self {
            kind,
            files: files.to_owned(),
            skip: 0,
            lasts: Lasts::Once,
        }
    }

    /// A fault at each operation on any of `files` from now on.
    pub(crate) fn sticky(kind: DiskFaultKind, files: &str) -> Self {
        Self {
            lasts: Lasts::Sticky,
            ..Self::once(kind, files)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    Sync,
}

/// Takes the fault that hits `operation` on `path`, if there is one.
pub(super) fn take_matching(
    faults: &mut Vec<DiskFault>,
    operation: Operation,
    path: &Path,
) -> Option<DiskFaultKind> {
    let mut hit = None;
    for (place, fault) in faults.iter_mut().enumerate() {
        if fault.kind.hits(operation) && matches(&fault.files, path) {
            if fault.skip == 0 {
                hit = Some(place);
                break;
            }
            fault.skip -= 1;
        }
    }
    let place = hit?;
    let kind = faults[place].kind;
    if faults[place].lasts == Lasts::Once {
        faults.remove(place);
    }
    Some(kind)
}

impl DiskFaultKind {
    fn hits(self, operation: Operation) -> bool {
        match self {
            Self::Read => operation == Operation::Read,
            Self::Write => operation == Operation::Write,
            Self::Sync | Self::LostSync => operation == Operation::Sync,
        }
    }
}

fn matches(pattern: &str, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match pattern.split_once('*') {
        None => name == *pattern,
        Some((start, end)) => {
            name.len() >= start.len() + end.len() && name.starts_with(start) && name.ends_with(end)
        }
    }
}
