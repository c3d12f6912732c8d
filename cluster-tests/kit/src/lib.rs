//! What tests, checks and benchmarks need to drive Kelp from outside.
//!
//! [`DevCluster`] starts `kelp dev`, and [`Kelp`] runs commands against it. [`http`], [`Metrics`]
//! and [`redis_line`] query a node. [`free_address`] finds ports, and [`eventually`] waits for a
//! condition. The kit knows Kelp only as a program, so it also drives earlier releases.

#![expect(
    clippy::disallowed_methods,
    reason = "the kit starts processes, opens sockets and waits for other programs in real time"
)]

mod dev_cluster;
mod effort;
pub mod http;
mod metrics;
mod ports;
mod process;
mod program;
mod redis;
mod waiting;

pub use dev_cluster::{ClusterNode, DevCluster};
pub use effort::quick_or_full;
pub use metrics::Metrics;
pub use ports::{free_address, free_ports, own_host};
pub use process::{Process, Run, output, send_signal};
pub use program::{Kelp, PROGRAM_VARIABLE, kelp_program};
pub use redis::redis_line;
pub use rustix::process::Signal;
pub use waiting::{eventually, eventually_within, poll, wait_until};
