//! The payloads of openraft's log entries as bytes.
//!
//! `kelp-state` defines the bytes (`docs/formats/peer.md`, part 2); this module converts the types.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_state::{BLANK, MembershipPayload};

use crate::base::codec::CodecError;
use crate::base::type_config::{
    EntryBytes, LogPayload, MemberNode, Membership, node_of, raft_node, voter_sets,
};

pub(crate) use kelp_state::{is_entry, is_membership};

/// Encodes a payload; a normal one is returned as it is.
pub(crate) fn encode(payload: &LogPayload) -> Bytes {
    match payload {
        LogPayload::Blank => Bytes::from_static(&[BLANK]),
        LogPayload::Normal(entry) => entry.0.clone(),
        LogPayload::Membership(membership) => payload_of(membership).encode(),
    }
}

/// The bytes of a normal payload; 0 for the others, which are small.
pub(crate) fn entry_bytes(payload: &LogPayload) -> usize {
    match payload {
        LogPayload::Normal(entry) => entry.0.len(),
        LogPayload::Blank | LogPayload::Membership(_) => 0,
    }
}

/// Decodes what [`encode`] wrote.
pub(crate) fn decode(bytes: Bytes) -> Result<LogPayload, CodecError> {
    match bytes[..] {
        _ if is_entry(&bytes) => Ok(LogPayload::Normal(EntryBytes(bytes))),
        [BLANK] => Ok(LogPayload::Blank),
        [BLANK, ..] => Err(CodecError::Trailing(bytes.len() - 1)),
        _ => membership_of(MembershipPayload::decode(&bytes)?).map(LogPayload::Membership),
    }
}

/// Decodes a payload that must be a membership.
pub(crate) fn decode_membership(bytes: Bytes) -> Result<Membership, CodecError> {
    match decode(bytes)? {
        LogPayload::Membership(membership) => Ok(membership),
        _ => Err(CodecError::undefined("payload kind", 0_u8)),
    }
}

fn payload_of(membership: &Membership) -> MembershipPayload {
    let members = membership.nodes().map(|(id, node)| {
        let is_voter = membership.voter_ids().any(|voter| voter == *id);
        (node_of(*id), node.member(is_voter))
    });
    MembershipPayload {
        voters: voter_sets(membership),
        members: members.collect(),
    }
}

fn membership_of(payload: MembershipPayload) -> Result<Membership, CodecError> {
    let voters = payload.voters.into_iter();
    let voters = voters.map(|voters| voters.into_iter().map(raft_node).collect());
    let members = payload.members.into_iter();
    let nodes: BTreeMap<_, _> = members
        .map(|(id, member)| (raft_node(id), MemberNode::from(member)))
        .collect();
    Membership::new(voters.collect(), nodes).map_err(|_| CodecError::undefined("membership", 0_u8))
}

#[cfg(test)]
mod tests;
