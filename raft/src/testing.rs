//! Whole groups of replicas in one process, in virtual time, on disks in memory.
//!
//! [`Cluster`] runs its nodes on stepped executors under tokio's paused clock, so nothing depends
//! on how fast the machine is: time moves only when every node has done all it could. Nodes talk
//! over a [`LocalNetwork`] whose links can be cut, slowed and made to lose messages, and lose power
//! with whatever their disk had not synced.

mod cluster;
mod fixtures;
mod local_bus;
mod pumps;
mod recorder;
mod requests;
mod stepping;
mod virtual_time;

pub(crate) use cluster::{Cluster, ClusterOptions};
pub(crate) use fixtures::{log_id, member, planned_split, raft_options, stage_copy, vote};
pub(crate) use local_bus::{LocalNetwork, Message, Verdict};
pub(crate) use pumps::Part;
pub(crate) use recorder::{Recorder, applier_parts};
pub(crate) use requests::{attempt, propose, put, sub_batch};
pub(crate) use stepping::stepping;
pub(crate) use virtual_time::{VirtualClock, eventually, until, within_timeout};
