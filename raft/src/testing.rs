//! Whole groups of replicas in one process, in virtual time, on disks in memory.
//!
//! [`Cluster`] runs its nodes on stepped executors under tokio's paused clock, so nothing depends
//! on how fast the machine is: time moves only when every node has done all it could. Nodes talk
//! over a [`LocalBus`] whose links can be cut, slowed and made to lose messages, and lose power
//! with whatever their disk had not synced.

mod cluster;
mod fixtures;
mod local_bus;
mod recorder;
mod stepping;
mod virtual_time;

pub(crate) use cluster::{Cluster, ClusterOptions, Part, attempt, entry, member, put, sub_batch};
pub(crate) use fixtures::{log_id, raft_options, vote};
pub(crate) use local_bus::{LocalNetwork, Verdict};
pub(crate) use recorder::{Recorder, applier_parts};
pub(crate) use stepping::stepping;
pub(crate) use virtual_time::{VirtualClock, eventually, within_timeout};
