//! Entries applied to a real keyspace, compared with a plain model and with each other.

mod access;
mod against_model;
mod commands;
mod deduplication;
mod deferral;
mod determinism;
mod entries;
mod expiry;
mod memory;
mod operations;
mod quick;
mod redis;
mod redis_log;
mod replica;
mod sessions;
mod tombstones;
mod transactions;

use bytes::Bytes;
use kelp_storage::Direction;

use super::*;
use crate::model::*;
use crate::state::StateKey;
use crate::testing::{entry, id, sub_batch};
use replica::{Replica, position};

fn put(key: &[u8], value: &[u8]) -> Command {
    let [key, value] = [key, value].map(Bytes::copy_from_slice);
    Operation::put(key, value).command(0)
}

fn delete(key: &[u8]) -> Command {
    Operation::Delete {
        key: Bytes::copy_from_slice(key),
    }
    .command(0)
}

/// A membership of these voters, as the log holds it.
fn membership(voters: &[u16]) -> Bytes {
    let voters = voters.iter().copied().map(NodeId::new);
    MembershipPayload {
        voters: vec![voters.clone().collect()],
        members: voters.map(|node| (node, Member::default())).collect(),
    }
    .encode()
}

const BLANK: Bytes = Bytes::from_static(&[payload::BLANK]);

fn done(index: u64, position: u64) -> CommandReply {
    CommandReply::done(Revision::new((index << 16) + position))
}

fn status(status: ReplyStatus) -> CommandReply {
    CommandReply::of(status)
}

/// The replies of a sub-batch that must have been executed.
fn executed(outcome: SubBatchOutcome) -> Vec<CommandReply> {
    match outcome {
        SubBatchOutcome::Executed(replies) => replies,
        other => panic!("expected an execution, got {other:?}"),
    }
}
