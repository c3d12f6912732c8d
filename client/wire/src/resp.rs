//! RESP, the protocol of Redis clients, in its versions 2 and 3.
//!
//! ```text
//! bytes of a connection -> RespParser -> RespArguments (borrowed) -> a command
//! bytes of a connection <- RespEncoder <------------------------- its reply
//! ```
//!
//! A client sends each command as an array of bulk strings or as an inline line. A node replies in
//! the negotiated version. See `docs/formats/resp.md`. This module does not interpret commands.
//!
//! Invariants:
//! - Arguments borrow from the connection's buffer, and no input makes the parser panic.
//! - A length is checked as soon as it is read, before memory could be reserved for it.
//! - A command that arrives in pieces is never parsed again from the start.

mod encoder;
mod error;
mod inline;
mod parser;
mod short;
mod skipper;

pub use encoder::{RespEncoder, RespVersion};
pub use error::RespError;
pub use parser::{RespArguments, RespLimits, RespParser, RespStep};
pub use short::ShortCommand;
pub use skipper::RespSkipper;

#[cfg(test)]
mod tests;
