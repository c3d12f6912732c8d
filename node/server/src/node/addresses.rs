//! Keeps dial addresses in sync with the membership, and this node's entry in it up to date.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::Raft;
use kelp_state::{Member, NodeId};
use kelp_wire::Status;

use super::NodeOptions;
use super::startup::StartedParts;
use crate::peer::PeerLinks;
use crate::ports::services::members::{
    ChangeRequest, MemberService, RequestedChange, RequestedMember,
};
use crate::replica::shard::{Shards, all_nodes};

/// Timeout for publishing this node's new addresses, and the pause before a retry.
const DESCRIBE_TIME_MAX: Duration = Duration::from_secs(5);

/// Interval at which closed links are dialled without a call. Shorter than the time after which a
/// failed dial is reported, so that a single failure is not.
const REDIAL_INTERVAL: Duration = Duration::from_secs(1);

/// Passes member addresses to the links until Raft stops. The log may be stale, so the configured
/// address of a `named` member has priority until its address in the log changes. Both are tried.
async fn follow(raft: Raft, links: PeerLinks, named: BTreeMap<NodeId, Member>) {
    let (mut changes, mut shards) = (raft.status_watch(), raft.shard_watch());
    let mut last_set: BTreeMap<NodeId, String> = BTreeMap::new();
    let mut redial_tick = raft.ticks().interval(REDIAL_INTERVAL);
    loop {
        let (members, nodes) = (raft.status().members, all_nodes(&raft));
        let foreign = nodes.keys().filter(|node| !members.contains_key(node));
        links.book().set_foreign(foreign.copied().collect());
        for (node, member) in &nodes {
            let before = last_set.insert(*node, member.peer.clone());
            let is_changed =
                before.map_or(!named.contains_key(node), |before| before != member.peer);
            if is_changed {
                links.set_peer_address(*node, member.peer.clone());
            }
        }
        last_set.retain(|node, _| {
            let stays = nodes.contains_key(node);
            if !stays {
                links.remove_peer(*node);
            }
            stays
        });
        tokio::select! {
            news = changes.changed() => if news.is_err() { return },
            _ = shards.changed() => {}
            _ = redial_tick.tick() => {
                for (node, member) in &members {
                    if let Some(configured) = named.get(node) {
                        links.suggest_address(*node, &configured.peer);
                        links.suggest_address(*node, &member.peer);
                    }
                    links.keep_open(*node);
                }
            }
        }
    }
}

/// Starts the membership service and the tasks that keep addresses up to date.
pub(super) fn start_member_service(
    started: &StartedParts<'_>,
    shards: Arc<Shards>,
) -> MemberService {
    let (options, vitals) = (started.options, started.vitals);
    let (raft, links) = (started.raft, started.links);
    let named = options.members.clone();
    vitals.spawn("addresses", follow(raft.clone(), links.clone(), named));
    let service = MemberService::new(shards);
    let own = options.advertised.clone();
    if let Some(own) = own.or_else(|| first_addresses(options, raft)) {
        // A node that listens on all addresses matches any entry of `--join` with its ports.
        let is_guess = options.members.is_empty() && options.peer.ip().is_unspecified();
        let described =
            publish_addresses(raft.clone(), service.clone(), options.node, own, is_guess);
        vitals.spawn("own addresses", described);
    }
    service
}

/// The listen addresses, if the log has no address or only a loopback one, as after a restore.
fn first_addresses(options: &NodeOptions, raft: &Raft) -> Option<Member> {
    let known = raft.status().members.remove(&options.node)?;
    let client = known.client.parse::<SocketAddr>();
    let is_unknown = known.client.is_empty() || client.is_ok_and(|known| known.ip().is_loopback());
    is_unknown.then(|| Member {
        peer: default_address(options.peer),
        client: default_address(options.client),
        http: default_address(options.http),
        ..known
    })
}

/// The default advertised address: the listen address, or empty for a wildcard.
pub(super) fn default_address(listener: SocketAddr) -> String {
    if listener.ip().is_unspecified() {
        String::new()
    } else {
        listener.to_string()
    }
}

/// Updates this node's addresses in the membership, from which clients and new nodes get them.
async fn publish_addresses(
    raft: Raft,
    service: MemberService,
    node: NodeId,
    own: Member,
    is_guess: bool,
) {
    let mut changes = raft.status_watch();
    let mut own = RequestedMember::from(&own);
    let mut has_warned = false;
    loop {
        let status = raft.status();
        let known = status.members.get(&node).map(RequestedMember::from);
        if let Some(known) = known.as_ref().filter(|_| own.name.is_empty()) {
            own.name.clone_from(&known.name);
        }
        let is_taken = || {
            all_nodes(&raft)
                .iter()
                .any(|(other, member)| *other != node && member.peer == own.peer)
        };
        if is_guess && is_taken() {
            return;
        }
        let is_outdated = known.is_some_and(|known| known != own);
        if is_outdated && status.leader.is_some() {
            let request = ChangeRequest {
                expected: None,
                change: RequestedChange::Describe {
                    id: node.get(),
                    member: own.clone(),
                },
            };
            let answer = service
                .serve(request.encode().into(), DESCRIBE_TIME_MAX)
                .await;
            if answer.status == Status::Ok {
                has_warned = false;
                tracing::info!("the cluster knows the new addresses of this node");
            } else if !std::mem::replace(&mut has_warned, true) {
                let reason = answer.text;
                tracing::warn!(
                    reason,
                    "the cluster does not know the new addresses of this node"
                );
            }
            // This node may lag far behind and see the change much later.
            tokio::time::sleep(DESCRIBE_TIME_MAX).await;
            continue;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
