//! What all commands of `kelp` share: exit codes, the terminal, signals and local files.
//!
//! The server, import and export and the command line all end with a [`Failure`] and write to the
//! same terminal. This crate is below them, so that they need not depend on each other for that.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod failure;
pub mod files;
pub mod identity;
pub mod interruption;
pub mod json_bytes;
pub mod keyboard;
pub mod mode;
pub mod progress;
pub mod refusal;
pub mod reply;
mod runtime;
pub mod system;
pub mod terminal;
pub mod words;

pub use failure::{Exit, Failure};
pub use identity::ProcessIdentity;
pub use runtime::block_on;

/// Looks up an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;
