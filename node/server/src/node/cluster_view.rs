//! The cluster state reported to clients: the leader, missing members and this node's status.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_admin::status_report::{
    ReportedHeartbeat, ReportedLink, ReportedMember, ReportedQuarantine, ReportedRole,
    ReportedSetup, ReportedTransfer, StatusReport,
};
use kelp_raft::{RaftStatus, Role, SnapshotTransfer, SyncMode};
use kelp_seams::{Clock, WallMillis};
use kelp_state::{ClusterId, LogIndex, Member, NodeId};
use kelp_wire::HeartbeatRole;

use crate::access::Access;
use crate::peer::heartbeat::{Heartbeats, Lost, PeerLiveness};
use crate::peer::{PeerBook, PeerHealth, PeerLinks};
use crate::ports::connections::{ClusterView, Hints};
use crate::replica::Replica;
use crate::replica::apply_lag::Behind;
use crate::replica::backups::Backups;
use crate::replica::disk_space::DiskSpace;
use crate::replica::quarantine::{Alarms, Notice};
use crate::security::tls::TlsMaterial;

/// A peer that is silent for this long counts as missing. Heartbeats come every 100 ms.
const MISSING_AFTER: Duration = Duration::from_secs(1);

/// A link that is silent for this long counts as unreachable. Links ping every second.
const REACHED_WITHIN: Duration = Duration::from_millis(2_500);

pub(super) struct NodeView {
    pub(super) replica: Arc<Replica>,
    pub(super) links: PeerLinks,
    pub(super) heartbeats: Arc<Heartbeats>,
    pub(super) alarms: Arc<Alarms>,
    pub(super) disk_space: Arc<DiskSpace>,
    pub(super) cluster: ClusterId,
    pub(super) stopping: Arc<AtomicBool>,
    pub(super) clock: Arc<dyn Clock>,
    /// Provides the certificate's expiry time.
    pub(super) material: TlsMaterial,
    pub(super) access: Arc<Access>,
    pub(super) redis_port: Option<u16>,
    pub(super) backups: Arc<Backups>,
    /// Cached hints and their Raft status version. Avoids a membership copy per refused request.
    pub(super) hints: Mutex<Option<(u64, Arc<Hints>)>>,
}

impl NodeView {
    /// Seconds until the certificate expires.
    fn certificate_left(&self) -> i64 {
        let seconds = |at: WallMillis| i64::try_from(at.get() / 1_000).unwrap_or(i64::MAX);
        seconds(self.material.not_after()) - seconds(self.clock.wall())
    }
}

impl ClusterView for NodeView {
    fn hints(&self) -> Arc<Hints> {
        let refresh_count = self.replica.leadership.refresh_count();
        let mut cached = lock(&self.hints);
        match &*cached {
            Some((as_of, hints)) if *as_of == refresh_count => Arc::clone(hints),
            _ => {
                let hints = Arc::new(hints(&self.replica.raft.status(), &self.links.health()));
                *cached = Some((refresh_count, Arc::clone(&hints)));
                hints
            }
        }
    }

    fn status(&self) -> StatusReport {
        let status = self.replica.raft.status();
        let answering = (status.role == Role::Leader).then(|| self.replica.raft.answering());
        let others =
            |peer: &PeerHealth| peer.node != status.node && status.members.contains_key(&peer.node);
        let links = self.links.health().into_iter().filter(others);
        let book = self.links.book();
        let links = links.map(|peer| reported_link(peer, &book)).collect();
        let view = self.replica.raft.state().view();
        let applied = view.applied().ok().flatten();
        let chain_hash = view.chain_hash().map_or_default(|hash| hash.to_string());
        let sync = self.replica.raft.sync_mode();
        let (sending, members) = (status.snapshots.sending, status.members.into_iter());
        let (heartbeats, notices) = (self.heartbeats.peers(), self.alarms.raised());
        let lifetime = self.material.snapshot().expiry.lifetime;
        // Every election makes all nodes join, for a moment. That is no fault.
        let behind = self.replica.behind();
        let behind = behind.filter(|behind| *behind != Behind::Joining);
        let raft = &self.replica.raft;
        let offered = self.replica.hold.offered(raft).newest;
        let rejoining = self.replica.shards.rejoin_progress();
        let rejoining =
            rejoining.map(|cause| format!("serves no slot until its shard has rejoined: {cause}"));
        let host = &self.replica.shards.host;
        let setup = ReportedSetup::new(&host.inherited, &host.ports, &self.material.summary());
        StatusReport {
            cluster_id: self.cluster.to_string(),
            node: status.node.get(),
            role: reported_role(status.role),
            term: status.term.get(),
            voted_for: status.voted_for.map(NodeId::get),
            leader: status.leader.map(NodeId::get),
            leader_contact_ms: status.leader_contact.map(millis),
            last_log: status.last_log.map(LogIndex::get),
            committed: status.committed.map(LogIndex::get),
            applied: applied.map(LogIndex::get),
            chain_hash,
            stopping: self.stopping.load(Ordering::Relaxed),
            no_room: self.disk_space.refusal().map(|reason| reason.to_string()),
            sending: sending.iter().map(reported_transfer).collect(),
            members_since: status.members_since.map(LogIndex::get),
            members_changing: status.members_are_changing,
            members: members.map(reported_member).collect(),
            heartbeats: heartbeats.iter().map(reported_heartbeat).collect(),
            quarantined: notices.iter().map(reported_quarantine).collect(),
            hears_leader: self.replica.leadership.route().is_some(),
            answering: answering.map(|answering| answering.into_iter().map(NodeId::get).collect()),
            links,
            disk_full: self.disk_space.is_own_disk_full(),
            certificate_left_s: Some(self.certificate_left()),
            relaxed_sync: (sync != SyncMode::Always).then(|| sync.to_string()),
            access: self.access.report(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            certificate_lifetime_s: Some(lifetime.as_secs()),
            behind: rejoining.or(behind.map(|behind| behind.to_string())),
            redis_port: self.redis_port,
            held_at: (offered < raft.known_features().newest).then_some(offered),
            backups: self.backups.report(self.clock.wall()),
            setup: Some(setup),
        }
    }
}

fn hints(status: &RaftStatus, peers: &[PeerHealth]) -> Hints {
    let leader = status.leader.and_then(|leader| {
        let member = status.members.get(&leader)?;
        Some((leader, member.client.clone()))
    });
    Hints {
        leader,
        no_leader_text: no_leader_text(status.node, &status.members, peers),
    }
}

fn no_leader_text(own: NodeId, members: &BTreeMap<NodeId, Member>, peers: &[PeerHealth]) -> String {
    let voters: Vec<_> = members.iter().filter(|(_, member)| member.voter).collect();
    if voters.is_empty() {
        return "no leader: this node has not joined a cluster yet".to_owned();
    }
    let answers = |node: NodeId| {
        let health = peers.iter().find(|peer| peer.node == node);
        node == own
            || health.is_some_and(|peer| {
                peer.connected && peer.last_heard.is_some_and(|age| age <= MISSING_AFTER)
            })
    };
    let missing: Vec<String> = voters
        .iter()
        .filter(|(node, _)| !answers(**node))
        .map(|(node, member)| format!("{} (node {node}, {})", member.name, member.peer))
        .collect();
    if missing.is_empty() {
        return "no leader: an election is in progress; try again".to_owned();
    }
    let majority = voters.len() / 2 + 1;
    let (missing_count, voter_count, names) = (missing.len(), voters.len(), missing.join(", "));
    format!(
        "no leader: {missing_count} of {voter_count} voters do not answer: {names}; \
         {majority} are needed, start one of them or repair the network"
    )
}

fn reported_role(role: Role) -> ReportedRole {
    match role {
        Role::Leader => ReportedRole::Leader,
        Role::Follower => ReportedRole::Follower,
        Role::Candidate => ReportedRole::Candidate,
        Role::Learner => ReportedRole::Learner,
        Role::Stopped => ReportedRole::Stopped,
    }
}

fn reported_transfer(transfer: &SnapshotTransfer) -> ReportedTransfer {
    ReportedTransfer {
        to: transfer.to.get(),
        sent_bytes: transfer.sent_bytes,
        bytes: transfer.bytes,
    }
}

fn reported_link(peer: PeerHealth, book: &PeerBook) -> ReportedLink {
    let heard = peer.last_heard.is_some_and(|age| age <= REACHED_WITHIN);
    // One open connection must not hide that another one cannot be dialled.
    let dial_failure = book.dial_failure(peer.node);
    let reached = peer.dialled > 0 && heard && dial_failure.is_none();
    ReportedLink {
        peer: peer.node.get(),
        reached,
        error: dial_failure.or(peer.last_error).filter(|_| !reached),
    }
}

fn reported_heartbeat(peer: &PeerLiveness) -> ReportedHeartbeat {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let reported = peer.reported.as_ref();
    ReportedHeartbeat {
        peer: peer.node.get(),
        state: peer.state.label().to_owned(),
        age_ms: peer.age.map(millis),
        round_trip_us: peer.round_trip.map(micros),
        lost_permille: peer.lost.map(Lost::permille),
        lost_there_permille: peer.lost_there.map(Lost::permille),
        clock_offset_ms: peer.clock_offset_millis,
        role: reported.and_then(|reported| heard_role(reported.role)),
        term: reported.map(|reported| reported.term),
        committed: reported.and_then(|reported| reported.committed),
        applied: reported.and_then(|reported| reported.applied),
        sync_age_ms: reported.and_then(|reported| reported.sync_age_millis),
        sync_p99_us: reported.and_then(|reported| reported.sync_p99_micros),
        disk_free_bytes: reported.and_then(|reported| reported.disk_free_bytes),
        memory_bytes: reported.and_then(|reported| reported.memory_bytes),
        version: reported.map(|reported| reported.software_version.clone()),
    }
}

fn reported_quarantine(notice: &Notice) -> ReportedQuarantine {
    let damage = &notice.quarantine.damage;
    ReportedQuarantine {
        node: notice.node.get(),
        reason: damage.kind.to_string(),
        file: damage.path.display().to_string(),
        offset: damage.offset,
        fault: damage.fault.clone(),
        found_at_ms: notice.quarantine.found_at.get(),
    }
}

fn heard_role(role: HeartbeatRole) -> Option<ReportedRole> {
    match role {
        HeartbeatRole::Leader => Some(ReportedRole::Leader),
        HeartbeatRole::Follower => Some(ReportedRole::Follower),
        HeartbeatRole::Candidate => Some(ReportedRole::Candidate),
        HeartbeatRole::Learner => Some(ReportedRole::Learner),
        HeartbeatRole::Other => None,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn reported_member((node, member): (NodeId, Member)) -> ReportedMember {
    ReportedMember {
        id: node.get(),
        name: member.name,
        voter: member.voter,
        client: member.client,
        peer: member.peer,
        http: member.http,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::replica::peer_health;

    fn member(name: &str) -> Member {
        Member {
            name: name.to_owned(),
            peer: format!("{name}:4801"),
            client: format!("{name}:4800"),
            http: format!("{name}:4802"),
            voter: true,
            ..Member::default()
        }
    }

    fn health(node: u16, last_heard: Duration) -> PeerHealth {
        PeerHealth {
            last_heard: Some(last_heard),
            ..peer_health(NodeId::new(node))
        }
    }

    #[test]
    fn refusals_name_the_voters_that_do_not_answer() {
        let members = ["a", "b", "c"].map(member);
        let members = (1..).map(NodeId::new).zip(members).collect();
        let text = |peers: &[PeerHealth]| no_leader_text(NodeId::new(1), &members, peers);
        let (fresh, stale) = (Duration::from_millis(100), Duration::from_secs(2));
        assert_eq!(
            text(&[health(2, fresh), health(3, fresh)]),
            "no leader: an election is in progress; try again"
        );
        assert_eq!(
            text(&[health(2, stale)]),
            "no leader: 2 of 3 voters do not answer: b (node 2, b:4801), c (node 3, c:4801); \
             2 are needed, start one of them or repair the network"
        );
        assert_eq!(
            no_leader_text(NodeId::new(1), &BTreeMap::new(), &[]),
            "no leader: this node has not joined a cluster yet"
        );
    }
}
