//! Tests of complete groups: elections, replication, power loss, reads.

mod backlog;
mod confirmation;
mod conversion;
mod crashes;
mod election_hold;
mod failover;
mod inspection;
mod leader_restore;
mod proposals;
mod reads;
mod replication;
mod rollback;
mod slow_followers;
mod snapshots;
mod sole_voter;
mod start;
mod sync_modes;
mod sync_notices;
mod thrift;
mod time;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::*;
use crate::rpc::bus::PeerClass;
use crate::rpc::message::{self, RaftKind};
use crate::snapshot::retention::LogRetention;
use crate::testing::{
    Cluster, ClusterOptions, Part, Verdict, attempt, eventually, propose, put, sub_batch, until,
};

const FIRST: NodeId = NodeId::new(1);
