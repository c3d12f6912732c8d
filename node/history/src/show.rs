//! Formats requests, replies and calls for messages and the timeline.

use std::fmt;

use kelp_seams::Monotonic;
use kelp_state::{NodeId, Revision};

use super::call::{Call, Outcome};
use super::operation::{Change, Condition, Operation, Page, Reply, Seen, Step};
use super::text::{show, show_value};

/// Messages truncate lists to this many items.
const LIST_SHOWN_MAX: usize = 6;

/// Messages show this much of each end of a JSON text.
const END_BYTES_SHOWN: usize = 70;

impl fmt::Display for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Redis { workload, .. } => workload,
            other => other.kind(),
        })?;
        match self {
            Self::Read { key } | Self::Delete { key } => write!(formatter, " {}", show(key)),
            Self::StaleRead { key, age_millis } => {
                write!(formatter, " {} as of {age_millis} ms ago", show(key))
            }
            Self::ReadMany { keys } => list(formatter, keys.iter(), |key| show(key)),
            Self::Scan(page) => write!(formatter, " {page}"),
            Self::Write { key, value } => write!(formatter, " {} = {}", show(key), show(value)),
            Self::Lease { key, value, millis } => {
                write!(
                    formatter,
                    " {} = {} for {millis} ms",
                    show(key),
                    show(value)
                )
            }
            Self::Expire { key, millis } => {
                write!(formatter, " {} after ", show(key))?;
                match millis {
                    Some(millis) => write!(formatter, "{millis} ms"),
                    None => formatter.write_str("ever"),
                }
            }
            Self::CompareAndSwap {
                key,
                condition,
                value,
            } => {
                let value = show_value(value.as_deref());
                let condition = show_condition(condition);
                write!(formatter, " {} if {condition} = {value}", show(key))
            }
            Self::Increment { key, delta } => write!(formatter, " {} by {delta}", show(key)),
            Self::Append { key, value } => write!(formatter, " {} + {}", show(key), show(value)),
            Self::Batch(changes) => list(formatter, changes.iter(), ToString::to_string),
            Self::Transact { conditions, steps } => {
                list(formatter, conditions.iter(), |(key, condition)| {
                    format!("{} if {}", show(key), show_condition(condition))
                })?;
                formatter.write_str(":")?;
                list(formatter, steps.iter(), |step| match step {
                    Step::Read { key } => format!("read {}", show(key)),
                    Step::Change(change) => change.to_string(),
                })
            }
            Self::Redis { request, .. } => write!(formatter, " {}", abridged(request)),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { key, value } => write!(formatter, "{} = {}", show(key), show(value)),
            Self::Delete { key } => write!(formatter, "{} gone", show(key)),
        }
    }
}

fn show_condition(condition: &Condition) -> String {
    match condition {
        Condition::Exists => "it exists".to_owned(),
        Condition::Absent => "absent".to_owned(),
        Condition::Value(value) => format!("it is {}", show(value)),
        Condition::Revision(revision) => format!("at {}", place(*revision)),
    }
}

impl fmt::Display for Page {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = self
            .end
            .as_ref()
            .map_or("the end".to_owned(), |end| show(end));
        write!(formatter, "{} up to {end}", show(&self.start))?;
        if let Some(limit) = self.limit.filter(|limit| *limit != u32::MAX) {
            write!(formatter, ", at most {limit}")?;
        }
        if self.reverse {
            formatter.write_str(", in reverse")?;
        }
        Ok(())
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.seen)?;
        match self.revision {
            Some(revision) => write!(formatter, " at {}", place(revision)),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(value) => formatter.write_str(&show_value(value.as_deref())),
            Self::Values(values) => {
                write!(formatter, "{} values:", values.len())?;
                list(formatter, values.iter(), |value| {
                    show_value(value.as_deref())
                })
            }
            Self::Records { records, more } => {
                write!(formatter, "{} records:", records.len())?;
                list(formatter, records.iter(), |record| {
                    format!("{} = {}", show(&record.key), show(&record.value))
                })?;
                formatter.write_str(if *more { ", and more follow" } else { "" })
            }
            Self::Done => formatter.write_str("done"),
            Self::Applied(true) => formatter.write_str("applied"),
            Self::Applied(false) => formatter.write_str("condition false"),
            Self::Deleted(count) => write!(formatter, "{count} deleted"),
            Self::Number(number) => write!(formatter, "{number}"),
            Self::Redis(reply) => formatter.write_str(&abridged(reply)),
            Self::Transacted(None) => formatter.write_str("a condition was false"),
            Self::Transacted(Some(values)) => {
                formatter.write_str("done:")?;
                list(formatter, values.iter(), |value| {
                    show_value(value.as_deref())
                })
            }
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.id, self.process)?;
        if let Some(node) = self.node {
            write!(formatter, " at n{}", NodeId::get(node))?;
        }
        write!(formatter, ", {}", seconds(self.began.time))?;
        if let Some(end) = &self.end {
            write!(formatter, " to {}", seconds(end.at.time))?;
        }
        write!(formatter, ": {} -> ", self.operation)?;
        match self.end.as_ref().map(|end| &end.outcome) {
            Some(Outcome::Ok(reply)) => write!(formatter, "ok, {reply}"),
            Some(Outcome::Fail(reason)) => write!(formatter, "fail, {reason}"),
            Some(Outcome::Info(reason)) => write!(formatter, "unknown, {reason}"),
            None => formatter.write_str("no end"),
        }
    }
}

/// Leaves out the middle of a long text, because lists differ at their ends.
fn abridged(text: &str) -> String {
    if text.len() <= 2 * END_BYTES_SHOWN {
        return text.to_owned();
    }
    let start = &text[..text.floor_char_boundary(END_BYTES_SHOWN)];
    let end = &text[text.floor_char_boundary(text.len() - END_BYTES_SHOWN)..];
    format!("{start} ... {end}")
}

/// Formats a revision as `index.position`.
pub(super) fn place(revision: Revision) -> String {
    let number = revision.get();
    format!("{}.{}", number >> 16, number & 0xFFFF)
}

fn seconds(time: Monotonic) -> String {
    let micros = time.as_nanos() / 1_000;
    format!("{}.{:06} s", micros / 1_000_000, micros % 1_000_000)
}

/// The first items, and how many more there are.
fn list<T>(
    formatter: &mut fmt::Formatter<'_>,
    items: impl ExactSizeIterator<Item = T>,
    text: impl Fn(T) -> String,
) -> fmt::Result {
    let more = items.len().saturating_sub(LIST_SHOWN_MAX);
    for (place, item) in items.take(LIST_SHOWN_MAX).enumerate() {
        let comma = if place == 0 { "" } else { "," };
        write!(formatter, "{comma} {}", text(item))?;
    }
    if more > 0 {
        write!(formatter, ", {more} more")?;
    }
    Ok(())
}
