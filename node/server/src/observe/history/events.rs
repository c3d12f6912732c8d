//! Finds events by comparing what the node knows with what it knew before.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kelp_state::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::sampler::Reading;
use crate::peer::heartbeat::HeartbeatState;

/// A failover has about five events.
pub const EVENT_COUNT_MAX: usize = 256;

/// A silent peer went down at its last heartbeat, but at most this long ago. Clients that poll
/// would miss an older event.
const BACKDATING_MAX_MS: u64 = 2_000;

/// A member that has never sent a heartbeat is down once it has been unreachable for this long.
/// Nodes that start together need less to connect.
const UNHEARD_MAX_MS: u64 = 5_000;

/// Silence counts when a second check after this time finds it too. A node that was paused itself
/// misses all heartbeats at first, and those of several peers end up to 100 ms apart.
pub(super) const CONFIRMATION_MS: u64 = 300;

/// The peers of a node that was paused for long have closed their connections, and heartbeats need
/// those. So a new silence does not count for this time after a pause.
const RECONNECT_MS: u64 = 5_000;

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
    members: BTreeMap<u16, bool>,
    members_since: u64,
    /// The nodes of other shards. They are members only during a split, which restarts them.
    foreign: BTreeSet<u16>,
    /// The silent peers, with the milliseconds since their last heartbeat.
    silent: BTreeMap<u16, u64>,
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

/// The last events of this node.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    known: Option<Facts>,
    /// The Unix millisecond since which each of [`Facts::unheard`] has been in that set.
    unheard_since: BTreeMap<u16, u64>,
    /// The same for the silent peers, and under its own id for a lost leader.
    suspected_since: BTreeMap<u16, u64>,
    /// When a pause of this node last ended.
    resumed_at: Option<u64>,
    /// The peers that fell silent while this node heard no majority. The fault may be its own.
    out_of_reach: BTreeSet<u16>,
    events: VecDeque<Event>,
    count: u64,
}

impl Facts {
    pub(super) fn of(
        reading: &Reading,
        quarantined: BTreeSet<NodeId>,
        foreign: BTreeSet<u16>,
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
        let sending = sending.filter(|sent| !foreign.contains(&sent.to.get()));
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
            foreign,
            silent: silent.collect(),
            unheard: unheard.map(|peer| peer.node.get()).collect(),
            warnings,
        }
    }

    fn hears_majority(&self) -> bool {
        let voters = self.members.iter().filter(|(_, is_voter)| **is_voter);
        let is_heard = |node| !self.silent.contains_key(node) && !self.unheard.contains(node);
        2 * voters.clone().filter(|(node, _)| is_heard(*node)).count() > voters.count()
    }
}

impl EventLog {
    /// Records what has changed since the last call.
    pub(super) fn observe(&mut self, mut facts: Facts, now_ms: u64) {
        let own = facts.own;
        let known = self.known.take().unwrap_or_else(|| {
            self.add(now_ms, "started", own, "has started");
            Facts::default()
        });
        self.silence_unheard(&mut facts, now_ms);
        let hears_majority = facts.hears_majority();
        self.confirm(&known, &mut facts, now_ms);
        self.peers(&known, &facts, hears_majority, now_ms);
        if facts.is_leader_lost && !known.is_leader_lost {
            self.add(now_ms, "no_leader", own, "hears no leader");
        }
        if let Some((term, leader)) = facts.leader.filter(|_| facts.leader != known.leader) {
            let text = format!("leads in term {term}");
            self.add(now_ms, "leader", leader, &text).id = format!("leader-{term}");
        }
        self.members(&known, &facts, now_ms);
        for warning in facts.warnings.symmetric_difference(&known.warnings) {
            let (node, [begins, ends]) = warning.describe(own);
            if facts.warnings.contains(warning) {
                self.add(now_ms, "warning", node, begins);
            } else {
                self.add(now_ms, "resolved", node, ends);
            }
        }
        facts.leader = facts.leader.or(known.leader);
        self.known = Some(facts);
    }

    /// The events from the Unix second after `after` on.
    pub(super) fn after(&self, after: u64) -> Vec<Event> {
        let events = self.events.iter();
        events
            .filter(|event| event.at_ms / 1_000 > after)
            .cloned()
            .collect()
    }

    /// Call it before `observe` if this process has not run for seconds.
    pub(super) fn note_pause(&mut self, now_ms: u64) {
        self.resumed_at = Some(now_ms);
    }

    /// Whether a silence waits for its second check.
    pub(super) fn has_suspicion(&self, now_ms: u64) -> bool {
        let mut since = self.suspected_since.values();
        since.any(|since| now_ms.abs_diff(*since) < CONFIRMATION_MS)
    }

    /// Removes the new silences from `facts` that do not count yet.
    fn confirm(&mut self, known: &Facts, facts: &mut Facts, now_ms: u64) {
        let (own, since) = (facts.own, &mut self.suspected_since);
        since.retain(|node, _| {
            facts.silent.contains_key(node) || (*node == own && facts.is_leader_lost)
        });
        let is_recent = |at: u64| now_ms.abs_diff(at) < RECONNECT_MS;
        let is_reconnecting = self.resumed_at.is_some_and(is_recent);
        let mut is_confirmed = |node| {
            let since = *since.entry(node).or_insert_with(|| now_ms);
            now_ms.abs_diff(since) >= CONFIRMATION_MS && !is_reconnecting
        };
        let is_silent =
            |node: &u16, _: &mut u64| known.silent.contains_key(node) || is_confirmed(*node);
        facts.silent.retain(is_silent);
        facts.is_leader_lost = facts.is_leader_lost && (known.is_leader_lost || is_confirmed(own));
    }

    /// Counts the peers as silent that have been unheard for long. Their heartbeats stay `waiting`.
    fn silence_unheard(&mut self, facts: &mut Facts, now_ms: u64) {
        let since = &mut self.unheard_since;
        since.retain(|node, _| facts.unheard.contains(node));
        for node in &facts.unheard {
            let unheard_ms = now_ms.abs_diff(*since.entry(*node).or_insert_with(|| now_ms));
            if unheard_ms >= UNHEARD_MAX_MS {
                facts.silent.insert(*node, unheard_ms);
            }
        }
    }

    /// Without a majority a node cannot say who has failed, so it reports only what it hears.
    fn peers(&mut self, known: &Facts, facts: &Facts, hears_majority: bool, now_ms: u64) {
        let (own, members) = (facts.own, facts.members.keys().copied());
        for node in members.filter(|node| !facts.foreign.contains(node)) {
            match (known.silent.contains_key(&node), facts.silent.get(&node)) {
                (false, Some(age_ms)) => {
                    let at_ms = now_ms.saturating_sub(BACKDATING_MAX_MS.min(*age_ms));
                    if hears_majority {
                        self.add(at_ms, "down", node, "does not answer");
                    } else {
                        self.out_of_reach.insert(node);
                        self.add(at_ms, "unheard", own, &format!("does not hear node {node}"));
                    }
                }
                (true, None) if self.out_of_reach.remove(&node) => {
                    self.add(now_ms, "heard", own, &format!("hears node {node} again"));
                }
                (true, None) => {
                    self.add(now_ms, "up", node, "answers again");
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
            .collect();
        for node in nodes.difference(&facts.foreign) {
            let text = match (known.members.get(node), facts.members.get(node)) {
                (before, now) if before == now => continue,
                (_, None) => "is removed",
                (_, Some(true)) => "is a voter",
                (_, Some(false)) => "is a learner",
            };
            let id = format!("member-{}-{node}", facts.members_since);
            self.add(now_ms, "member", *node, text).id = id;
        }
    }

    /// Adds an event whose text follows "node N ", with an id that no other event has.
    fn add(&mut self, at_ms: u64, kind: &str, node: u16, text: &str) -> &mut Event {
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
        self.events.push_back(event);
        self.events.back_mut().expect("it was just added")
    }
}

impl Warning {
    /// Its node, and the texts of its beginning and its end.
    fn describe(self, own: u16) -> (u16, [&'static str; 2]) {
        match self {
            Self::NoSpace => (own, ["lacks disk space", "has disk space again"]),
            Self::SlowSync => {
                let texts = [
                    "waits over 1 s for its disk",
                    "no longer waits for its disk",
                ];
                (own, texts)
            }
            Self::Snapshot { to } => {
                let texts = [
                    "is far behind and receives a snapshot",
                    "no longer receives a snapshot",
                ];
                (to, texts)
            }
            Self::Quarantine { node } => (node, ["is quarantined", "is no longer quarantined"]),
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
            members: BTreeMap::from_iter([(1, true), (2, true), (3, true)]),
            ..Facts::default()
        }
    }

    fn silent(nodes: &[u16]) -> Facts {
        Facts {
            silent: nodes.iter().map(|node| (*node, 1_000)).collect(),
            ..three(1)
        }
    }

    /// The events after the first second.
    fn lines(log: &EventLog) -> Vec<String> {
        let line = |event: &Event| format!("{} {}", event.at_ms, event.text);
        log.after(0).iter().map(line).collect()
    }

    #[test]
    fn each_change_is_one_event() {
        let (mut log, mut facts) = (EventLog::default(), three(2));
        let mut check = |change: fn(&mut Facts), expected: &[&str]| {
            change(&mut facts);
            log.events.clear();
            log.observe(facts.clone(), 9_000);
            log.observe(facts.clone(), 9_500);
            let line = |event: &Event| format!("{} {}", event.at_ms, event.text);
            assert_eq!(log.events.iter().map(line).collect::<Vec<_>>(), expected);
        };
        check(
            |_| {},
            &["9000 node 2 has started", "9000 node 1 leads in term 1"],
        );
        check(|facts| facts.leader = None, &[]);
        check(|facts| facts.leader = Some((1, 1)), &[]);
        check(
            |facts| facts.silent = BTreeMap::from_iter([(1, 700)]),
            &["8800 node 1 does not answer"],
        );
        check(
            |facts| facts.is_leader_lost = true,
            &["9500 node 2 hears no leader"],
        );
        check(
            |facts| facts.leader = Some((2, 3)),
            &["9000 node 3 leads in term 2"],
        );
        check(
            |facts| facts.silent = BTreeMap::from_iter([(3, 60_000)]),
            &["9000 node 1 answers again", "7500 node 3 does not answer"],
        );
        check(
            |facts| {
                facts.members = BTreeMap::from_iter([(1, true), (2, true), (4, false)]);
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
        let steps: [(u64, &[u16]); 8] = [
            (0, &[2, 3]),
            (4_999, &[2, 3]),
            (5_000, &[3]),
            (5_300, &[3]),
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
        assert_eq!(
            lines(&log),
            ["3300 node 3 does not answer", "60000 node 3 answers again"]
        );
    }

    #[test]
    fn a_pause_of_the_node_itself_is_no_event() {
        let mut log = EventLog::default();
        log.observe(three(1), 0);
        let mut resumed = silent(&[2, 3]);
        resumed.is_leader_lost = true;
        log.observe(resumed, 7_000);
        assert!(log.has_suspicion(7_000));
        log.observe(three(1), 7_000 + CONFIRMATION_MS);
        assert!(lines(&log).is_empty() && !log.has_suspicion(7_000 + CONFIRMATION_MS));

        // Node 2 needs seconds to connect again, and node 3 has died meanwhile.
        log.note_pause(20_000);
        log.observe(silent(&[2, 3]), 20_000);
        log.observe(silent(&[2, 3]), 23_000);
        log.observe(silent(&[3]), 20_000 + RECONNECT_MS);
        assert_eq!(lines(&log), ["24000 node 3 does not answer"]);
    }

    #[test]
    fn a_node_that_is_cut_off_reports_only_what_it_hears() {
        let mut log = EventLog::default();
        let steps: [(u64, &[u16]); 5] = [
            (0, &[]),
            (3_000, &[2]),
            (3_300, &[2, 3]),
            (3_600, &[2, 3]),
            (9_000, &[]),
        ];
        for (now_ms, nodes) in steps {
            log.observe(silent(nodes), now_ms);
        }
        let expected = [
            "2300 node 1 does not hear node 2",
            "2600 node 1 does not hear node 3",
            "9000 node 1 hears node 2 again",
            "9000 node 1 hears node 3 again",
        ];
        assert_eq!(lines(&log), expected);
    }

    #[test]
    fn the_nodes_of_a_split_come_and_go_without_events() {
        let (mut log, mut splitting) = (EventLog::default(), silent(&[4]));
        log.observe(three(1), 0);
        splitting.members.insert(4, false);
        splitting.foreign.insert(4);
        log.observe(splitting.clone(), 2_000);
        log.observe(splitting.clone(), 3_000);
        splitting.members.remove(&4);
        log.observe(splitting, 4_000);
        assert!(lines(&log).is_empty(), "{log:?}");
    }

    #[test]
    fn nodes_agree_on_the_ids_of_elections_and_members() {
        let ids = |own, now_ms| {
            let (mut log, mut facts) = (EventLog::default(), three(own));
            log.observe(facts.clone(), 0);
            facts.members.insert(4, true);
            (facts.leader, facts.members_since) = (Some((7, 2)), 40);
            log.observe(facts, now_ms);
            log.after(0)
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
        let kept = log.after(0);
        assert_eq!((kept.len(), &*kept[0].id), (EVENT_COUNT_MAX, "leader-45"));
    }
}
