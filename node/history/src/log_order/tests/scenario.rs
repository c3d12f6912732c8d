//! Builds a history and a log step by step.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_seams::Monotonic;
use kelp_state::{
    BatchBuilder, BatchNumber, Boot, Entry, Expiry, LogIndex, NodeId, Revision, StampMillis,
    SubBatch, SubBatchBuilder, SubBatchId, Term, TransactionBuilder,
};

use crate::log_order::{LogOrderReport, LoggedEntry, check_log_order};
use crate::{Anomaly, CallId, Change, History, Operation, ProcessId, Refused, Reply, Seen, Step};

pub(super) fn own(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn read(key: &str) -> Operation {
    Operation::Read { key: own(key) }
}

pub(super) fn write(key: &str, value: &str) -> Operation {
    Operation::Write {
        key: own(key),
        value: own(value),
    }
}

pub(super) fn delete(key: &str) -> Operation {
    Operation::Delete { key: own(key) }
}

pub(super) fn append(key: &str, value: &str) -> Operation {
    Operation::Append {
        key: own(key),
        value: own(value),
    }
}

pub(super) fn put(key: &str, value: &str) -> Change {
    Change::Put {
        key: own(key),
        value: own(value),
    }
}

pub(super) fn value(text: &str) -> Reply {
    Reply::new(Seen::Value(Some(own(text))))
}

pub(super) fn nothing() -> Reply {
    Reply::new(Seen::Value(None))
}

pub(super) fn done() -> Reply {
    Reply::new(Seen::Done)
}

/// The log command for an operation.
pub(super) fn command(operation: &Operation) -> kelp_state::Command {
    let operation = match operation.clone() {
        Operation::Lease { key, value, millis } => kelp_state::Operation::Put {
            key,
            value,
            expiry: Expiry::After(millis),
        },
        Operation::Expire { key, millis } => kelp_state::Operation::Expire {
            key,
            expiry: millis.map_or(Expiry::Never, Expiry::After),
        },
        Operation::Write { key, value } => kelp_state::Operation::put(key, value),
        Operation::Delete { key } => kelp_state::Operation::Delete { key },
        Operation::CompareAndSwap {
            key,
            condition,
            value,
        } => kelp_state::Operation::CompareAndSwap {
            key,
            condition,
            value,
            expiry: Expiry::Never,
        },
        Operation::Increment { key, delta } => kelp_state::Operation::Increment {
            key,
            delta,
            expiry: Expiry::Never,
        },
        Operation::Append { key, value } => kelp_state::Operation::Append { key, value },
        Operation::Batch(changes) => {
            let mut batch = BatchBuilder::new();
            for change in changes {
                match change {
                    Change::Put { key, value } => {
                        batch.put(&key, &value, Expiry::Never).unwrap();
                    }
                    Change::Delete { key } => batch.delete(&key).unwrap(),
                }
            }
            kelp_state::Operation::Batch(batch.finish().unwrap())
        }
        Operation::Transact { conditions, steps } => {
            let mut transaction = TransactionBuilder::new();
            for (key, condition) in conditions {
                transaction.compare(&key, &condition.borrow()).unwrap();
            }
            for step in steps {
                let step = match step {
                    Step::Read { key } => kelp_state::Operation::Get { key },
                    Step::Change(Change::Put { key, value }) => {
                        kelp_state::Operation::put(key, value)
                    }
                    Step::Change(Change::Delete { key }) => kelp_state::Operation::Delete { key },
                };
                transaction.then(&step.borrow()).unwrap();
            }
            kelp_state::Operation::Transaction(transaction.finish())
        }
        read => panic!("{read} is not logged"),
    };
    operation.command(0)
}

/// A log builder.
#[derive(Default)]
pub(super) struct Log {
    pub(super) entries: Vec<LoggedEntry>,
    /// The timestamp for the next entries.
    pub(super) time: u64,
    batches: BTreeMap<u16, u64>,
}

impl Log {
    /// A log with nothing but its first entry, which changes nothing.
    pub(super) fn new() -> Self {
        let mut log = Self::default();
        log.push(Bytes::from_static(&[0x40]));
        log
    }

    /// The next sub-batch of a node.
    pub(super) fn sub_batch(&mut self, node: u16, operations: &[Operation]) -> SubBatch {
        let batch = self.batches.entry(node).or_default();
        *batch += 1;
        let mut builder = SubBatchBuilder::new();
        for operation in operations {
            builder.append(&command(operation)).unwrap();
        }
        let id = SubBatchId {
            node: NodeId::new(node),
            boot: Boot::new(1),
            batch: BatchNumber::new(*batch),
        };
        builder.take(id, BatchNumber::FIRST)
    }

    /// Adds an entry and returns the revision of its first command.
    pub(super) fn entry(&mut self, sub_batches: Vec<SubBatch>) -> Revision {
        let entry = Entry {
            stamp: StampMillis::new(self.time),
            sub_batches,
        };
        self.push(entry.encode());
        Revision::new((self.entries.len() as u64 - 1) << 16)
    }

    fn push(&mut self, payload: Bytes) {
        self.entries.push(LoggedEntry {
            index: LogIndex::new(self.entries.len() as u64),
            term: Term::new(1),
            payload,
        });
    }
}

pub(super) struct Scenario {
    pub(super) history: History,
    pub(super) log: Log,
    time: u64,
}

impl Scenario {
    pub(super) fn new() -> Self {
        Self {
            history: History::new(),
            log: Log::new(),
            time: 0,
        }
    }

    pub(super) fn now(&mut self) -> Monotonic {
        self.time += 1_000_000;
        Monotonic::from_nanos(self.time)
    }

    /// Starts a call.
    pub(super) fn ask(&mut self, operation: Operation) -> CallId {
        let now = self.now();
        self.history.invoke(now, ProcessId::new(0), None, operation)
    }

    /// Logs the write in an entry of its own.
    pub(super) fn log(&mut self, operation: &Operation) -> Revision {
        let sub_batch = self.log.sub_batch(1, std::slice::from_ref(operation));
        self.log.entry(vec![sub_batch])
    }

    pub(super) fn reported(&mut self, call: CallId, reply: Reply) {
        let now = self.now();
        self.history.ok(call, now, reply);
    }

    /// A correct write: invoked, logged and acknowledged with its revision.
    pub(super) fn write(&mut self, key: &str, value: &str) -> Revision {
        let operation = write(key, value);
        let call = self.ask(operation.clone());
        let at = self.log(&operation);
        self.reported(call, done().at(at));
        at
    }

    /// A correct delete.
    pub(super) fn delete(&mut self, key: &str) -> Revision {
        let call = self.ask(delete(key));
        let at = self.log(&delete(key));
        self.reported(call, Reply::new(Seen::Deleted(1)).at(at));
        at
    }

    /// A request immediately followed by its reply.
    pub(super) fn exchange(&mut self, operation: Operation, reply: Reply) -> CallId {
        let call = self.ask(operation);
        self.reported(call, reply);
        call
    }

    pub(super) fn fails(&mut self, operation: Operation) -> CallId {
        let call = self.ask(operation);
        let now = self.now();
        self.history.fail(call, now, "no leader");
        call
    }

    pub(super) fn is_unknown(&mut self, operation: Operation) -> CallId {
        let call = self.ask(operation);
        let now = self.now();
        self.history.info(call, now, "no reply");
        call
    }

    pub(super) fn check(&self) -> Result<LogOrderReport, Refused> {
        check_log_order(&self.history, self.log.entries.clone())
    }

    /// Asserts that the check fails with this anomaly and call, and that it mentions `words`.
    pub(super) fn refused(&self, anomaly: Anomaly, call: Option<CallId>, words: &str) {
        let refused = self.check().unwrap_err();
        assert_eq!(refused.anomaly, anomaly, "{refused}");
        assert_eq!(refused.call, call, "{refused}");
        assert!(refused.reason.contains(words), "{refused}");
        if call.is_some() {
            assert!(refused.neighbours[0].starts_with("refused: #"), "{refused}");
        }
    }

    pub(super) fn holds(&self) -> LogOrderReport {
        self.check()
            .unwrap_or_else(|refused| panic!("{refused}\n{}", self.history.to_jsonl()))
    }
}
