//! Why a command has no normal reply, and the error texts that several commands share.

use bytes::Bytes;

use crate::arguments::shown;

/// The result of a command or of one of its steps.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a command has no normal reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An error reply, starting with its code. Earlier writes stay, so handlers validate first.
    #[error("{}", .0.escape_ascii())]
    Reply(Bytes),
    /// A limit was exceeded. The whole request is rolled back, and a script cannot catch this.
    #[error("{}", .0.escape_ascii())]
    Abort(Bytes),
    /// Like `Abort`, for the work budget.
    #[error("the work budget is exhausted")]
    OverBudget,
    /// The store could not be read. It keeps the cause.
    #[error("the store cannot be read")]
    Store,
    /// The named part of the stored data is malformed.
    #[error("malformed {0}")]
    Corrupt(&'static str),
}

impl Error {
    /// An error reply with a fixed text.
    pub const fn of(text: &'static str) -> Self {
        Self::Reply(Bytes::from_static(text.as_bytes()))
    }

    /// An error reply.
    pub fn new(text: impl Into<Bytes>) -> Self {
        Self::Reply(text.into())
    }

    /// An unknown or misplaced option.
    pub const fn syntax() -> Self {
        Self::of("ERR syntax error")
    }

    /// The key holds another type.
    pub const fn wrong_type() -> Self {
        Self::of("WRONGTYPE Operation against a key holding the wrong kind of value")
    }

    /// An argument or value is not an integer.
    pub const fn not_integer() -> Self {
        Self::of("ERR value is not an integer or out of range")
    }

    /// A wrong number of arguments.
    pub fn arity(command: &str) -> Self {
        Self::new(format!(
            "ERR wrong number of arguments for '{command}' command"
        ))
    }

    /// The error of an EXEC that is refused with this one.
    #[must_use]
    pub fn discarding(self) -> Self {
        let Self::Reply(text) = &self else {
            return self;
        };
        let reason = text.strip_prefix(b"ERR ").unwrap_or(text);
        Self::new([b"EXECABORT Transaction discarded because of: ", reason].concat())
    }

    pub(crate) fn invalid_expire_time(command: &[u8]) -> Self {
        let command = shown(command).to_ascii_lowercase();
        Self::new(format!("ERR invalid expire time in '{command}' command"))
    }

    /// A subcommand has too many arguments, or an unknown option.
    pub(crate) fn subcommand_syntax(arguments: &[Bytes]) -> Self {
        let parent = shown(&arguments[0]).to_ascii_uppercase();
        let child = shown(&arguments[1]);
        Self::new(format!(
            "ERR unknown subcommand or wrong number of arguments for '{child}'. Try {parent} HELP."
        ))
    }

    pub(crate) const fn not_float() -> Self {
        Self::of("ERR value is not a valid float")
    }

    pub(crate) const fn no_such_key() -> Self {
        Self::of("ERR no such key")
    }

    /// The store is full, and the command may add data.
    pub const fn out_of_memory() -> Self {
        Self::of("OOM command not allowed when used memory > 'maxmemory'.")
    }
}

impl From<Error> for crate::Reply {
    fn from(error: Error) -> Self {
        match error {
            Error::Reply(text) | Error::Abort(text) => Self::Error(text),
            other => Self::Error(format!("ERR {other}").into()),
        }
    }
}
