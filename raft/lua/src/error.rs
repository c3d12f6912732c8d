//! The ways in which a call can end without a result.

use crate::Value;

/// The result of an operation of a running script.
pub type Result<T = ()> = std::result::Result<T, Error>;

/// Why a call did not return. A script can catch only [`Error::Raised`].
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A Lua error with its value.
    #[error("the script raised an error")]
    Raised(Value),
    /// The run exceeded a limit.
    #[error(transparent)]
    Limit(#[from] Limit),
    /// The host ended the run, and knows why.
    #[error("the host ended the script")]
    Host,
    /// A coroutine yields to its `resume`. The host never receives this.
    #[error("a coroutine yielded")]
    Yield,
}

/// A limit of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    /// Instructions and the work of library functions.
    #[error("script exceeded the step limit")]
    Steps,
    /// The counted size of live objects.
    #[error("script exceeded the memory limit")]
    Memory,
    /// Nested calls and the values that they hold.
    #[error("script exceeded the call depth limit")]
    Depth,
}
