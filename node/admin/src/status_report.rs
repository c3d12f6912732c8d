//! The JSON body of the status reply: one node's view of itself and its cluster.
//!
//! The client port writes it, `kelp status` and the development supervisor read it. Readers ignore
//! fields that they do not know, so that old programs understand newer nodes; a field is never
//! renamed or given another meaning.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::config::members::host_of;

mod backups;
pub(crate) mod setup;

pub use backups::ReportedBackups;
pub use setup::ReportedSetup;

/// The current Raft role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReportedRole {
    /// Leads.
    Leader,
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Stands for election.
    Candidate,
    /// Receives the log without a vote.
    Learner,
    /// No longer takes part in Raft.
    Stopped,
}

/// One member of the cluster as the node's membership names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedMember {
    /// The node id.
    pub id: u16,
    /// Its name.
    pub name: String,
    /// Whether it has a vote.
    pub voter: bool,
    /// Where clients reach it.
    pub client: String,
    /// Where peers reach it.
    pub peer: String,
    /// Where its metrics are.
    pub http: String,
}

impl ReportedMember {
    /// Whether one of its addresses has this host.
    pub fn is_at(&self, host: &str) -> bool {
        [&self.client, &self.peer, &self.http]
            .iter()
            .any(|address| host_of(address).eq_ignore_ascii_case(host))
    }
}

/// The state of another member from its UDP heartbeats. Null means unknown or stale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedHeartbeat {
    /// The other member.
    pub peer: u16,
    /// `waiting`, `arriving`, `missing`, or `blocked`: reached over TCP, and no heartbeat comes.
    pub state: String,
    /// Milliseconds since its last heartbeat arrived.
    pub age_ms: Option<u64>,
    /// The smoothed round trip in microseconds.
    pub round_trip_us: Option<u64>,
    /// Thousandths of its last heartbeats that did not arrive here.
    pub lost_permille: Option<u16>,
    /// Thousandths of this node's last heartbeats that the peer reports as lost.
    pub lost_there_permille: Option<u16>,
    /// Milliseconds by which its wall clock is ahead of this node's.
    pub clock_offset_ms: Option<i64>,
    /// Its reported role.
    pub role: Option<ReportedRole>,
    /// Its reported term.
    pub term: Option<u64>,
    /// Its reported commit index.
    pub committed: Option<u64>,
    /// Its reported applied index.
    pub applied: Option<u64>,
    /// Reported milliseconds since its last disk sync.
    pub sync_age_ms: Option<u32>,
    /// Reported 99th percentile of its recent sync times, in microseconds.
    pub sync_p99_us: Option<u32>,
    /// Reported free bytes of its disk.
    pub disk_free_bytes: Option<u64>,
    /// Reported resident memory of its process.
    pub memory_bytes: Option<u64>,
    /// Its reported software version.
    pub version: Option<String>,
}

/// A member that stopped because of disk corruption and must be replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedQuarantine {
    /// The member.
    pub node: u16,
    /// `corrupt`: bytes are wrong; `unreadable`: the system could not read them.
    pub reason: String,
    /// The file, without its directory.
    pub file: String,
    /// The byte offset in the file.
    pub offset: u64,
    /// A description of the corruption.
    pub fault: String,
    /// When it was found, in milliseconds since the Unix epoch by the member's clock.
    pub found_at_ms: u64,
}

/// A snapshot transfer to a node that is too far behind to catch up from the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedTransfer {
    /// The receiving node.
    pub to: u16,
    /// Bytes sent so far.
    pub sent_bytes: u64,
    /// Total bytes.
    pub bytes: u64,
}

/// The state of the TCP link to another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedLink {
    /// The other member.
    pub peer: u16,
    /// Whether an outbound connection is alive and new ones open, to carry log entries, votes and
    /// forwarded writes.
    pub reached: bool,
    /// Why the last attempt or connection failed; null since the last success.
    pub error: Option<String>,
}

/// The report of one node. Indexes are log indexes, which start at 0; null means none yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct StatusReport {
    /// 32 hexadecimal digits.
    pub cluster_id: String,
    /// The node that reports.
    pub node: u16,
    /// Its role.
    pub role: ReportedRole,
    /// Its term.
    pub term: u64,
    /// The node that it last voted for.
    pub voted_for: Option<u16>,
    /// The leader that it knows and has heard of lately.
    pub leader: Option<u16>,
    /// Milliseconds since it heard from the leader; on the leader, since a majority answered it.
    pub leader_contact_ms: Option<u64>,
    /// The last entry of its log.
    pub last_log: Option<u64>,
    /// The last entry that it knows to be committed.
    pub committed: Option<u64>,
    /// The last entry that it has applied.
    pub applied: Option<u64>,
    /// The chain hash after that entry, 32 hexadecimal digits: equal on all nodes at one applied
    /// index.
    pub chain_hash: String,
    /// Whether it is shutting down.
    pub stopping: bool,
    /// The reason why it refuses writes that add data; null if it accepts them.
    pub no_room: Option<String>,
    /// Its outgoing snapshot transfers.
    #[serde(default)]
    pub sending: Vec<ReportedTransfer>,
    /// All members, in the order of their ids.
    pub members: Vec<ReportedMember>,
    /// The index of the log entry with this membership.
    pub members_since: Option<u64>,
    /// Whether a change of the voters is in progress.
    #[serde(default)]
    pub members_changing: bool,
    /// Heartbeat state of the other members, sorted by id. Absent if the node sends no heartbeats.
    #[serde(default)]
    pub heartbeats: Vec<ReportedHeartbeat>,
    /// Members known to be quarantined, sorted by id.
    #[serde(default)]
    pub quarantined: Vec<ReportedQuarantine>,
    /// Whether the leader was heard of so lately that writes and reads are sent there; on the leader, whether
    /// a majority answered it.
    pub hears_leader: bool,
    /// On the leader, the members that answer its messages, itself included; null elsewhere.
    pub answering: Option<Vec<u16>>,
    /// The links to all other members.
    #[serde(default)]
    pub links: Vec<ReportedLink>,
    /// Whether free disk space is below the minimum. Writes continue while a majority has space.
    #[serde(default)]
    pub disk_full: bool,
    /// Seconds until the node's certificate expires, by its own clock; negative after expiry.
    pub certificate_left_s: Option<i64>,
    /// `everysec` or `no`; absent if every write is synced before its reply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relaxed_sync: Option<String>,
    /// Whether the cluster is open.
    #[serde(default)]
    pub access: ReportedAccess,
    /// The version of the node's program.
    #[serde(default)]
    pub version: String,
    /// The seconds for which the certificate of `certificate_left_s` was issued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_lifetime_s: Option<u64>,
    /// Why the node is too far behind its leader to answer reads; absent if it is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind: Option<String>,
    /// The number of its Redis port; absent without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redis_port: Option<u16>,
    /// The feature version in use, while the node keeps the cluster from a newer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_at: Option<u32>,
    /// Absent without the option `backup_to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<ReportedBackups>,
    /// The options that all voters should share. Absent on a node of 0.4.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<ReportedSetup>,
}

impl StatusReport {
    /// The JSON text.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts always encode")
    }

    /// Reads the JSON text of this or a newer node.
    pub fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }
}

/// Whether the cluster is open, and which clients depend on that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedAccess {
    /// Which of `default` and `legacy` admit clients that no user names.
    pub open_users: Vec<String>,
    /// Whether a client on another host can be one of them.
    pub exposed: bool,
    /// Their latest clients since the node started, newest first.
    pub open_clients: Vec<ReportedOpenClient>,
}

/// A client that has logged in as `default` without a password, or as `legacy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedOpenClient {
    pub user: String,
    pub address: IpAddr,
    /// The client name in its certificate.
    pub certificate: Option<String>,
    /// Seconds since its last login.
    pub login_age_s: u64,
}

#[cfg(test)]
mod tests;
