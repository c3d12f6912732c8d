//! Kelp's seams: injectable interfaces for time, randomness and background work.
//!
//! Production code receives an `Arc<dyn Clock>`, `Arc<dyn Rng>` and `Arc<dyn Executor>` instead of
//! calling the OS, so it also runs in a deterministic simulator. The only dependency is rustix, for
//! the clock that includes suspend; on Windows it is getrandom.
//!
//! Background work is a [`Job`]: a small state machine that is stepped, does a bounded amount of
//! work per step and never waits for another job. [`ThreadExecutor`] gives each job a thread;
//! [`SteppedExecutor`] runs jobs only when a test or a simulator says so.
//!
//! [`mutant!`] marks bugs planted to test the tests. Normal builds contain none.

mod blocking;
mod clock;
mod executor;
mod mutants;
mod rng;
mod stepped;
mod system;
mod threads;

pub use blocking::{Blocking, WorkLost, blocking};
pub use clock::{Boottime, Clock, MachineBoot, ManualClock, Monotonic, SystemClock, WallMillis};
#[doc(hidden)]
pub use executor::{BlockingWork, Completion, Executor, Job, JobControl, JobHandle, Next, Step};
pub use mutants::{MUTANT_NAMES, MUTANT_VARIABLE, chosen_mutant, is_mutant};
pub use rng::{OsRng, Rng, SeededRng};
pub use stepped::SteppedExecutor;
#[doc(hidden)]
pub use system::is_portable;
pub use threads::{THREAD_STACK_BYTES, ThreadExecutor};
