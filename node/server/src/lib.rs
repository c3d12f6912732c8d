//! The server of Kelp: one node, with its peers, ports and metrics, and the process that runs it.
//!
//! ARCHITECTURE.md lists the folders in the order in which they may import each other.

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod base;
#[doc(hidden)]
pub mod benching;
pub mod config;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod golden;
pub mod node;
pub mod observe;
pub mod peer;
#[doc(hidden)]
pub mod ports;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod security;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
