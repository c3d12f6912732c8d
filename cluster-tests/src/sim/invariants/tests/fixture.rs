//! A Raft group of fake replicas.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_raft::{
    EntrySource, InspectedEntry, InspectedMembership, InspectedPayload, InspectedVote, Inspection,
    Role,
};
use kelp_seams::Monotonic;
use kelp_state::{ChainHash, LogIndex, NodeId, StampMillis, Term};
use kelp_storage::raft::{EntryTerm, LogPosition};
use xxhash_rust::xxh3::xxh3_64;

use crate::sim::Trace;
use crate::sim::invariants::{InvariantViolation, Invariants, Observed, Process};

pub(super) fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

pub(super) fn index(index: u64) -> LogIndex {
    LogIndex::new(index)
}

/// The leadership of a node.
pub(super) fn leader(term: u64, node: u16) -> EntryTerm {
    EntryTerm {
        term,
        leader: u64::from(node),
    }
}

pub(super) fn position(index: u64, term: EntryTerm) -> LogPosition {
    LogPosition {
        index: LogIndex::new(index),
        term,
    }
}

pub(super) fn vote(leader: EntryTerm) -> InspectedVote {
    InspectedVote {
        leader,
        committed: true,
    }
}

/// A replica whose state the test sets.
pub(super) struct Fake {
    pub(super) incarnation: u64,
    pub(super) boot: u64,
    pub(super) is_down: bool,
    pub(super) now: Inspection,
    /// Entries from index 0 on; those up to `now.purged` are not shown.
    pub(super) log: Vec<(EntryTerm, Bytes)>,
    pub(super) fault: Option<String>,
    /// The number of reads of its log.
    pub(super) reads: Cell<u64>,
}

impl Fake {
    /// An empty replica.
    fn new(node: NodeId) -> Self {
        let now = Inspection {
            node,
            reported: true,
            role: Role::Follower,
            term: Term::new(0),
            leader: None,
            vote: None,
            durable_vote: None,
            last: None,
            durable: None,
            purged: None,
            committed: None,
            core_committed: None,
            written: None,
            applied: None,
            chain: ChainHash::START,
            stamp: StampMillis::new(0),
            flushed: None,
            snapshot: None,
            membership: Some(index(0)),
        };
        Self {
            incarnation: 1,
            boot: 1,
            is_down: false,
            now,
            log: Vec::new(),
            fault: None,
            reads: Cell::new(0),
        }
    }

    /// Takes part in the term of `of`, as the leader itself if that is this node.
    pub(super) fn turn_to(&mut self, of: EntryTerm) {
        let leads = of.leader == u64::from(self.now.node.get());
        self.now.role = if leads { Role::Leader } else { Role::Follower };
        self.now.term = Term::new(of.term);
        self.now.vote = Some(vote(of));
        self.now.durable_vote = Some(vote(of));
    }

    /// Adds an entry, durably.
    pub(super) fn append(&mut self, term: EntryTerm, bytes: &'static [u8]) {
        self.log.push((term, Bytes::from_static(bytes)));
        self.end_log(self.log.len());
        self.now.durable = self.now.last;
    }

    /// Removes the entries from `end` on.
    pub(super) fn truncate(&mut self, end: usize) {
        self.log.truncate(end);
        self.end_log(end);
        self.now.durable = self.now.durable.min(self.now.last);
    }

    fn end_log(&mut self, end: usize) {
        let last = u64::try_from(end).unwrap() - 1;
        self.now.last = self.position(index(last));
    }

    /// Commits and applies everything up to `through`.
    pub(super) fn commit(&mut self, through: u64) {
        self.now.committed = self.position(index(through));
        self.now.core_committed = self.now.committed;
        self.now.written = Some(index(through));
        self.now.applied = self.now.written;
        self.now.chain = ChainHash::new(u128::from(through));
        self.now.stamp = StampMillis::new(through);
    }

    /// Flushes everything up to `through` and discards the log as far.
    pub(super) fn purge(&mut self, through: u64) {
        let term = self.log[usize::try_from(through).unwrap()].0;
        self.now.flushed = Some(index(through));
        self.now.snapshot = Some(position(through, term));
        self.now.purged = self.now.snapshot;
        if self.now.last <= self.now.purged {
            (self.now.last, self.now.durable) = (None, None);
        }
    }

    /// Ends the process and starts another one, as a follower.
    pub(super) fn restart(&mut self) {
        self.incarnation += 1;
        self.boot += 1;
        self.now.role = Role::Follower;
    }
}

impl Observed for Fake {
    fn inspect(&self) -> Inspection {
        self.now
    }

    fn membership(&self) -> InspectedMembership {
        membership(3)
    }

    fn position(&self, at: LogIndex) -> Option<LogPosition> {
        self.reads.set(self.reads.get() + 1);
        let (term, _) = self.log.get(usize::try_from(at.get()).unwrap())?;
        let is_purged = self.now.purged.is_some_and(|purged| at <= purged.index);
        (!is_purged).then_some(LogPosition {
            index: at,
            term: *term,
        })
    }

    fn entries(
        &self,
        from: LogIndex,
        count: u64,
        _source: EntrySource,
    ) -> Result<Option<Vec<InspectedEntry>>, String> {
        let range = from.get()..from.get() + count;
        let entries = range.map_while(|at| {
            let position = self.position(index(at))?;
            let bytes = self.log[usize::try_from(at).unwrap()].1.clone();
            let payload = match at {
                0 => InspectedPayload::Membership(membership(3)),
                _ => InspectedPayload::Normal(bytes.clone()),
            };
            Some(InspectedEntry {
                position,
                hash: xxh3_64(&bytes),
                payload,
            })
        });
        Ok(Some(entries.collect()))
    }

    fn self_check(&self) -> Result<(), String> {
        self.fault.clone().map_or(Ok(()), Err)
    }
}

fn membership(count: u16) -> InspectedMembership {
    let members: BTreeSet<NodeId> = (1..=count).map(node).collect();
    InspectedMembership {
        index: Some(index(0)),
        voters: vec![members.clone()],
        members,
    }
}

/// Three fakes and their invariant checker.
pub(super) struct Fixture {
    pub(super) invariants: Invariants,
    pub(super) fakes: BTreeMap<u16, Fake>,
    now: u64,
}

/// The initial leader.
pub(super) const FIRST: EntryTerm = EntryTerm { term: 1, leader: 1 };

impl Fixture {
    /// Node 1 leads, and all have applied the membership and its first entry: indexes 0 and 1.
    pub(super) fn new() -> Self {
        let mut fixture = Self {
            invariants: Invariants::new(Trace::hashed()),
            fakes: (1..=3).map(|id| (id, Fake::new(node(id)))).collect(),
            now: 0,
        };
        for fake in fixture.fakes.values_mut() {
            fake.turn_to(FIRST);
            fake.append(leader(0, 0), b"membership");
            fake.append(FIRST, b"blank");
            fake.commit(1);
        }
        fixture.check().unwrap();
        fixture
    }

    pub(super) fn fake(&mut self, id: u16) -> &mut Fake {
        self.fakes.get_mut(&id).unwrap()
    }

    pub(super) fn check(&mut self) -> Result<(), InvariantViolation> {
        self.now += 1_000_000;
        let up = self.fakes.iter().filter(|(_, fake)| !fake.is_down);
        let processes: Vec<Process<'_>> = up
            .map(|(id, fake)| Process {
                node: node(*id),
                incarnation: fake.incarnation,
                boot: Some(fake.boot),
                replica: Some(fake),
            })
            .collect();
        let now = Monotonic::from_nanos(self.now);
        self.invariants.check(now, &processes)
    }

    /// Adds an entry of `term` to the logs of `ids`, durably.
    pub(super) fn append(&mut self, ids: &[u16], term: EntryTerm, bytes: &'static [u8]) {
        for id in ids {
            self.fake(*id).append(term, bytes);
        }
    }

    /// Commits everything up to `through` on `ids`.
    pub(super) fn commit(&mut self, ids: &[u16], through: u64) {
        for id in ids {
            self.fake(*id).commit(through);
        }
    }
}
