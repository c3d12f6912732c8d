//! What all commands of `kelp` share: exit codes, the terminal, signals and local files.
//!
//! The server, import and export and the command line all end with a [`Failure`] and write to the
//! same terminal. This crate is below them, so that they need not depend on each other for that.

pub mod failure;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod identity;
#[doc(hidden)]
pub mod interruption;
#[doc(hidden)]
pub mod json_bytes;
pub mod keyboard;
#[doc(hidden)]
pub mod mode;
#[doc(hidden)]
pub mod progress;
#[doc(hidden)]
pub mod refusal;
#[doc(hidden)]
pub mod reply;
mod runtime;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod terminal;
#[doc(hidden)]
pub mod words;

pub use failure::{Exit, Failure};
pub use identity::ProcessIdentity;
#[doc(hidden)]
pub use runtime::block_on;

/// Looks up an environment variable.
#[doc(hidden)]
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;
