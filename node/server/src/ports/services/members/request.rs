//! The JSON body of the client request `members`. Format: `docs/formats/wire.md`.

use kelp_state::Member;
use serde::{Deserialize, Serialize};

use super::REQUEST_BYTES_MAX;

/// A change, optionally conditional on the current membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// If set, the change is made only if the current membership has this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<u64>,
    /// The requested change.
    pub change: RequestedChange,
}

/// A membership or leadership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RequestedChange {
    /// Adds a node.
    Add {
        /// Its id; absent: the next free one.
        #[serde(default)]
        id: Option<u16>,
        /// Its name and addresses.
        member: RequestedMember,
        /// Disables automatic promotion to voter.
        #[serde(default)]
        stays_learner: bool,
        /// Milliseconds within which it must be started; absent: no limit.
        #[serde(default)]
        join_within_ms: Option<u64>,
    },
    /// Promotes a learner to voter.
    Promote {
        /// The node id.
        id: u16,
    },
    /// Removes a node permanently.
    Remove {
        /// The node id.
        id: u16,
        /// Removes it even if the cluster loses its quorum.
        #[serde(default)]
        force: bool,
    },
    /// Lets a node start from scratch that has lost its data but kept its Raft promises.
    Renew {
        /// The node id.
        id: u16,
        /// The id of its data directory.
        directory: [u8; 16],
        /// Its boot number.
        boot: u64,
        /// Its name and addresses, used if it is no longer a member.
        member: RequestedMember,
    },
    /// Changes a member's name or addresses.
    Describe {
        /// The node id.
        id: u16,
        /// The new name and addresses.
        member: RequestedMember,
    },
    /// Transfers leadership.
    Lead {
        /// The target node; absent: the one with the longest log.
        #[serde(default)]
        id: Option<u16>,
    },
}

/// A node and its addresses, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestedMember {
    /// Its name.
    pub name: String,
    /// Where other nodes reach it.
    pub peer: String,
    /// Where clients reach it.
    pub client: String,
    /// Where its metrics are.
    pub http: String,
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDone {
    /// The affected node, or the new leader.
    pub id: u16,
    /// The log index of the new membership; null for a leadership transfer.
    pub since: Option<u64>,
}

impl From<RequestedMember> for Member {
    fn from(member: RequestedMember) -> Self {
        Self {
            name: member.name,
            peer: member.peer,
            client: member.client,
            http: member.http,
            ..Self::default()
        }
    }
}

impl From<&Member> for RequestedMember {
    fn from(member: &Member) -> Self {
        Self {
            name: member.name.clone(),
            peer: member.peer.clone(),
            client: member.client.clone(),
            http: member.http.clone(),
        }
    }
}

impl ChangeRequest {
    /// The JSON text.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts always encode")
    }

    /// Reads the JSON text; the error says what is wrong with it.
    pub(crate) fn decode(json: &[u8]) -> Result<Self, String> {
        if json.len() > REQUEST_BYTES_MAX {
            return Err(format!("a change of over {REQUEST_BYTES_MAX} bytes"));
        }
        serde_json::from_slice(json).map_err(|error| format!("not a change of members: {error}"))
    }
}

impl ChangeDone {
    /// The JSON text.
    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers always encode")
    }

    /// Reads the JSON text of this or a newer node.
    pub fn decode(json: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(json)
    }
}
