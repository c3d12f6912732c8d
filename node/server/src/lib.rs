//! The server of Kelp: one node, with its peers, ports and metrics, and the process that runs it.
//!
//! ARCHITECTURE.md lists the folders in the order in which they may import each other.
//!
//! Spawn a task with `VitalTasks::spawn` if its panic must stop the node.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod access;
pub mod base;
pub mod benching;
pub mod config;
pub mod fuzzing;
#[cfg(any(test, feature = "testing"))]
pub mod golden;
pub mod node;
pub mod observe;
pub mod peer;
pub mod ports;
pub mod process;
pub mod replica;
pub mod security;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
