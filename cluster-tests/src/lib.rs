//! Test harnesses and checkers for real and simulated clusters.
//!
//! [`sim`] runs complete nodes in one process with a seed and a virtual clock. [`alerts`] injects
//! the faults that need real processes.
//!
//! None of this code is linked into `kelp`. `docs/develop/testing.md` explains how to use it.

#![expect(
    clippy::disallowed_methods,
    reason = "a harness starts processes, damages files and waits for other programs in real time"
)]

pub mod alerts;
pub mod sim;
mod system;
