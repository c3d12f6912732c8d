//! Test harnesses and checkers for real and simulated clusters.
//!
//! [`sim`] runs complete nodes in one process with a seed and a virtual clock. [`history`] records
//! and checks client histories. [`DevCluster`] starts `kelp dev` and kills and restarts its nodes.

#![expect(
    clippy::disallowed_methods,
    reason = "a harness starts processes, damages files and waits for other programs in real time"
)]

pub mod alerts;
pub mod sim;
mod system;

pub use kelp_history as history;
pub use kelp_test_kit::{DevCluster, kelp_program};
