//! A learner whose state ends at `suspend` becomes a voter of the child (docs/adr/0065).
//!
//! It runs before openraft opens. After a crash it runs again from its start.

use std::sync::Arc;

use kelp_seams::mutant;
use kelp_state::shard::Split;
use kelp_state::{
    GroupId, Member, MembershipPayload, MembershipRecord, MetaKey, NodeId, StateError, StateView,
};
use kelp_storage::raft::Log;
use kelp_storage::{Keyspace, WriteBatch};
use tokio::sync::Notify;

use crate::base::error::StartError;
use crate::base::type_config::{Vote, raft_node};
use crate::log::vote_record;
use crate::replica::recovery::{apply_error, state_error};

/// Flushes a halted replica, so that its restart replays nothing.
pub(super) async fn prepare(keyspace: &Keyspace) {
    note("halted");
    // The conversion flushes again, and reports a failure.
    drop(flush(keyspace).await);
}

pub(in crate::replica) async fn convert(
    log: &Log,
    keyspace: &Keyspace,
    node: NodeId,
) -> Result<(), StartError> {
    let view = StateView::new(keyspace.view());
    let read = || Ok((view.shard_state()?, view.applied_position()?));
    let (Some(state), Some(suspend)) = read().map_err(state_error)? else {
        return Err(corrupt("the state lacks a record"));
    };
    let split = state.conversion(node, suspend.index);
    let split = split.ok_or_else(|| corrupt("the state does not end with the suspension"))?;
    flush(keyspace).await.map_err(state_error)?;
    note("restarted");

    // With a later term, peers accept the shorter log. A committed vote would renew a lease.
    let voted = log
        .vote()
        .map(vote_record::decode)
        .transpose()
        .map_err(corrupt)?;
    let term = voted
        .map_or(0, |vote| vote.leader_id.term)
        .max(suspend.term.term);
    let vote = Vote::new(term + 1, raft_node(node));
    vote_record::save(log, split.child, &vote)
        .await
        .map_err(apply_error)?;
    note("voted");

    log.put_committed(suspend)?;
    log.truncate_suffix(suspend.index.next())?;
    log.discard_prefix(suspend)?;
    note("emptied");

    let batch = child_records(&view, split.child).map_err(state_error)?;
    keyspace.write(batch.ok_or_else(|| corrupt("the state lacks a record"))?)?;
    note("written");

    // A flush waits for the WAL, and so for the changes of the log above.
    flush(keyspace).await.map_err(state_error)?;
    note("converted");
    Ok(())
}

/// What makes a parent's state that of `child`; `None` unless it ends with that suspension.
pub(in crate::replica) fn child_records(
    view: &StateView,
    child: GroupId,
) -> Result<Option<WriteBatch>, StateError> {
    let records = (
        view.shard_state()?,
        view.applied_position()?,
        view.membership()?,
    );
    let (Some(state), Some(suspend), Some(parent)) = records else {
        return Ok(None);
    };
    let split = state
        .split()
        .filter(|split| split.child == child && state.suspension.is_some());
    let Some((split, parent)) = split.zip(MembershipPayload::decode(&parent.payload).ok()) else {
        return Ok(None);
    };
    let membership = MembershipRecord {
        position: suspend,
        payload: child_membership(parent, split).encode(),
    };
    let state = state.for_child(child, view.revision()?, view.time()?.unix_millis());
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::Membership.to_bytes(), membership.encode());
    batch.put(MetaKey::ShardState.to_bytes(), state.record());
    Ok(Some(batch))
}

/// Apply has checked that the parent has all new nodes.
fn child_membership(mut parent: MembershipPayload, split: &Split) -> MembershipPayload {
    parent
        .members
        .retain(|node, _| split.members.contains_key(node));
    for Member {
        voter,
        stays_learner,
        ..
    } in parent.members.values_mut()
    {
        (*voter, *stays_learner) = (true, false);
    }
    MembershipPayload {
        voters: vec![parent.members.keys().copied().collect()],
        members: parent.members,
    }
}

/// The last batch leaves the applied record as it is, so the shard is compared too.
async fn flush(keyspace: &Keyspace) -> Result<(), StateError> {
    if mutant!("convert_unflushed") {
        return Ok(());
    }
    let end_of = |state: StateView| {
        Ok::<_, StateError>((
            state.applied()?,
            state.shard_state()?.map(|state| state.own),
        ))
    };
    let end = end_of(StateView::new(keyspace.view()))?;
    let flushed = Arc::new(Notify::new());
    let notify = Arc::clone(&flushed);
    keyspace.on_flushed(Arc::new(move || notify.notify_one()));
    keyspace.flush();
    while end_of(StateView::new(keyspace.pin().view()))? != end {
        flushed.notified().await;
    }
    Ok(())
}

fn note(step: &'static str) {
    tracing::info!(step, "split: conversion");
}

fn corrupt(cause: impl std::fmt::Display) -> StartError {
    StartError::Corrupt(format!("conversion to a new shard: {cause}"))
}
