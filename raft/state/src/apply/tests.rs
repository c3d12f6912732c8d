//! Entries applied to a real keyspace, compared with a plain model and with each other.

mod access;
mod against_model;
mod allocations;
mod cached_reads;
mod commands;
mod deduplication;
mod deferral;
mod determinism;
mod entries;
mod epochs;
mod expiry;
mod memory;
mod operations;
mod put_back;
mod quick;
mod redis;
mod redis_log;
mod renewals;
mod replica;
mod revision_base;
mod segments;
mod sessions;
mod shards;
mod slot_rule;
mod tombstones;
mod transactions;

use bytes::Bytes;
use kelp_storage::Direction;

use super::*;
use crate::model::*;
use crate::state::StateKey;
use crate::testing::operations::{
    announce, append, batch, clock, delete_range, expire, get, increment, raise, remove, set,
    set_expiring, swap, sweep, transaction,
};
use crate::testing::redis::{operation_of, redis, request, split};
use crate::testing::{entry, first_with, id, last_without, sub_batch};
use replica::{NOW, Replica, position};

fn put(key: &[u8], value: &[u8]) -> Command {
    set(key.to_vec(), value.to_vec()).command(0)
}

fn delete(key: &[u8]) -> Command {
    remove(key.to_vec()).command(0)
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

fn statuses(replies: &[CommandReply]) -> Vec<ReplyStatus> {
    replies.iter().map(|reply| reply.status).collect()
}

/// The replies of a sub-batch that must have been executed.
fn executed(outcome: SubBatchOutcome) -> Vec<CommandReply> {
    match outcome {
        SubBatchOutcome::Executed(replies) => replies,
        other => panic!("expected an execution, got {other:?}"),
    }
}

thread_local! {
    /// Set by the tests whose golden files hash the writes of an overlay in the order of their keys.
    static SORTS_WRITES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// The keys are distinct, so their order changes no state.
pub(super) fn in_golden_order(
    writes: impl Iterator<Item = kelp_redis::Write>,
) -> Vec<kelp_redis::Write> {
    use kelp_redis::Write::{Delete, DeleteSpan, Put};
    let mut writes: Vec<_> = writes.collect();
    if SORTS_WRITES.get() {
        writes.sort_by_key(|write| match write {
            DeleteSpan(_) => None,
            Put(key, _) | Delete(key) => Some(key.clone()),
        });
    }
    writes
}
