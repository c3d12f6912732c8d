//! Incremental verification of a file.

use crate::base::damage::ReadError;

/// The verification of one file.
pub(crate) trait Check: Send {
    /// Verifies about `bytes_max` more bytes.
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError>;

    fn restart(&mut self);
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckStep {
    /// Bytes read.
    pub(crate) bytes: usize,
    /// Whether the whole file has been verified.
    pub(crate) is_done: bool,
}
