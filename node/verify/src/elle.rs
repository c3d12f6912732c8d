//! Histories as Jepsen's operation maps in EDN, one file for each run of `elle-cli`.
//!
//! Knossos and Jepsen's checkers take one register, counter or set at a time, so each has a file.
//! What a model cannot express is made weaker, never stronger: the export of a valid history is valid.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use kelp_history::{Call, Condition, History, Operation, Seen};
use kelp_workloads::{ListResult, ListStep};

/// One call in the terms of a model.
struct Mapped<'a> {
    call: &'a Call,
    function: &'static str,
    /// The value of the invocation, and of a completion without a reply.
    asked: String,
    /// The value of the reply; `None` if that says that nothing was done.
    returned: Option<String>,
}

/// Passes the name and the text of each file to `save`, until that fails.
pub fn export<E>(
    history: &History,
    mut save: impl FnMut(&str, &str) -> Result<(), E>,
) -> Result<(), E> {
    history.with_calls(|calls| {
        let mut files: BTreeMap<String, Vec<Mapped<'_>>> = BTreeMap::new();
        for (name, mapped) in calls.iter().filter_map(map) {
            files.entry(name).or_default().push(mapped);
        }
        files
            .iter()
            .try_for_each(|(name, calls)| save(&format!("{name}.edn"), &edn(calls)))
    })
}

/// The file of a call, and its form there.
fn map(call: &Call) -> Option<(String, Mapped<'_>)> {
    let seen = call.reply().map(|reply| &reply.seen);
    let of_key = |model: &str, key: &Bytes| {
        let number = std::str::from_utf8(key).ok()?.split('/').nth(1)?;
        Some(format!("{model}-{:05}", number.parse::<u32>().ok()?))
    };
    let write = |function, value: String| (function, value.clone(), Some(value));
    let read = |value: Option<String>| ("read", "nil".to_owned(), value);
    let (file, (function, asked, returned)) = match (call.operation.workload()?, &call.operation) {
        ("register", Operation::Read { key }) => {
            (of_key("cas-register", key)?, read(value(seen).map(text)))
        }
        ("register", Operation::Write { key, value }) => (
            of_key("cas-register", key)?,
            write("write", text(Some(value))),
        ),
        ("register", Operation::Delete { key }) => {
            (of_key("cas-register", key)?, write("write", text(None)))
        }
        (
            "register",
            Operation::CompareAndSwap {
                key,
                condition,
                value,
            },
        ) => {
            let (function, asked, returned) = match condition {
                Condition::Absent => write("cas", format!("[nil {}]", text(value.as_ref()))),
                _ => write("write", text(value.as_ref())),
            };
            let is_applied = seen != Some(&Seen::Applied(false));
            (
                of_key("cas-register", key)?,
                (function, asked, returned.filter(|_| is_applied)),
            )
        }
        ("counter", Operation::Read { key }) => {
            (of_key("counter", key)?, read(value(seen).map(integer)))
        }
        ("counter", Operation::Increment { key, delta }) => {
            (of_key("counter", key)?, write("add", delta.to_string()))
        }
        ("set", Operation::Write { key, .. }) => {
            (of_key("set", key)?, write("add", text(Some(key))))
        }
        // The model takes the last read as final, so only the scans of a whole set count.
        ("set", Operation::Scan(page))
            if page.start.ends_with(b"/") && page.end.as_ref()?.len() == page.start.len() =>
        {
            let Seen::Records {
                records,
                more: false,
            } = seen?
            else {
                return None;
            };
            let elements = records.iter().map(|record| text(Some(&record.key)));
            (
                of_key("set", &page.start)?,
                read(Some(format!("#{{{}}}", spaced(elements)))),
            )
        }
        ("bank", Operation::ReadMany { .. }) => {
            let Seen::Values(values) = seen? else {
                return None;
            };
            let balances = values
                .iter()
                .enumerate()
                .map(|(account, value)| format!("{account} {}", integer(value.as_ref())));
            (
                "bank".to_owned(),
                read(Some(format!("{{{}}}", spaced(balances)))),
            )
        }
        ("redis-lists", Operation::Redis { request, .. }) => {
            let steps: Vec<ListStep> = serde_json::from_str(request).ok()?;
            let results: Vec<ListResult> = match seen {
                Some(Seen::Redis(reply)) => serde_json::from_str(reply).ok()?,
                _ => Vec::new(),
            };
            (
                "list-append".to_owned(),
                (
                    "txn",
                    transaction(&steps, &[]),
                    Some(transaction(&steps, &results)),
                ),
            )
        }
        _ => return None,
    };
    Some((
        file,
        Mapped {
            call,
            function,
            asked,
            returned,
        },
    ))
}

#[expect(
    clippy::option_option,
    reason = "a read may have no reply, and a reply no value"
)]
fn value(seen: Option<&Seen>) -> Option<Option<&Bytes>> {
    match seen {
        Some(Seen::Value(value)) => Some(value.as_ref()),
        _ => None,
    }
}

fn transaction(steps: &[ListStep], results: &[ListResult]) -> String {
    let step = |(place, (list, element)): (usize, &ListStep)| match (element, results.get(place)) {
        (Some(element), _) => format!("[:append {list} {element}]"),
        (None, Some(ListResult::Elements(read))) => {
            format!("[:r {list} [{}]]", spaced(read.iter().map(i64::to_string)))
        }
        (None, _) => format!("[:r {list} nil]"),
    };
    format!("[{}]", spaced(steps.iter().enumerate().map(step)))
}

/// A string of EDN in which different bytes stay different.
fn text(value: Option<&Bytes>) -> String {
    let quoted = |value: &Bytes| {
        value
            .escape_ascii()
            .to_string()
            .replace('\\', "\\\\")
            .replace('"', "\\\"")
    };
    value.map_or_else(
        || "nil".to_owned(),
        |value| format!("\"{}\"", quoted(value)),
    )
}

/// An absent key counts as 0. A value that is no number stays text, which no model accepts.
fn integer(value: Option<&Bytes>) -> String {
    let number = value.map_or(Some(0), |value| {
        std::str::from_utf8(value).ok()?.parse::<i64>().ok()
    });
    number.map_or_else(|| text(value), |number| number.to_string())
}

fn spaced(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(" ")
}

/// One line for each invocation and completion, in the order of the history.
fn edn(calls: &[Mapped<'_>]) -> String {
    let mut events = Vec::new();
    for mapped in calls {
        events.push((mapped.call.began, mapped, "invoke", &mapped.asked));
        // A call without an end is open for ever in Jepsen too.
        if let Some(end) = &mapped.call.end {
            let (kind, value) = match (mapped.call.reply(), &mapped.returned) {
                (Some(_), Some(returned)) => ("ok", returned),
                (Some(_), None) => ("fail", &mapped.asked),
                (None, _) => (end.outcome.kind(), &mapped.asked),
            };
            events.push((end.at, mapped, kind, value));
        }
    }
    events.sort_by_key(|(at, ..)| at.event);
    let mut text = String::new();
    for (index, (at, Mapped { call, function, .. }, kind, value)) in events.into_iter().enumerate()
    {
        let (time, process) = (at.time.as_nanos(), call.process.get());
        writeln!(text, "{{:index {index}, :time {time}, :process {process}, :type :{kind}, :f :{function}, :value {value}}}")
            .expect("a string takes all writes");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_model_gets_the_operations_that_it_knows() {
        let history = History::from_jsonl(include_str!("../testdata/v1/models.jsonl")).unwrap();
        let mut all = String::new();
        export(&history, |name, text| write!(all, "; {name}\n{text}")).unwrap();
        assert_eq!(all, include_str!("../testdata/v1/models.edn"));
    }
}
