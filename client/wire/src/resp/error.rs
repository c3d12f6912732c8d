//! RESP protocol errors.

/// A fatal protocol error: send its text as an error reply, then close the connection.
///
/// The texts are those of Redis where Redis has one, because clients and their tests compare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RespError {
    /// The argument count is not a number, or is over the limit.
    #[error("Protocol error: invalid multibulk length")]
    ArgumentCount,
    /// The argument count line is too long.
    #[error("Protocol error: too big mbulk count string")]
    ArgumentCountLine,
    /// An argument does not start with `$`.
    #[error("Protocol error: expected '$', got '{}'", .found.escape_ascii())]
    NoBulk {
        /// The byte in its place.
        found: u8,
    },
    /// An argument length is not a number, or is over the limit.
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    /// An argument length line is too long.
    #[error("Protocol error: too big bulk count string")]
    BulkLengthLine,
    /// An argument is not followed by the end of a line.
    #[error("Protocol error: expected CRLF after a bulk string")]
    BulkEnd,
    /// An inline command is too long.
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// An inline command has unbalanced quotes.
    #[error("Protocol error: unbalanced quotes in request")]
    Quotes,
    /// The arguments of one command are too long together.
    #[error("Protocol error: command over {bytes_max} bytes")]
    CommandTooLong {
        /// The limit.
        bytes_max: usize,
    },
}
