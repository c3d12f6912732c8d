//! Chooses the node that clients are sent to, from the reports of all nodes.
//!
//! The choice stays while its node can serve. Otherwise one node, usually the leader, chooses itself
//! under a higher number. Every report carries the sender's choice, and the highest one wins.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId};

use crate::ports::redis_port::Endpoint;

/// A node that is silent for this long is frozen or cut off: five reports.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A node to which calls fail for this long has ended. A link reconnects sooner.
const FAILING_MAX: Duration = Duration::from_millis(100);

/// For this long, a node that begins to send reports leaves the choice to the leader, which begins too.
const START_TIME: Duration = Duration::from_millis(300);

/// Whether a node can serve, by its own check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    /// It has no leader, or stops.
    #[default]
    Down,
    /// It has a leader, and is not ready.
    Behind,
    Ready,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    number: u32,
    node: NodeId,
}

/// What a node says about itself. Format: docs/formats/peer.md.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    endpoint: Option<Endpoint>,
    pub(super) health: Health,
    choice: Option<Choice>,
}

#[derive(Default)]
struct Peer {
    report: Report,
    heard: Option<Monotonic>,
    /// The start of the last call that it has answered. A report that arrives now may be much older.
    alive_at: Option<Monotonic>,
    failing_since: Option<Monotonic>,
    sentinel_port: Option<Endpoint>,
}

/// What one node knows.
pub(super) struct View {
    node: NodeId,
    own: Report,
    peers: BTreeMap<NodeId, Peer>,
    /// The shard of which a node is chosen.
    shard: GroupId,
    /// The nodes of the other shards.
    outsiders: Vec<NodeId>,
    /// When this node first checked itself.
    started: Option<Monotonic>,
}

impl View {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            own: Report::default(),
            peers: BTreeMap::new(),
            shard: FIRST_SHARD,
            outsiders: Vec::new(),
            started: None,
        }
    }

    pub(super) fn report(&self) -> Report {
        self.own.clone()
    }

    pub(super) fn shard(&self) -> GroupId {
        self.shard
    }

    /// Each shard has a choice of its own. Otherwise nodes that disagree on which shard is down
    /// would outbid each other without end.
    pub(super) fn choose_in(&mut self, shard: GroupId, outsiders: Vec<NodeId>) {
        self.own
            .choice
            .take_if(|choice| outsiders.contains(&choice.node));
        self.shard = shard;
        self.outsiders = outsiders;
    }

    /// Takes this node's state, and the members of the cluster.
    pub(super) fn update(
        &mut self,
        endpoint: Option<Endpoint>,
        health: Health,
        members: &[NodeId],
    ) {
        (self.own.endpoint, self.own.health) = (endpoint, health);
        self.peers.retain(|node, _| members.contains(node));
        for node in members.iter().filter(|node| **node != self.node) {
            self.peers.entry(*node).or_default();
        }
    }

    /// Takes a peer's report. Returns whether it is news that this node must act on.
    pub(super) fn hear(&mut self, node: NodeId, mut report: Report, now: Monotonic) -> bool {
        report
            .choice
            .take_if(|choice| self.outsiders.contains(&choice.node));
        // After a freeze, this node may hear of a choice before it hears from the chosen node.
        if let Some(choice) = report.choice.filter(|_| report.choice > self.own.choice)
            && self.endpoint_of(choice.node, Health::Ready, now).is_none()
            && let Some(chosen) = self.peers.get_mut(&choice.node)
        {
            *chosen = Peer::default();
        }
        let peer = self.peers.entry(node).or_default();
        let is_news = self.started.is_none() || peer.report != report;
        self.own.choice = self.own.choice.max(report.choice);
        *peer = Peer {
            report,
            heard: Some(now),
            alive_at: peer.alive_at,
            failing_since: None,
            sentinel_port: peer.sentinel_port.take(),
        };
        is_news
    }

    /// Takes a peer's answer to a call that has begun at `asked`.
    pub(super) fn hear_answer(
        &mut self,
        node: NodeId,
        report: Report,
        asked: Monotonic,
        now: Monotonic,
    ) {
        self.hear(node, report, now);
        self.peers.entry(node).or_default().alive_at = Some(asked);
    }

    /// Notes the Sentinel port of a peer, or that it has none.
    pub(super) fn hear_sentinel_port(&mut self, node: NodeId, port: Option<Endpoint>) {
        self.peers.entry(node).or_default().sentinel_port = port;
    }

    /// Notes a call without an answer.
    pub(super) fn miss(&mut self, node: NodeId, now: Monotonic) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.failing_since.get_or_insert(now);
        }
    }

    /// Chooses this node if the chosen one cannot serve, and this one is the first in line.
    pub(super) fn decide(&mut self, leader: Option<NodeId>, now: Monotonic) {
        let started = *self.started.get_or_insert(now);
        let is_ready = |node| self.endpoint_of(node, Health::Ready, now).is_some();
        let is_asked = |peer: &Peer| peer.heard.or(peer.failing_since).is_some();
        // A peer that was not asked yet may have a choice.
        let is_informed = self.peers.values().all(is_asked);
        let choice = self.own.choice;
        if !is_informed || choice.is_some_and(|choice| is_ready(choice.node)) {
            return;
        }
        let may_choose = |leader: &NodeId| *leader == self.node || now >= started + START_TIME;
        let Some(leader) = leader.filter(may_choose) else {
            return;
        };
        let nodes = self.peers.keys().copied().chain([self.node]);
        let first = Some(leader).filter(|leader| is_ready(*leader));
        if first.or_else(|| nodes.filter(|node| is_ready(*node)).min()) == Some(self.node) {
            self.own.choice = Some(Choice {
                number: choice.map_or(1, |choice| choice.number.saturating_add(1)),
                node: self.node,
            });
        }
    }

    /// The chosen node, unless it is down. A node that is down itself names none.
    pub(super) fn named(&self, now: Monotonic) -> Option<(NodeId, Endpoint)> {
        let choice = self
            .own
            .choice
            .filter(|_| self.own.health != Health::Down)?;
        let endpoint = self.endpoint_of(choice.node, Health::Behind, now)?;
        Some((choice.node, endpoint.clone()))
    }

    /// Like `named`, if that node was alive at or after `since`.
    pub(super) fn confirmed(&self, since: Monotonic, now: Monotonic) -> Option<(NodeId, Endpoint)> {
        self.named(now).filter(|(node, _)| {
            let peer = self.peers.get(node);
            peer.is_none_or(|peer| peer.alive_at >= Some(since))
        })
    }

    /// Whether this node has checked itself, and cannot serve.
    pub(super) fn is_down(&self) -> bool {
        self.started.is_some() && self.own.health == Health::Down
    }

    /// The other nodes that are up.
    pub(super) fn others(&self, now: Monotonic) -> Vec<(NodeId, Endpoint)> {
        let up =
            |node: &NodeId| Some((*node, self.endpoint_of(*node, Health::Behind, now)?.clone()));
        self.peers.keys().filter_map(up).collect()
    }

    /// Like `others`, for those with a Sentinel port, and with that port.
    pub(super) fn other_sentinel_ports(&self, now: Monotonic) -> Vec<(NodeId, Endpoint)> {
        let port = |(node, _)| Some((node, self.peers.get(&node)?.sentinel_port.clone()?));
        self.others(now).into_iter().filter_map(port).collect()
    }

    /// How often a node was chosen.
    pub(super) fn choice_number(&self) -> u32 {
        self.own.choice.map_or(0, |choice| choice.number)
    }

    /// The endpoint of a node that answers, and has at least this health.
    fn endpoint_of(&self, node: NodeId, least: Health, now: Monotonic) -> Option<&Endpoint> {
        let report = if node == self.node {
            &self.own
        } else {
            let peer = self.peers.get(&node)?;
            let has_ended = peer.failing_since.is_some_and(|at| now >= at + FAILING_MAX);
            (now <= peer.heard? + SILENCE_MAX && !has_ended).then_some(&peer.report)?
        };
        let is_healthy = report.health as u8 >= least as u8;
        report.endpoint.as_ref().filter(|_| is_healthy)
    }
}

impl Report {
    pub(super) fn encode(&self) -> Reply {
        let (number, node) = (self.choice).map_or((0, 0), |own| (own.number, own.node.get()));
        Reply::Array(vec![
            Endpoint::to_reply(self.endpoint.as_ref()),
            Reply::count(self.health as u8),
            Reply::count(number),
            Reply::count(node),
        ])
    }

    pub(super) fn decode(reply: &Reply) -> Option<Self> {
        let Reply::Array(items) = reply else {
            return None;
        };
        let [
            endpoint,
            Reply::Integer(health),
            Reply::Integer(number),
            Reply::Integer(node),
        ] = &items[..]
        else {
            return None;
        };
        let choice = Choice {
            number: u32::try_from(*number).ok()?,
            node: NodeId::new(u16::try_from(*node).ok()?),
        };
        let healths = [Health::Down, Health::Behind, Health::Ready];
        Some(Self {
            endpoint: Endpoint::from_reply(endpoint).ok()?,
            health: *healths.get(usize::try_from(*health).ok()?)?,
            choice: (choice.number > 0).then_some(choice),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

    /// Three nodes. One with the health `None` is silent.
    struct Cluster {
        views: [View; 3],
        now: Monotonic,
    }

    impl Cluster {
        fn new() -> Self {
            let (views, now) = (NODES.map(View::new), Monotonic::from_nanos(0));
            Self { views, now }
        }

        /// Exchanges reports for two seconds, and returns whom each node names then; 0 for none.
        fn run(&mut self, leader: u16, healths: [Option<Health>; 3]) -> [u16; 3] {
            for _ in 0..10 {
                self.now = self.now + Duration::from_millis(200);
                for (at, health) in healths.into_iter().enumerate() {
                    let Some(health) = health else { continue };
                    let endpoint = format!("n{at}:6379").parse().ok();
                    self.views[at].update(endpoint, health, &NODES);
                    self.views[at].decide(Some(NodeId::new(leader)), self.now);
                    let report = Report::decode(&self.views[at].report().encode()).unwrap();
                    for other in (0..3).filter(|other| *other != at && healths[*other].is_some()) {
                        self.views[other].hear(NODES[at], report.clone(), self.now);
                    }
                }
            }
            [0, 1, 2].map(|at| {
                let named = self.views[at]
                    .named(self.now)
                    .filter(|_| healths[at].is_some());
                named.map_or(0, |(node, _)| node.get())
            })
        }
    }

    #[test]
    fn the_choice_stays_while_its_node_can_serve() {
        let [ready, behind, down] = [Health::Ready, Health::Behind, Health::Down].map(Some);
        let mut cluster = Cluster::new();
        for (leader, healths, named) in [
            (2, [ready; 3], [2, 2, 2]),
            (3, [ready; 3], [2, 2, 2]),
            (3, [ready, None, ready], [3, 0, 3]),
            (2, [ready; 3], [3, 3, 3]),
            (2, [ready, behind, down], [1, 1, 0]),
            (2, [behind, ready, ready], [2, 2, 2]),
            (3, [behind; 3], [2, 2, 2]),
        ] {
            assert_eq!(cluster.run(leader, healths), named, "{leader} {healths:?}");
        }
    }

    #[test]
    fn a_report_from_before_a_question_does_not_confirm_its_node() {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.run(2, [Some(Health::Ready); 3]), [2; 3]);
        let [before, question, now] = [0, 1, 2].map(|at| cluster.now + Duration::from_millis(at));
        let (report, view) = (cluster.views[1].report(), &mut cluster.views[0]);
        view.hear(NODES[1], report.clone(), now);
        view.hear_answer(NODES[1], report.clone(), before, now);
        assert_eq!(view.confirmed(question, now), None);
        view.hear_answer(NODES[1], report, question, now);
        assert_eq!(view.confirmed(question, now), view.named(now));
        assert!(view.named(now).is_some());
    }

    #[test]
    fn a_restarted_leader_learns_the_choice_before_it_chooses() {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.run(2, [Some(Health::Ready); 3]), [2; 3]);
        cluster.views[0] = View::new(NODES[0]);
        assert_eq!(cluster.run(1, [Some(Health::Ready); 3]), [2; 3]);
    }
}
