//! Handles peer requests. Group requests, including Raft messages, go to their group. The node
//! itself handles Redis messages, feature versions, certificates and quarantine notices.
//! A removed node gets only the answers that it needs to learn of its removal.

mod group;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_raft::{HandleError, NODE_KIND_FIRST, PeerClass, PeerHandler, PeerRequest};
use kelp_seams::Clock;
use kelp_state::{Boot, NodeId};

use crate::access;
use crate::ports::redis_port::{self, Registry};
use crate::ports::relay::{Inbound, RELAY};
use crate::ports::services::members;
use crate::replica::backups::{BACKUPS, Backups};
use crate::replica::certificates::{self, Certificates};
use crate::replica::features::UpgradeHold;
use crate::replica::proposer::forward;
use crate::replica::proposer::holds::notice::HOLDS;
use crate::replica::quarantine::{self, Alarms};
use crate::replica::restored::{RESTORED, RestoreCheck};
use crate::replica::shard::{SHARDS, is_for_any_group};
use crate::replica::{discovery, disk_space, features, integrity, rollback};

pub(super) use group::GroupService;

/// The reply to a peer, or the reason to close its connection.
type PendingReply = BoxFuture<'static, Result<Bytes, HandleError>>;

/// The messages that a node also takes from other shards, beside discovery.
const IGNORE_GROUPS: [u8; 4] = [
    redis_port::CURSOR,
    rollback::POSITIONS,
    redis_port::REDIS,
    certificates::CERTIFICATES,
];

/// Dispatches peer requests by group and kind.
pub(super) struct PeerService {
    pub(super) group: GroupService,
    pub(super) redis: Arc<Registry>,
    pub(super) relay: Arc<Inbound>,
    pub(super) alarms: Arc<Alarms>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) backups: Arc<Backups>,
    pub(super) restored: Arc<RestoreCheck>,
    pub(super) hold: UpgradeHold,
    pub(super) boot: Boot,
    pub(super) clock: Arc<dyn Clock>,
}

impl PeerService {
    fn known_features(&self, request: &PeerRequest) -> Bytes {
        let known = if request.body == features::BESIDE_HOLD {
            self.group.raft.known_features()
        } else {
            self.hold.offered(&self.group.raft)
        };
        features::encode_reply(self.clock.wall(), known)
    }

    fn cursor(&self, request: &PeerRequest) -> Result<Bytes, HandleError> {
        let entry = redis_port::decode_request(&request.body)
            .map_err(|error| HandleError::Malformed(error.to_string()))?;
        let position = self.redis.cursors.find(entry);
        Ok(redis_port::encode_reply(
            self.clock.wall(),
            position.as_ref(),
        ))
    }

    fn quarantined(&self, from: NodeId, request: &PeerRequest) -> Result<Bytes, HandleError> {
        let notice = quarantine::decode_request(&request.body)?;
        if self.alarms.raise(&notice) {
            let (node, damage) = (notice.node, &notice.quarantine.damage);
            tracing::error!(
                %node,
                by = %from,
                %damage,
                "a member is quarantined: {}",
                quarantine::replacement_text(damage.kind)
            );
        }
        Ok(quarantine::encode_reply(self.clock.wall(), self.boot))
    }
}

impl PeerHandler for PeerService {
    fn handle(&self, from: NodeId, class: PeerClass, request: Bytes) -> PendingReply {
        let decoded = match PeerRequest::decode(request.clone()) {
            Ok(decoded) => decoded,
            Err(error) => return refused(HandleError::Malformed(error.to_string())),
        };
        let group = &self.group;
        let answer = match decoded.kind {
            discovery::DISCOVER => group.discover(from, &decoded),
            RESTORED => self
                .restored
                .answer_peer(from, &decoded)
                .map(ready)
                .map_err(HandleError::from),
            kind if self.certificates.refuses(from, kind < NODE_KIND_FIRST) => {
                Ok(group.refuse_removed(kind))
            }
            SHARDS if decoded.group == group.id || is_for_any_group(&decoded.body) => {
                Arc::clone(&group.members.shards).answer_peer(&decoded.body)
            }
            kind if decoded.group != group.id && !IGNORE_GROUPS.contains(&kind) => {
                Ok(group.refuse_foreign(decoded.group, kind))
            }
            features::FEATURES => Ok(ready(self.known_features(&decoded))),
            certificates::CERTIFICATES => {
                let answer = Arc::clone(&self.certificates).answer_peer(from, decoded.body);
                Ok(answer.map(Ok).boxed())
            }
            access::USER_LOOKUP => {
                let table = Arc::clone(&group.raft.access().borrow());
                access::answer_lookup(&table, &decoded.body, self.clock.wall()).map(ready)
            }
            BACKUPS => {
                let answer = self.backups.answer_peer(&decoded.body, self.clock.wall());
                answer.map(ready).map_err(HandleError::from)
            }
            HOLDS => {
                let holds = &group.members.shards.proposer.holds;
                let answer = holds.answer_peer(from, &decoded.body, &*self.clock);
                answer.map(ready).map_err(HandleError::from)
            }
            redis_port::CURSOR => self.cursor(&decoded).map(ready),
            redis_port::REDIS => {
                let copies = |index| redis_port::replicas_with(&group.raft, index);
                self.redis
                    .answer_peer(from, decoded.body, &copies)
                    .map(ready)
            }
            RELAY => {
                Arc::clone(&self.relay).answer_peer(from, &decoded.body, Arc::clone(&self.clock))
            }
            quarantine::QUARANTINED => self.quarantined(from, &decoded).map(ready),
            disk_space::DISK_SPACE => group.disk_space(from, &decoded).map(ready),
            members::MEMBERS => Ok(group.change_members(&decoded)),
            integrity::HASHES => group.hash(&decoded),
            rollback::POSITIONS => group.disks.answer(from, &decoded.body),
            kind if kind < NODE_KIND_FIRST && !group.disks.gate().is_open() => {
                Ok(group.answer_later())
            }
            forward::FORWARD => group.forward(from, &decoded),
            kind if kind < NODE_KIND_FIRST => Ok(group.messages.handle(from, class, request)),
            kind => Err(HandleError::Malformed(format!("kind {kind} is unknown"))),
        };
        answer.unwrap_or_else(refused)
    }

    fn features(&self) -> u32 {
        self.group.raft.known_features().newest
    }
}

fn ready(reply: Bytes) -> PendingReply {
    std::future::ready(Ok(reply)).boxed()
}

fn refused(error: HandleError) -> PendingReply {
    std::future::ready(Err(error)).boxed()
}

#[cfg(test)]
mod tests;
