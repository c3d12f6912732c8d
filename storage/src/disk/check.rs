//! Incremental verification of a file.

use crate::base::damage::ReadError;

/// The verification of one file.
pub(crate) trait Check: Send {
    /// Verifies about `bytes_max` more bytes.
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError>;

    fn restart(&mut self);

    /// Why it must be given up, if it holds disk space that is needed.
    fn holds_needed_space(&self) -> Option<Hindrance> {
        None
    }
}

/// Why a check is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    /// The file is no longer used.
    Dead,
    /// It reads an old state, whose space a full disk needs.
    Outdated,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckStep {
    /// Bytes read.
    pub(crate) bytes: usize,
    /// Whether the whole file has been verified.
    pub(crate) is_done: bool,
}
