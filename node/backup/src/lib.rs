//! Keeps generations of backups and an archive of the log, in a directory or in an S3 bucket.
//!
//! ```text
//! node or `kelp backup` --> Repository --> Store: directory, S3 --> Plan --> `kelp restore`
//!                           generations, their tables, log segments
//! ```
//!
//! A generation is the list of tables of one flushed state. Tables are named by their contents, so
//! generations share them. Segments hold the committed entries between generations. Every object is
//! written once, whole or not at all, and a generation after all its tables.
//!
//! All calls block. The crate knows neither nodes nor clients. Format: docs/formats/repository.md.

mod error;
mod generation;
mod position;
mod prune;
mod repository;
mod restore;
mod sealed;
mod segment;
mod shard;
mod store;
mod target;

// Only its version matters; Cargo.toml says why.
use idna_adapter as _;

pub use error::{RepositoryError, time_text};
pub use generation::{Generation, GenerationName, History};
pub use position::{check_reach, check_relation};
pub use repository::{Added, Repository, Source};
pub use restore::{Plan, Reach, Restored, parse_until};
pub use shard::{is_shard_folder, shard_path};
pub use target::Target;

/// Decodes any bytes as a generation, a segment and an origin, also with a correct checksum.
#[doc(hidden)]
pub fn fuzz(bytes: &[u8]) {
    let resealed = sealed::reseal(bytes);
    for bytes in [bytes, &resealed] {
        drop(Generation::decode(bytes));
        drop((segment::decode(bytes), shard::decode(bytes)));
    }
}

#[cfg(test)]
mod tests;
