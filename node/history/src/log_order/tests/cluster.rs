//! A correct cluster: the product's apply code on one replica, with overlapping calls, duplicate
//! sub-batches and lost replies.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
use kelp_state::{
    CommandReply, EntryApplier, ReplyStatus, ScanRange, StateView, SubBatch, SubBatchOutcome,
};
use kelp_storage::raft::{EntryTerm, LogPosition};
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, IndexedBatch, Keyspace, Seams};

use super::draws::Draws;
use super::scenario::{Scenario, append, delete, own, put, read, write};
use crate::{CallId, Change, Condition, Operation, Page, Record, Reply, Seen};

/// Calls of a history.
const CALLS: usize = 120;

/// A random valid history and its log.
pub(super) fn right(seed: u64) -> Scenario {
    let mut run = Run::new(seed);
    while run.scenario.history.calls().len() < CALLS || !run.in_flight.is_empty() {
        run.step();
    }
    run.scenario
}

struct Replica {
    keyspace: Keyspace,
    applier: EntryApplier,
    _database: Database,
}

impl Replica {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new());
        let seams = Seams {
            vfs: Arc::new(MemFs::new()),
            clock: clock.clone(),
            rng: Arc::new(SeededRng::new(1)),
            executor: Arc::new(SteppedExecutor::new(clock)),
        };
        let options = DatabaseOptions::for_tests();
        let database = Database::open(Path::new("/data"), options, seams).unwrap();
        let keyspace = database.unlogged_keyspace("state").unwrap();
        let applier = EntryApplier::load(&keyspace.view()).unwrap();
        Self {
            keyspace,
            applier,
            _database: database,
        }
    }

    /// Applies the last entry of the log.
    fn apply(&mut self, scenario: &Scenario) -> Vec<SubBatchOutcome> {
        let entry = scenario.log.entries.last().unwrap();
        let position = LogPosition {
            index: entry.index,
            term: EntryTerm { term: 1, leader: 1 },
        };
        let view = self.keyspace.view();
        let mut batch = IndexedBatch::new();
        let applied = self
            .applier
            .apply(position, &entry.payload, &view, &mut batch)
            .unwrap();
        self.keyspace.write(batch.into_batch()).unwrap();
        applied.outcome.sub_batches
    }

    /// Answers a read.
    fn answer(&self, operation: &Operation) -> Reply {
        let view = StateView::new(self.keyspace.view());
        let get = |key: &Bytes| view.get(0, key).unwrap();
        match operation {
            Operation::Read { key } => match get(key) {
                Some(record) => Reply::new(Seen::Value(Some(record.value))).at(record.revision),
                None => Reply::new(Seen::Value(None)),
            },
            Operation::ReadMany { keys } => {
                let values = keys.iter().map(|key| get(key).map(|record| record.value));
                Reply::new(Seen::Values(values.collect()))
            }
            Operation::Scan(page) => {
                let range = ScanRange {
                    database: 0,
                    start: Bound::Included(page.start.clone()),
                    end: page.end.clone().map_or(Bound::Unbounded, Bound::Excluded),
                    reverse: page.reverse,
                };
                let limit = page.limit.unwrap_or(u32::MAX) as usize;
                let records = view.scan(range).take(limit).map(|record| {
                    let (key, record) = record.unwrap();
                    Record {
                        key,
                        value: record.value,
                        revision: Some(record.revision),
                    }
                });
                let records: Vec<Record> = records.collect();
                let more = records.len() == limit;
                Reply::new(Seen::Records { records, more })
            }
            write => panic!("{write} is no read"),
        }
    }
}

/// Converts a state machine reply to the client's reply.
fn reported(operation: &Operation, reply: &CommandReply, with_revision: bool) -> Reply {
    let is_done = reply.status == ReplyStatus::Ok;
    let seen = match operation {
        Operation::Delete { .. } => Seen::Deleted(u64::from(is_done)),
        Operation::CompareAndSwap { .. } => {
            Seen::Applied(reply.status != ReplyStatus::ConditionFalse)
        }
        Operation::Batch(changes) if matches!(changes[0], Change::Delete { .. }) => {
            let missing = reply.value.iter().filter(|status| **status != 0).count();
            Seen::Deleted((changes.len() - missing) as u64)
        }
        Operation::Write { .. } | Operation::Batch(_) => Seen::Done,
        _ => Seen::Number(std::str::from_utf8(&reply.value).unwrap().parse().unwrap()),
    };
    let reported = Reply::new(seen);
    if with_revision && reply.revision.get() != 0 {
        reported.at(reply.revision)
    } else {
        reported
    }
}

struct InFlight {
    call: CallId,
    operation: Operation,
    /// The answer once it is executed.
    reply: Option<Reply>,
}

struct Run {
    rng: Draws,
    scenario: Scenario,
    replica: Replica,
    in_flight: Vec<InFlight>,
    /// Writes that will still be executed after their clients gave up.
    late: Vec<Operation>,
    sent: Vec<SubBatch>,
    values: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut replica = Replica::new();
        let scenario = Scenario::new();
        replica.apply(&scenario);
        Self {
            rng: Draws::new(seed),
            scenario,
            replica,
            in_flight: Vec::new(),
            late: Vec::new(),
            sent: Vec::new(),
            values: 0,
        }
    }

    fn operation(&mut self) -> Operation {
        let key = format!("k{}", self.rng.below(3));
        self.values += 1;
        let value = format!("v{}", self.values);
        match self.rng.below(12) {
            0 | 1 => read(&key),
            2 | 3 => write(&key, &value),
            4 => delete(&key),
            5 => append(&key, &value),
            6 => Operation::Increment {
                key: own("n"),
                delta: i64::try_from(self.values).unwrap(),
            },
            7 => Operation::CompareAndSwap {
                key: own(&key),
                condition: if self.rng.chance(500) {
                    Condition::Absent
                } else {
                    Condition::Exists
                },
                value: self.rng.chance(800).then(|| own(&value)),
            },
            8 => Operation::Batch(vec![put("k0", &value), put("k1", &value)]),
            9 => {
                let gone = |key| Change::Delete { key: own(key) };
                Operation::Batch(vec![gone("k0"), gone("k1")])
            }
            10 => Operation::ReadMany {
                keys: vec![own("k0"), own("k1"), own("n")],
            },
            _ => Operation::Scan(Page {
                start: own("k"),
                end: self.rng.chance(500).then(|| own("l")),
                limit: self.rng.chance(500).then_some(2),
                reverse: self.rng.chance(300),
            }),
        }
    }

    fn step(&mut self) {
        match self.rng.below(3) {
            0 if self.in_flight.len() < 6 && self.scenario.history.calls().len() < CALLS => {
                let operation = self.operation();
                let call = self.scenario.ask(operation.clone());
                self.in_flight.push(InFlight {
                    call,
                    operation,
                    reply: None,
                });
            }
            1 => self.execute(),
            _ => self.end_one(),
        }
    }

    /// Executes some pending calls: reads directly, writes in an entry of several sub-batches.
    fn execute(&mut self) {
        let mut sub_batches = Vec::new();
        let mut owners = Vec::new();
        for place in 0..self.in_flight.len() {
            let in_flight = &mut self.in_flight[place];
            if in_flight.reply.is_some() || self.rng.chance(500) {
                continue;
            }
            if in_flight.operation.is_write() {
                let node = 1 + u16::try_from(self.rng.below(2)).unwrap();
                let operation = std::slice::from_ref(&in_flight.operation);
                sub_batches.push(self.scenario.log.sub_batch(node, operation));
                owners.push(Some(place));
            } else {
                in_flight.reply = Some(self.replica.answer(&in_flight.operation));
            }
        }
        if self.rng.chance(300) && !self.late.is_empty() {
            let operation = self.late.swap_remove(self.rng.index(self.late.len()));
            sub_batches.push(self.scenario.log.sub_batch(3, &[operation]));
            owners.push(None);
        }
        if self.rng.chance(200) && !self.sent.is_empty() {
            sub_batches.push(self.rng.pick(&self.sent).clone());
            owners.push(None);
        }
        if sub_batches.is_empty() {
            return;
        }
        self.sent.extend(sub_batches.iter().cloned());
        self.scenario.log.entry(sub_batches);
        let outcomes = self.replica.apply(&self.scenario);
        for (owner, outcome) in owners.into_iter().zip(outcomes) {
            let Some(place) = owner else {
                continue;
            };
            let SubBatchOutcome::Executed(replies) = outcome else {
                panic!("a new sub-batch is executed");
            };
            let with_revision = self.rng.chance(500);
            let in_flight = &mut self.in_flight[place];
            in_flight.reply = Some(reported(&in_flight.operation, &replies[0], with_revision));
        }
    }

    fn end_one(&mut self) {
        if self.in_flight.is_empty() {
            return;
        }
        let place = self.rng.index(self.in_flight.len());
        let ended = self.in_flight.swap_remove(place);
        let now = self.scenario.now();
        let history = &self.scenario.history;
        let outcome_kind = self.rng.below(10);
        match (ended.reply, outcome_kind) {
            (Some(reply), 1..) => history.ok(ended.call, now, reply),
            (Some(_), 0) => history.info(ended.call, now, "no reply"),
            (None, 0) => history.fail(ended.call, now, "no leader"),
            (None, 1) => {
                history.info(ended.call, now, "no reply");
                if ended.operation.is_write() {
                    self.late.push(ended.operation);
                }
            }
            (None, 2) => history.info(ended.call, now, "lost on the way"),
            (None, _) => self.in_flight.push(InFlight {
                reply: None,
                ..ended
            }),
        }
    }
}
