//! The traits of the fields of [`Seams`](crate::Seams), the types in their methods, and their
//! implementations for this machine. [`testing`](crate::testing) has simulated ones.

#[doc(inline)]
pub use kelp_seams::{
    BlockingWork, Boottime, Clock, Completion, Executor, Job, JobControl, JobHandle, MachineBoot,
    Monotonic, Next, OsRng, Rng, Step, SystemClock, ThreadExecutor,
};

pub use crate::disk::vfs::{RealFs, Vfs, VfsFile, VfsLock};
