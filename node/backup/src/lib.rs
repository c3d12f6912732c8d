//! Keeps generations of backups and an archive of the log, in a directory or in an S3 bucket.
//!
//! ```text
//! Repository --> TargetEnd --relate--> Admission --claim--> Writer: add, archive, prune
//!     |      --> Inventory --plan--> RestorePlan --> restore; verify, health, retention
//!   Store: a directory, S3, or the simulator's
//! ```
//!
//! A generation is the list of tables of one flushed state. Tables are named by their contents, so
//! generations share them. Segments hold the committed entries between generations. Every object is
//! written whole or not at all, and a generation after all its tables.
//!
//! Only a history that continues the target gets a [`Writer`] (ADR 71). The crate knows neither nodes
//! nor clients, and needs no async runtime. The large futures are boxed, so that they are compiled here
//! and not in each caller (ADR 43). Format: docs/formats/repository.md.
//!
//! `repository`, `generation`, `segment`, `marker` and `note` have the names and formats of the
//! objects. `admission`, `owner` and `position` decide who may write; `writer` and `prune` write.
//! `inventory` and `plan` decide what can be restored; `restore` and `verify` follow that plan.

mod admission;
mod error;
mod frame;
mod generation;
mod inventory;
mod marker;
mod note;
mod owner;
mod plan;
mod position;
mod prune;
mod repository;
mod restore;
mod retention;
mod segment;
mod shard;
mod store;
mod target;
mod until;
mod verify;
mod writer;

// Only its version matters; Cargo.toml says why.
use idna_adapter as _;

pub use admission::{Admission, EarlierEnd, TargetEnd};
pub use error::{RepositoryError, time_text};
pub use generation::{Generation, GenerationName, History};
pub use inventory::{Inventory, Scope};
pub use plan::{Coverage, Point, Reach, RestorePlan, Span};
pub use repository::Repository;
pub use restore::{Destination, Outcome, Restored};
pub use retention::Retention;
pub use shard::{is_shard_folder, shard_path};
pub use store::{Change, Object, Pending, Store};
pub use target::Target;
pub use until::Goal;
pub use writer::{Added, NewGeneration, Writer};

/// Decodes any bytes as each kind of object, also with a correct checksum.
pub fn fuzz(bytes: &[u8]) {
    let renewed = frame::renew_checksum(bytes);
    for bytes in [bytes, &renewed] {
        drop((Generation::decode(bytes), note::Note::decode(bytes)));
        drop((segment::Segment::decode(bytes), shard::decode(bytes)));
    }
    drop(String::from_utf8_lossy(bytes).parse::<Goal>());
    store::s3::fuzz(bytes);
}

#[cfg(test)]
mod tests;
