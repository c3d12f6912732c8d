//! What an operator gives a node and reads from it: options, certificates, logs and status.
//!
//! No read or write passes through this crate, so a release build does not optimise it (ADR 43).

pub mod certs;
#[doc(hidden)]
pub mod clock_skew;
#[doc(hidden)]
pub mod cluster_view;
pub mod config;
#[doc(hidden)]
pub mod lock;
pub mod logs;
pub mod status_report;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
