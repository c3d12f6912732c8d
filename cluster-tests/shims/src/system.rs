//! The systems on which the C library's functions are replaced (docs/adr/0072).

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod linux;

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
pub use linux::{clock_gettime, getrandom, syscall};

/// Whether [`take_over`](crate::take_over) has an effect. Without it, a seed does not determine a run.
pub const IS_SUPPORTED: bool = cfg!(all(target_os = "linux", target_arch = "x86_64"));
