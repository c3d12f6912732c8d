//! Requests about the nodes that change no membership.

use std::time::Duration;

use kelp_raft::Raft;
use kelp_redis::acl::{Action, Rights};
use kelp_state::{NodeId, Operation, Position, Relation, StateError};

use super::{NodeStanding, Related};
use crate::access::{Access, AccessError, Actor};
use crate::replica::features;
use crate::replica::proposer::outbox::WriteOutcome;

/// The time for a majority to answer: a few elections.
pub(super) const CLUSTER_TIME_MAX: Duration = Duration::from_secs(2);

/// Returns the feature version of the cluster.
pub(super) async fn finish_upgrade(access: &Access, actor: Actor) -> Result<u32, AccessError> {
    let check = |rights: &Rights| rights.check(Action::Members);
    access.authorize(actor, check).await?;
    let (replica, links) = access.replica_and_links();
    if replica.raft.known_features().newest < features::KNOWN_FEATURES.newest {
        let node = replica.raft.status().node;
        let cause = format!("node {node} has the option feature_version_max");
        return Err(AccessError::Unavailable(cause));
    }
    if replica.raft.features() == replica.raft.known_features().newest {
        return Ok(replica.raft.features());
    }
    let version = features::supported_by_all(replica, links).await;
    let version = version.map_err(AccessError::Unavailable)?;
    access.record(actor, check, "upgrade finish").await?;
    let operation = Operation::RaiseFeatures { version };
    match replica.execute(&operation, CLUSTER_TIME_MAX).await {
        WriteOutcome::Done { .. } | WriteOutcome::Executed => Ok(version),
        WriteOutcome::NotExecuted(_) => Err(no_leader()),
        WriteOutcome::Unknown => Err(AccessError::Unknown),
    }
}

pub(super) async fn standing(access: &Access, id: u16) -> Result<NodeStanding, AccessError> {
    let (raft, node) = (&access.replica_and_links().0.raft, NodeId::new(id));
    let unavailable = |error: &dyn std::error::Error| AccessError::Unavailable(error.to_string());
    let is_member = raft.is_member(node, CLUSTER_TIME_MAX).await;
    let is_member = is_member.map_err(|error| unavailable(&error))?;
    let (status, view) = (raft.status(), raft.state().view());
    let leader = status.leader.ok_or_else(no_leader)?.get();
    let read = || {
        let assigned = raft.shard_state().map(|state| state.map.newest_node);
        let members = status.members.keys().copied().chain(assigned);
        Ok::<_, StateError>(NodeStanding {
            is_member,
            newest: members.fold(view.newest_node()?, NodeId::max).get(),
            directory: view.directory_of(node)?.map(|id| *id.as_bytes()),
            boot: view.progress_of(node)?.map_or(0, |known| known.boot.get()),
            term: status.term.get(),
            leader,
            shard: raft.group().get(),
        })
    };
    read().map_err(|error| unavailable(&error))
}

pub(super) async fn position(access: &Access) -> Result<Vec<u8>, AccessError> {
    let cluster = access.cluster();
    let mut position = on_disk(access, move |raft| {
        Position::of(cluster, &raft.state().view())
    })
    .await?;
    position.newest_audit_record = None;
    Ok(position.encode().into())
}

pub(super) async fn relate(access: &Access, position: &[u8]) -> Result<Related, AccessError> {
    let position =
        Position::decode(position).map_err(|error| AccessError::Invalid(error.to_string()))?;
    let (raft, cluster) = (&access.replica_and_links().0.raft, access.cluster());
    let relate = |position: Position| on_disk(access, move |raft| raft.relate(cluster, &position));
    let mut relation = relate(position.clone()).await?;
    if matches!(relation, Relation::Ahead(_)) {
        raft.applied_read_index(CLUSTER_TIME_MAX)
            .await
            .map_err(|error| AccessError::Unavailable(error.to_string()))?;
        relation = relate(position).await?;
    }
    Ok(match relation {
        Relation::Past | Relation::Likely => Related::Continued,
        Relation::Ahead(_) => Related::Ahead,
        Relation::Other(cause) => Related::Other(cause.to_string()),
    })
}

pub(super) async fn on_disk<T: Send + 'static, E: ToString>(
    access: &Access,
    read: impl FnOnce(&Raft) -> Result<T, E> + Send + 'static,
) -> Result<T, AccessError> {
    let raft = access.replica_and_links().0.raft.clone();
    let read = kelp_seams::blocking(access.executor(), move || {
        read(&raft).map_err(|error| error.to_string())
    });
    let read = tokio::time::timeout(CLUSTER_TIME_MAX, read)
        .await
        .ok()
        .and_then(Result::ok);
    read.unwrap_or_else(|| Err("the state was not read in time".to_owned()))
        .map_err(AccessError::Unavailable)
}

pub(super) fn no_leader() -> AccessError {
    AccessError::Unavailable("no leader is known".to_owned())
}
