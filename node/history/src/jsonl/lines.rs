//! The serde types of the lines. Field names are short, as in similar history formats.

use bytes::Bytes;
use kelp_seams::Monotonic;
use kelp_state::{NodeId, Revision};
use serde::{Deserialize, Serialize};

use crate::call::{CallId, Mark, Moment, NemesisMark, Outcome, ProcessId};
use crate::operation::{Change, Condition, Operation, Page, Record, Reply, Seen, Step};
use crate::recorder::Event;
use crate::text::{self, TextError};

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) history: u32,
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
    k: String,
    v: Option<String>,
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
}

#[derive(Serialize, Deserialize)]
pub(super) struct RecordLine {
    k: String,
    v: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rev: Option<u64>,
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
        }
    }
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

pub(super) fn read(line: Line) -> Result<Event, TextError> {
    let at = Moment {
        event: line.i,
        time: Monotonic::from_nanos(line.t),
    };
    let ended = |call, outcome| Event::Ended {
        at,
        call: CallId::new(call),
        outcome,
    };
    Ok(match line.what {
        LineEvent::Invoke { p, node, operation } => Event::Began {
            at,
            process: ProcessId::new(p),
            node: node.map(NodeId::new),
            operation: read_operation(operation)?,
        },
        LineEvent::Ok { call, rev, seen } => {
            let seen = read_seen(seen)?;
            let revision = rev.map(Revision::new);
            ended(call, Outcome::Ok(Reply { seen, revision }))
        }
        LineEvent::Fail { call, why } => ended(call, Outcome::Fail(why)),
        LineEvent::Info { call, why } => ended(call, Outcome::Info(why)),
        LineEvent::Nemesis { mark, text } => Event::Marked(NemesisMark {
            at,
            text,
            mark: match mark {
                MarkName::Begun => Mark::Begun,
                MarkName::Ended => Mark::Ended,
                MarkName::Done => Mark::Done,
                MarkName::Skipped => Mark::Skipped,
            },
        }),
    })
}

fn read_operation(line: OperationLine) -> Result<Operation, TextError> {
    let bytes = |text: String| text::decode(&text);
    Ok(match line {
        OperationLine::Read { k } => Operation::Read { key: bytes(k)? },
        OperationLine::StaleRead { k, ms } => Operation::StaleRead {
            key: bytes(k)?,
            age_millis: ms,
        },
        OperationLine::ReadMany { ks } => Operation::ReadMany {
            keys: ks.into_iter().map(bytes).collect::<Result<_, _>>()?,
        },
        OperationLine::Scan {
            from,
            to,
            limit,
            reverse,
        } => Operation::Scan(Page {
            start: bytes(from)?,
            end: to.map(bytes).transpose()?,
            limit,
            reverse,
        }),
        OperationLine::Write { k, v } => Operation::Write {
            key: bytes(k)?,
            value: bytes(v)?,
        },
        OperationLine::Lease { k, v, ms } => Operation::Lease {
            key: bytes(k)?,
            value: bytes(v)?,
            millis: ms,
        },
        OperationLine::Expire { k, ms } => Operation::Expire {
            key: bytes(k)?,
            millis: ms,
        },
        OperationLine::Delete { k } => Operation::Delete { key: bytes(k)? },
        OperationLine::Cas { k, condition, v } => Operation::CompareAndSwap {
            key: bytes(k)?,
            condition: read_condition(condition)?,
            value: v.map(bytes).transpose()?,
        },
        OperationLine::Incr { k, by } => Operation::Increment {
            key: bytes(k)?,
            delta: by,
        },
        OperationLine::Append { k, v } => Operation::Append {
            key: bytes(k)?,
            value: bytes(v)?,
        },
        OperationLine::Batch { parts } => {
            let parts = parts.into_iter().map(read_change);
            Operation::Batch(parts.collect::<Result<_, _>>()?)
        }
        OperationLine::Txn { conditions, then } => Operation::Transact {
            conditions: conditions
                .into_iter()
                .map(|(key, condition)| Ok((bytes(key)?, read_condition(condition)?)))
                .collect::<Result<_, TextError>>()?,
            steps: then
                .into_iter()
                .map(|step| {
                    Ok(match step {
                        StepLine::Read(key) => Step::Read { key: bytes(key)? },
                        StepLine::Change(change) => Step::Change(read_change(change)?),
                    })
                })
                .collect::<Result<_, TextError>>()?,
        },
    })
}

fn read_condition(line: ConditionLine) -> Result<Condition, TextError> {
    Ok(match line {
        ConditionLine::Exists => Condition::Exists,
        ConditionLine::Absent => Condition::Absent,
        ConditionLine::Value(value) => Condition::Value(text::decode(&value)?),
        ConditionLine::Revision(revision) => Condition::Revision(Revision::new(revision)),
    })
}

fn read_change(line: ChangeLine) -> Result<Change, TextError> {
    let key = text::decode(&line.k)?;
    Ok(match line.v {
        Some(value) => Change::Put {
            key,
            value: text::decode(&value)?,
        },
        None => Change::Delete { key },
    })
}

fn read_seen(line: SeenLine) -> Result<Seen, TextError> {
    let value = |value: Option<String>| value.as_deref().map(text::decode).transpose();
    Ok(match line {
        SeenLine::Value(found) => Seen::Value(value(found)?),
        SeenLine::Values(found) => {
            Seen::Values(found.into_iter().map(value).collect::<Result<_, _>>()?)
        }
        SeenLine::Records { list, more } => {
            let records = list.into_iter().map(|line| {
                Ok(Record {
                    key: text::decode(&line.k)?,
                    value: text::decode(&line.v)?,
                    revision: line.rev.map(Revision::new),
                })
            });
            Seen::Records {
                records: records.collect::<Result<_, _>>()?,
                more,
            }
        }
        SeenLine::Done(_) => Seen::Done,
        SeenLine::Applied(applied) => Seen::Applied(applied),
        SeenLine::Deleted(count) => Seen::Deleted(count),
        SeenLine::Number(number) => Seen::Number(number),
        SeenLine::Txn(values) => {
            let values = values.map(|values| values.into_iter().map(value).collect());
            Seen::Transacted(values.transpose()?)
        }
    })
}
