//! Entries that are executed before their commit, and those that are committed instead.

use futures_util::FutureExt;
use kelp_seams::{Clock, ManualClock, SteppedExecutor};
use kelp_state::testing::redis::entry_of;
use kelp_state::testing::{keyspace, position};
use kelp_state::{ChainHash, Expiry, Operation, StateView};
use kelp_storage::Keyspace;

use super::*;
use crate::applier::{Applier, ApplyMode, Chunk, Unflushed};
use crate::base::type_config::{EntryBytes, LogPayload, RaftEntry, log_id_of};
use crate::testing::applier_parts;

/// The applier of node 1, after the first entry of its term 1.
struct Leader {
    executor: SteppedExecutor,
    keyspace: Keyspace,
    applier: Applier,
}

impl Leader {
    fn new() -> Self {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
        let (executor, keyspace) = (SteppedExecutor::new(Arc::clone(&clock)), keyspace());
        let parts = applier_parts(clock, keyspace.clone(), Arc::new(Unflushed::new(u64::MAX)));
        let leader = Self {
            applier: Applier::spawn(&executor, parts).unwrap(),
            executor,
            keyspace,
        };
        leader.commit(&[&append(1, 0, "a")]);
        leader
    }

    /// Returns whether the job has taken all entries that it was offered.
    fn offer(&self, entry: &LogEntry) -> bool {
        let speculator = &self.applier.speculator;
        speculator.offer(vec![speculator.candidate(entry).unwrap()]);
        self.executor.run_until_idle();
        self.is_queue_empty()
    }

    fn is_queue_empty(&self) -> bool {
        self.applier.mailbox.inbox.lock().candidates.0.is_empty()
    }

    fn commit(&self, entries: &[&LogEntry]) {
        let mut chunk = Chunk::default();
        for &LogEntry {
            index,
            term,
            payload,
        } in entries
        {
            let (index, term) = (*index, *term);
            let entry = RaftEntry {
                log_id: log_id_of(LogPosition { index, term }),
                payload: LogPayload::Normal(EntryBytes(payload.clone())),
            };
            chunk.push(entry, 0, None);
        }
        let mut done = Box::pin(self.applier.apply(chunk, ApplyMode::Running));
        let at_once = done.as_mut().now_or_never();
        self.executor.run_until_idle();
        at_once.or_else(|| done.now_or_never()).unwrap().unwrap();
    }

    /// The value of the key, and the hash over all entries and replies.
    fn state(&self) -> (Bytes, ChainHash) {
        let record = StateView::new(self.keyspace.view()).get(0, b"k").unwrap();
        (record.unwrap().value, self.applier.progress.borrow().chain)
    }
}

/// An entry of the node with the number of `term`.
fn entry(term: u64, index: u64, operation: Operation) -> LogEntry {
    let position = position(term, term, index);
    LogEntry {
        index: position.index,
        term: position.term,
        payload: entry_of(index, 1, &[operation]),
    }
}

fn append(term: u64, index: u64, value: &'static str) -> LogEntry {
    let (key, value) = ("k".into(), value.into());
    entry(term, index, Operation::Append { key, value })
}

/// The state of a replica that executes nothing early.
fn state_after(entries: &[&LogEntry]) -> (Bytes, ChainHash) {
    let replica = Leader::new();
    replica.commit(entries);
    replica.state()
}

#[test]
fn an_early_result_is_visible_only_after_the_commit() {
    let (leader, entries) = (Leader::new(), [&append(1, 1, "b"), &append(1, 2, "c")]);
    let before = leader.state();
    assert!(leader.offer(entries[0]));
    assert_eq!(leader.state(), before);
    leader.commit(&entries);
    assert_eq!(leader.state().0, "abc");
    assert_eq!(leader.state(), state_after(&entries));
}

#[test]
fn an_early_result_is_dropped_if_another_entry_is_committed() {
    let (leader, other) = (Leader::new(), append(2, 1, "x"));
    assert!(leader.offer(&append(1, 1, "b")));
    assert!(!leader.offer(&append(1, 2, "c")));
    leader.commit(&[&other]);
    assert!(leader.is_queue_empty());
    assert_eq!(leader.state().0, "ax");
    assert_eq!(leader.state(), state_after(&[&other]));
}

#[test]
fn an_entry_is_executed_early_once_its_predecessor_is_applied() {
    let (leader, entries) = (Leader::new(), [&append(1, 1, "b"), &append(1, 2, "c")]);
    assert!(!leader.offer(entries[1]));
    leader.commit(&entries[..1]);
    assert!(leader.is_queue_empty());
    assert_eq!(leader.state().0, "ab");
    leader.commit(&entries[1..]);
    assert_eq!(leader.state(), state_after(&entries));
}

#[test]
fn the_queue_keeps_the_newest_entries() {
    let leader = Leader::new();
    for index in 2..100 {
        leader.offer(&append(1, index, "b"));
    }
    let inbox = leader.applier.mailbox.inbox.lock();
    let indexes = inbox.candidates.0.iter().map(|it| it.position.index.get());
    assert!(indexes.eq(100 - QUEUE_COUNT_MAX as u64..100));
}

#[test]
fn puts_large_entries_and_those_of_other_leaders_are_no_candidates() {
    let (key, value) = (Bytes::from("k"), Bytes::from(vec![0; ENTRY_BYTES_MAX]));
    let put = Operation::Put {
        key: key.clone(),
        value: key.clone(),
        expiry: Expiry::Never,
    };
    let large = Operation::Append { key, value };
    let speculator = Leader::new().applier.speculator;
    for entry in [entry(1, 1, put), entry(1, 1, large), append(2, 1, "b")] {
        assert!(speculator.candidate(&entry).is_none());
    }
}
