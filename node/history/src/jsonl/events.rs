//! Turns parsed lines into events.

use kelp_seams::Monotonic;
use kelp_state::{NodeId, Revision};
use serde_json::Value;

use super::lines::{
    ChangeLine, ConditionLine, Line, LineEvent, MarkName, OperationLine, SeenLine, StepLine,
};
use crate::call::{CallId, Mark, Moment, NemesisMark, Outcome, ProcessId};
use crate::operation::{Change, Condition, Operation, Page, Record, Reply, Seen, Step};
use crate::recorder::Event;
use crate::text::{self, TextError};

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
        LineEvent::Note { note } => Event::Noted(at, note),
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
        OperationLine::Redis { w, request } => Operation::Redis {
            workload: w,
            request: read_json(&request)?,
        },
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
        SeenLine::Reply(reply) => Seen::Redis(read_json(&reply)?),
        SeenLine::Txn(values) => {
            let values = values.map(|values| values.into_iter().map(value).collect());
            Seen::Transacted(values.transpose()?)
        }
    })
}

/// Refuses fractions, which might not be read again as they are written.
fn read_json(value: &Value) -> Result<String, TextError> {
    fn has_fraction(value: &Value) -> bool {
        match value {
            Value::Array(items) => items.iter().any(has_fraction),
            Value::Object(fields) => fields.values().any(has_fraction),
            other => other.is_f64(),
        }
    }
    if has_fraction(value) {
        return Err(TextError);
    }
    let mut text = value.to_string();
    text.shrink_to_fit();
    Ok(text)
}
