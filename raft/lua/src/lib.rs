//! A Lua 5.1 interpreter for scripts that run on every replica (ADR 26).
//!
//! The result of a run, and the point at which it exceeds a limit, depend only on the script, the
//! seed and the answers of the [`Host`]. They do not depend on addresses, the platform or earlier
//! runs. The cost of each operation in steps and bytes is therefore part of the log format.
//!
//! ```text
//! source --compile--> Chunk --Vm::load--> function --Vm::call--> Value
//! ```
//!
//! A [`Lua`] holds the libraries, which are built once and are read-only. Each [`Lua::run`]
//! allocates its objects after them and frees them all at its end. Values are indexes, so cycles
//! and deep structures need no care when they are dropped.

#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    clippy::float_cmp,
    reason = "Lua has only doubles, and defines indexes, bits and equality by these conversions"
)]

mod code;
mod compile;
mod error;
mod heap;
mod library;
mod number;
#[cfg(test)]
mod tests;
mod value;
mod vm;

pub use code::Chunk;
pub use compile::{SyntaxError, compile};
pub use error::{Error, Limit, Result};
pub use number::truncate;
pub use value::{Id, Text, Value};
pub use vm::{Checkpoint, Host, Lua, RunOptions, Vm};
