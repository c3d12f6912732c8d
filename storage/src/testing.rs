//! Simulated parts for [`Seams`](crate::Seams): a disk that can crash or fail, a manual clock,
//! seeded randomness, and background jobs that run only on request.
//!
//! ```
//! use std::sync::Arc;
//!
//! use kelp_storage::testing::MemFs;
//! use kelp_storage::{Database, Seams};
//!
//! let seams = Seams { vfs: Arc::new(MemFs::new()), ..Seams::system()? };
//! let in_memory = Database::builder("/data").seams(seams).open()?;
//! in_memory.keyspace("users")?.insert("ada", "1815")?;
//! # Ok::<(), kelp_storage::Error>(())
//! ```

#[doc(inline)]
pub use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};

pub use crate::disk::vfs::{
    Crash, CrashPart, EveryCrash, Fault, FaultFs, FaultOperation, FaultRule, MemFs, SyncHook,
};
// For the tests of this workspace.
#[doc(hidden)]
pub use crate::disk::vfs::{Call, Hook, HookedFs};
