//! Randomness and time of the whole process from a seed and a virtual clock.
//!
//! Kelp's own code uses seams, but its dependencies do not: std hash maps, openraft, tokio and the
//! TLS provider get randomness from the OS, and tokio's clock starts at the system time. Linking
//! this crate replaces three libc functions. They behave like the originals until [`take_over`],
//! and then use the seed and the time passed to [`set_time`].
//!
//! Only a program with one thread may take over. The replaced functions are `getrandom`, `syscall`
//! (some libraries call the system without the wrapper) and `clock_gettime`.

mod system;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

// What it has depends on the system.
pub use system::*;

static TAKEN_OVER: AtomicBool = AtomicBool::new(false);
static STATE: AtomicU64 = AtomicU64::new(0);
static NOW_NANOS: AtomicU64 = AtomicU64::new(0);

/// Derives all further randomness from `seed` and resets the clocks to their start.
pub fn take_over(seed: u64) {
    STATE.store(seed, Ordering::Relaxed);
    NOW_NANOS.store(0, Ordering::Relaxed);
    TAKEN_OVER.store(true, Ordering::Relaxed);
}

/// Gives randomness and clocks back to the system.
pub fn give_back() {
    TAKEN_OVER.store(false, Ordering::Relaxed);
}

/// Runs `work` with the randomness and clocks of the system. It may use threads, if it joins them.
pub fn outside<T>(work: impl FnOnce() -> T) -> T {
    let was_taken_over = TAKEN_OVER.swap(false, Ordering::Relaxed);
    let result = work();
    TAKEN_OVER.store(was_taken_over, Ordering::Relaxed);
    result
}

/// Sets the clocks to `nanos` nanoseconds after their start.
pub fn set_time(nanos: u64) {
    NOW_NANOS.store(nanos, Ordering::Relaxed);
}
