//! What an operator gives a node and reads from it: options, certificates, logs and status.
//!
//! No read or write passes through this crate, so a release build does not optimise it (ADR 43).
//!
//! `config` and `certs` are what a node is given. `status_report` is the status of one node, and
//! `cluster_view` combines those of all nodes for `kelp status` and the console.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod certs;
pub mod clock_skew;
pub mod cluster_view;
pub mod config;
pub mod lock;
pub mod logs;
pub mod status_report;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
