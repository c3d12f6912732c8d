//! Tests of complete groups: elections, replication, power loss, reads.

mod backlog;
mod confirmation;
mod crashes;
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
mod time;

use super::*;
