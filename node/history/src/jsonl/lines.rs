//! The serde types of the lines. Field names are short, as in similar history formats.

use bytes::Bytes;
use kelp_state::Revision;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::note::Note;
use crate::operation::{Change, Condition, Operation, Record, Seen, Step};
use crate::text;

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) history: u32,
}

/// The last line.
#[derive(Serialize, Deserialize)]
pub(super) struct Trailer {
    /// The checksum of all earlier lines, in hexadecimal.
    pub(super) end: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Line {
    /// The event number.
    pub(super) i: u64,
    /// Nanoseconds since the start of the run.
    pub(super) t: u64,
    #[serde(flatten)]
    pub(super) what: LineEvent,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum LineEvent {
    Invoke {
        p: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<u16>,
        #[serde(flatten)]
        operation: OperationLine,
    },
    Ok {
        call: usize,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rev: Option<u64>,
        #[serde(flatten)]
        seen: SeenLine,
    },
    Fail {
        call: usize,
        why: String,
    },
    Info {
        call: usize,
        why: String,
    },
    Nemesis {
        mark: MarkName,
        text: String,
    },
    Note {
        note: Note,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MarkName {
    Begun,
    Ended,
    Done,
    Skipped,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "snake_case")]
pub(super) enum OperationLine {
    Read {
        k: String,
    },
    StaleRead {
        k: String,
        ms: u64,
    },
    ReadMany {
        ks: Vec<String>,
    },
    Scan {
        from: String,
        to: Option<String>,
        limit: Option<u32>,
        #[serde(default)]
        reverse: bool,
    },
    Write {
        k: String,
        v: String,
    },
    Lease {
        k: String,
        v: String,
        ms: u64,
    },
    Expire {
        k: String,
        ms: Option<u64>,
    },
    Delete {
        k: String,
    },
    Cas {
        k: String,
        #[serde(rename = "if")]
        condition: ConditionLine,
        v: Option<String>,
    },
    Incr {
        k: String,
        by: i64,
    },
    Append {
        k: String,
        v: String,
    },
    Batch {
        parts: Vec<ChangeLine>,
    },
    Txn {
        #[serde(rename = "if")]
        conditions: Vec<(String, ConditionLine)>,
        then: Vec<StepLine>,
    },
    Redis {
        w: String,
        request: Value,
    },
}

/// A read of a key, or a change.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum StepLine {
    Read(String),
    Change(ChangeLine),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ConditionLine {
    Exists,
    Absent,
    Value(String),
    Revision(u64),
}

/// A put of `v`, or a delete.
#[derive(Serialize, Deserialize)]
pub(super) struct ChangeLine {
    pub(super) k: String,
    pub(super) v: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SeenLine {
    Value(Option<String>),
    Values(Vec<Option<String>>),
    Records { list: Vec<RecordLine>, more: bool },
    Done(bool),
    Applied(bool),
    Deleted(u64),
    Number(i64),
    Txn(Option<Vec<Option<String>>>),
    Reply(Value),
}

#[derive(Serialize, Deserialize)]
pub(super) struct RecordLine {
    pub(super) k: String,
    pub(super) v: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rev: Option<u64>,
}

impl From<&Operation> for OperationLine {
    fn from(operation: &Operation) -> Self {
        let text = |bytes: &Bytes| text::encode(bytes);
        match operation {
            Operation::Read { key } => Self::Read { k: text(key) },
            Operation::StaleRead { key, age_millis } => Self::StaleRead {
                k: text(key),
                ms: *age_millis,
            },
            Operation::ReadMany { keys } => Self::ReadMany {
                ks: keys.iter().map(text).collect(),
            },
            Operation::Scan(page) => Self::Scan {
                from: text(&page.start),
                to: page.end.as_ref().map(text),
                limit: page.limit,
                reverse: page.reverse,
            },
            Operation::Write { key, value } => Self::Write {
                k: text(key),
                v: text(value),
            },
            Operation::Lease { key, value, millis } => Self::Lease {
                k: text(key),
                v: text(value),
                ms: *millis,
            },
            Operation::Expire { key, millis } => Self::Expire {
                k: text(key),
                ms: *millis,
            },
            Operation::Delete { key } => Self::Delete { k: text(key) },
            Operation::CompareAndSwap {
                key,
                condition,
                value,
            } => Self::Cas {
                k: text(key),
                condition: condition.into(),
                v: value.as_ref().map(text),
            },
            Operation::Increment { key, delta } => Self::Incr {
                k: text(key),
                by: *delta,
            },
            Operation::Append { key, value } => Self::Append {
                k: text(key),
                v: text(value),
            },
            Operation::Batch(changes) => Self::Batch {
                parts: changes.iter().map(ChangeLine::from).collect(),
            },
            Operation::Transact { conditions, steps } => Self::Txn {
                conditions: conditions
                    .iter()
                    .map(|(key, condition)| (text(key), condition.into()))
                    .collect(),
                then: steps
                    .iter()
                    .map(|step| match step {
                        Step::Read { key } => StepLine::Read(text(key)),
                        Step::Change(change) => StepLine::Change(change.into()),
                    })
                    .collect(),
            },
            Operation::Redis { workload, request } => Self::Redis {
                w: workload.clone(),
                request: json(request),
            },
        }
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("workloads record JSON")
}

impl From<&Condition> for ConditionLine {
    fn from(condition: &Condition) -> Self {
        match condition {
            Condition::Exists => Self::Exists,
            Condition::Absent => Self::Absent,
            Condition::Value(value) => Self::Value(text::encode(value)),
            Condition::Revision(revision) => Self::Revision(revision.get()),
        }
    }
}

impl From<&Change> for ChangeLine {
    fn from(change: &Change) -> Self {
        match change {
            Change::Put { key, value } => Self {
                k: text::encode(key),
                v: Some(text::encode(value)),
            },
            Change::Delete { key } => Self {
                k: text::encode(key),
                v: None,
            },
        }
    }
}

impl From<&Seen> for SeenLine {
    fn from(seen: &Seen) -> Self {
        let value = |value: &Option<Bytes>| value.as_deref().map(text::encode);
        match seen {
            Seen::Value(found) => Self::Value(value(found)),
            Seen::Values(found) => Self::Values(found.iter().map(value).collect()),
            Seen::Records { records, more } => Self::Records {
                list: records.iter().map(RecordLine::from).collect(),
                more: *more,
            },
            Seen::Done => Self::Done(true),
            Seen::Applied(applied) => Self::Applied(*applied),
            Seen::Deleted(count) => Self::Deleted(*count),
            Seen::Number(number) => Self::Number(*number),
            Seen::Redis(reply) => Self::Reply(json(reply)),
            Seen::Transacted(values) => Self::Txn(
                values
                    .as_ref()
                    .map(|values| values.iter().map(value).collect()),
            ),
        }
    }
}

impl From<&Record> for RecordLine {
    fn from(record: &Record) -> Self {
        Self {
            k: text::encode(&record.key),
            v: text::encode(&record.value),
            rev: record.revision.map(Revision::get),
        }
    }
}
