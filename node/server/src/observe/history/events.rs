//! Finds events by comparing what the node knows with what it knew before.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use kelp_raft::{LogIndex, NodeId};
use kelp_seams::ColdCollect;
use serde::{Deserialize, Serialize};

use super::sampler::Reading;
use crate::base::small_map::SmallMap;
use crate::peer::heartbeat::HeartbeatState;

/// A failover has about five events.
pub const EVENT_COUNT_MAX: usize = 256;

/// A silent peer went down at its last heartbeat, but at most this long ago. Clients that poll
/// would miss an older event.
const BACKDATING_MAX_MS: u64 = 2_000;

/// A member that has never sent a heartbeat is down once it has been unreachable for this long.
/// Nodes that start together need less to connect.
const UNHEARD_MAX_MS: u64 = 5_000;

/// A sync that takes longer delays writes by more than an election.
const SYNC_TIME_MAX: Duration = Duration::from_secs(1);

/// Something that happened. Format: docs/operations/http.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Equal on all nodes that report the same event.
    pub id: String,
    pub at_ms: u64,
    /// Text, because newer nodes may have further kinds.
    pub kind: String,
    pub node: u16,
    pub text: String,
}

/// What a node knows at one time.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    own: u16,
    /// The term and its leader.
    leader: Option<(u64, u16)>,
    is_leader_lost: bool,
    /// Whether each member votes.
    members: SmallMap<u16, bool>,
    members_since: u64,
    /// The silent peers, with the milliseconds since their last heartbeat.
    silent: SmallMap<u16, u64>,
    /// The peers that have never sent a heartbeat and do not answer over TCP.
    unheard: BTreeSet<u16>,
    warnings: BTreeSet<Warning>,
}

/// A problem with a beginning and an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Warning {
    NoSpace,
    SlowSync,
    Snapshot { to: u16 },
    Quarantine { node: u16 },
}

/// Whether other nodes get an event. They have their own view of peers and of a lost leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Shared,
    Local,
}

/// The last events of this node.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    known: Option<Facts>,
    /// The Unix millisecond since which each of [`Facts::unheard`] has been in that set.
    unheard_since: SmallMap<u16, u64>,
    events: VecDeque<(Scope, Event)>,
    count: u64,
}

impl Facts {
    pub(super) fn of(
        reading: &Reading,
        quarantined: BTreeSet<NodeId>,
        is_leader_lost: bool,
    ) -> Self {
        let Reading { raft, storage, .. } = reading;
        let silent = reading.heartbeats.iter();
        let silent = silent.filter(|peer| peer.state == HeartbeatState::Missing);
        let silent = silent.map(|peer| {
            let age_ms = peer.age.unwrap_or_default().as_millis();
            (peer.node.get(), u64::try_from(age_ms).unwrap_or(u64::MAX))
        });
        let unheard = reading.heartbeats.iter().filter(|peer| {
            peer.state == HeartbeatState::Waiting && !reading.reachable.contains(&peer.node)
        });
        let mut warnings = BTreeSet::new();
        warnings.extend(storage.disk_full.then_some(Warning::NoSpace));
        let is_slow = storage.wal_sync_running > Some(SYNC_TIME_MAX);
        warnings.extend(is_slow.then_some(Warning::SlowSync));
        let sending = raft.snapshots.sending.iter();
        warnings.extend(sending.map(|sent| Warning::Snapshot { to: sent.to.get() }));
        let quarantined = quarantined.into_iter().map(NodeId::get);
        warnings.extend(quarantined.map(|node| Warning::Quarantine { node }));
        let members = raft.members.iter();
        // After a restart, Raft names the leader of its last vote before it has heard from it.
        let leader = raft.leader.filter(|_| raft.leader_contact.is_some());
        Self {
            own: raft.node.get(),
            leader: leader.map(|leader| (raft.term.get(), leader.get())),
            is_leader_lost,
            members: members
                .map(|(id, member)| (id.get(), member.voter))
                .collect(),
            members_since: raft.members_since.map_or(0, LogIndex::get),
            silent: silent.collect(),
            unheard: unheard.map(|peer| peer.node.get()).cold_collect(),
            warnings,
        }
    }
}

impl EventLog {
    /// Records what has changed since the last call.
    pub(super) fn observe(&mut self, mut facts: Facts, now_ms: u64) {
        let own = facts.own;
        let known = self.known.take().unwrap_or_else(|| {
            self.add(Scope::Shared, now_ms, "started", own, "has started");
            Facts::default()
        });
        self.silence_unheard(&mut facts, now_ms);
        self.peers(&known, &facts, now_ms);
        if facts.is_leader_lost && !known.is_leader_lost {
            self.add(Scope::Local, now_ms, "no_leader", own, "hears no leader");
        }
        if let Some((term, leader)) = facts.leader.filter(|_| facts.leader != known.leader) {
            let text = format!("leads in term {term}");
            self.add(Scope::Shared, now_ms, "leader", leader, &text).id = format!("leader-{term}");
        }
        self.members(&known, &facts, now_ms);
        for warning in facts.warnings.symmetric_difference(&known.warnings) {
            let (scope, node, [begins, ends]) = warning.describe(own);
            if facts.warnings.contains(warning) {
                self.add(scope, now_ms, "warning", node, begins);
            } else {
                self.add(scope, now_ms, "resolved", node, ends);
            }
        }
        facts.leader = facts.leader.or(known.leader);
        self.known = Some(facts);
    }

    /// The events for other nodes, from the Unix second after `after` on.
    pub(super) fn shared_after(&self, after: u64) -> Vec<Event> {
        let shared = self.of_scope(Scope::Shared);
        shared
            .filter(|event| event.at_ms / 1_000 > after)
            .cloned()
            .collect()
    }

    pub(super) fn local(&self) -> Vec<Event> {
        self.of_scope(Scope::Local).cloned().collect()
    }

    fn of_scope(&self, scope: Scope) -> impl Iterator<Item = &Event> {
        let events = self.events.iter();
        events.filter_map(move |(own, event)| (*own == scope).then_some(event))
    }

    /// Counts the peers as silent that have been unheard for long. Their heartbeats stay `waiting`.
    fn silence_unheard(&mut self, facts: &mut Facts, now_ms: u64) {
        let since = &mut self.unheard_since;
        since.retain(|node, _| facts.unheard.contains(node));
        for node in &facts.unheard {
            let unheard_ms = now_ms.abs_diff(*since.get_or_insert_with(*node, || now_ms));
            if unheard_ms >= UNHEARD_MAX_MS {
                facts.silent.insert(*node, unheard_ms);
            }
        }
    }

    fn peers(&mut self, known: &Facts, facts: &Facts, now_ms: u64) {
        for node in facts.members.keys().copied() {
            match (known.silent.contains_key(&node), facts.silent.get(&node)) {
                (false, Some(age_ms)) => {
                    let at_ms = now_ms.saturating_sub(BACKDATING_MAX_MS.min(*age_ms));
                    self.add(Scope::Local, at_ms, "down", node, "does not answer");
                }
                (true, None) => {
                    self.add(Scope::Local, now_ms, "up", node, "answers again");
                }
                _ => {}
            }
        }
    }

    /// The first membership that a node learns is no change.
    fn members(&mut self, known: &Facts, facts: &Facts, now_ms: u64) {
        if known.members.is_empty() {
            return;
        }
        let nodes: BTreeSet<_> = known
            .members
            .keys()
            .chain(facts.members.keys())
            .copied()
            .cold_collect();
        for node in &nodes {
            let text = match (known.members.get(node), facts.members.get(node)) {
                (before, now) if before == now => continue,
                (_, None) => "is removed",
                (_, Some(true)) => "is a voter",
                (_, Some(false)) => "is a learner",
            };
            let id = format!("member-{}-{node}", facts.members_since);
            self.add(Scope::Shared, now_ms, "member", *node, text).id = id;
        }
    }

    /// Adds an event whose text follows "node N ", with an id that no other event has.
    fn add(&mut self, scope: Scope, at_ms: u64, kind: &str, node: u16, text: &str) -> &mut Event {
        if self.events.len() == EVENT_COUNT_MAX {
            self.events.pop_front();
        }
        self.count += 1;
        let event = Event {
            id: format!("{kind}-{node}-{at_ms}-{}", self.count),
            at_ms,
            kind: kind.to_owned(),
            node,
            text: format!("node {node} {text}"),
        };
        self.events.push_back((scope, event));
        &mut self.events.back_mut().expect("it was just added").1
    }
}

impl Warning {
    /// Its scope, its node, and the texts of its beginning and its end.
    fn describe(self, own: u16) -> (Scope, u16, [&'static str; 2]) {
        match self {
            Self::NoSpace => (
                Scope::Shared,
                own,
                ["lacks disk space", "has disk space again"],
            ),
            Self::SlowSync => {
                let texts = [
                    "waits over 1 s for its disk",
                    "no longer waits for its disk",
                ];
                (Scope::Shared, own, texts)
            }
            Self::Snapshot { to } => {
                let texts = [
                    "is far behind and receives a snapshot",
                    "no longer receives a snapshot",
                ];
                (Scope::Shared, to, texts)
            }
            Self::Quarantine { node } => (
                Scope::Local,
                node,
                ["is quarantined", "is no longer quarantined"],
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three(own: u16) -> Facts {
        Facts {
            own,
            leader: Some((1, 1)),
            members: SmallMap::from_iter([(1, true), (2, true), (3, true)]),
            ..Facts::default()
        }
    }

    #[test]
    fn each_change_is_one_event() {
        let (mut log, mut facts) = (EventLog::default(), three(2));
        let mut check = |change: fn(&mut Facts), expected: &[&str]| {
            change(&mut facts);
            log.events.clear();
            log.observe(facts.clone(), 9_000);
            log.observe(facts.clone(), 9_500);
            let line = |(_, event): &(_, Event)| format!("{} {}", event.at_ms, event.text);
            assert_eq!(log.events.iter().map(line).collect::<Vec<_>>(), expected);
        };
        check(
            |_| {},
            &["9000 node 2 has started", "9000 node 1 leads in term 1"],
        );
        check(|facts| facts.leader = None, &[]);
        check(|facts| facts.leader = Some((1, 1)), &[]);
        check(
            |facts| facts.silent = SmallMap::from_iter([(1, 700)]),
            &["8300 node 1 does not answer"],
        );
        check(
            |facts| facts.is_leader_lost = true,
            &["9000 node 2 hears no leader"],
        );
        check(
            |facts| facts.leader = Some((2, 3)),
            &["9000 node 3 leads in term 2"],
        );
        check(
            |facts| facts.silent = SmallMap::from_iter([(3, 60_000)]),
            &["9000 node 1 answers again", "7000 node 3 does not answer"],
        );
        check(
            |facts| {
                facts.members = SmallMap::from_iter([(1, true), (2, true), (4, false)]);
                facts.silent.clear();
            },
            &["9000 node 3 is removed", "9000 node 4 is a learner"],
        );
        check(
            |facts| facts.warnings = [Warning::NoSpace].into(),
            &["9000 node 2 lacks disk space"],
        );
        check(
            |facts| facts.warnings.clear(),
            &["9000 node 2 has disk space again"],
        );
    }

    #[test]
    fn a_member_without_any_heartbeat_is_down_only_after_a_long_time_without_a_link() {
        let mut log = EventLog::default();
        let steps: [(u64, &[u16]); 7] = [
            (0, &[2, 3]),
            (4_999, &[2, 3]),
            (5_000, &[3]),
            (6_000, &[2, 3]),
            (10_000, &[2, 3]),
            (10_500, &[3]),
            (60_000, &[]),
        ];
        for (now_ms, unheard) in steps {
            let mut facts = three(1);
            facts.unheard.extend(unheard);
            log.observe(facts, now_ms);
        }
        let line = |event: &Event| format!("{} {}", event.at_ms, event.text);
        assert_eq!(
            log.local().iter().map(line).collect::<Vec<_>>(),
            ["3000 node 3 does not answer", "60000 node 3 answers again"]
        );
    }

    #[test]
    fn nodes_agree_on_the_ids_of_elections_and_members() {
        let ids = |own, now_ms| {
            let (mut log, mut facts) = (EventLog::default(), three(own));
            log.observe(facts.clone(), 0);
            facts.members.insert(4, true);
            facts.silent.insert(3, 0);
            (facts.leader, facts.members_since) = (Some((7, 2)), 40);
            log.observe(facts, now_ms);
            assert_eq!(log.local().len(), 1);
            log.shared_after(0)
                .into_iter()
                .map(|event| event.id)
                .collect::<Vec<_>>()
        };
        assert_eq!(ids(1, 5_000), ["leader-7", "member-40-4"]);
        assert_eq!(ids(2, 6_000), ids(1, 5_000));
    }

    #[test]
    fn only_the_newest_events_are_kept() {
        let mut log = EventLog::default();
        for term in 1..=300 {
            let leader = Some((term, 1));
            log.observe(Facts { leader, ..three(1) }, 1_000);
        }
        let kept = log.shared_after(0);
        assert_eq!((kept.len(), &*kept[0].id), (EVENT_COUNT_MAX, "leader-45"));
    }
}
