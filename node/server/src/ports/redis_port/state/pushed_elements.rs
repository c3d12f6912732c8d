//! The elements that a connection has just pushed, which its blocking commands are sure to find.
//!
//! No other client comes between the writes of one group of the lane. So a pop behind a push to its
//! key cannot block there, and later commands need not wait for its outcome.

use std::collections::BTreeMap;

use kelp_redis::arguments::{float, integer, is};
use kelp_redis::command::{Command, Group};
use kelp_state::KEY_BYTES_MAX;
use kelp_wire::RespArguments;

use crate::ports::connections::lane::footprint::Footprint;

/// Invariant: after the writes of `group` so far, each key of `by_key` has at least these elements, or
/// has another type. The size of a group limits their number.
/// Test: `only_a_push_that_must_succeed_and_is_not_undone_supplies_a_pop`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct PushedElements {
    /// Set by the first question, so that other connections keep no account.
    is_on: bool,
    group: Option<u64>,
    by_key: BTreeMap<Footprint, Elements>,
}

/// Elements of one type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ports::redis_port) struct Elements {
    kind: Group,
    count: usize,
}

impl PushedElements {
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// About its memory: the nodes of the map may be half empty.
    pub(crate) fn allocated(&self) -> usize {
        2 * self.by_key.len() * size_of::<(Footprint, Elements)>()
    }

    /// Records a write that has just joined `group`, or none.
    pub(crate) fn note_write(
        &mut self,
        group: Option<u64>,
        key: Footprint,
        added: Option<Elements>,
    ) {
        self.follow(group);
        let (Some(added), Some(_), Footprint::Key(_)) = (added, group, key) else {
            return self.forget(key);
        };
        let supply = self
            .by_key
            .entry(key)
            .or_insert(Elements { count: 0, ..added });
        // A member may be in the sorted set already, and XADD may trim.
        if supply.kind == Group::List && added.kind == Group::List {
            supply.count += added.count;
        } else {
            *supply = added;
        }
    }

    /// Records a write that may remove elements.
    #[inline]
    pub(crate) fn forget(&mut self, footprint: Footprint) {
        match footprint {
            _ if self.by_key.is_empty() => {}
            Footprint::Key(_) => drop(self.by_key.remove(&footprint)),
            Footprint::Everything => self.by_key.clear(),
        }
    }

    /// Records a blocking command that has just joined `group`, or none, and may take up to
    /// `wanted` from each of `keys`. Returns whether it cannot block.
    pub(crate) fn take(
        &mut self,
        group: Option<u64>,
        keys: impl Iterator<Item = Footprint>,
        wanted: Elements,
    ) -> bool {
        self.is_on = true;
        self.follow(group);
        let mut is_supplied = false;
        for key in keys {
            let Some(supply) = self.by_key.remove(&key) else {
                continue;
            };
            if supply.kind == wanted.kind {
                is_supplied = true;
                if let count @ 1.. = supply.count.saturating_sub(wanted.count) {
                    self.by_key.insert(key, Elements { count, ..supply });
                }
            }
        }
        is_supplied
    }

    fn follow(&mut self, group: Option<u64>) {
        if std::mem::replace(&mut self.group, group) != group {
            self.by_key.clear();
        }
    }
}

impl Elements {
    pub(crate) fn new(kind: Group, count: usize) -> Self {
        Self { kind, count }
    }

    /// What a command surely adds to its key, unless that has another type. The arity was checked.
    pub(crate) fn of(command: &Command, arguments: RespArguments<'_>) -> Option<Self> {
        let count = match command.name {
            "lpush" | "rpush" => arguments.len() - 2,
            "zadd" => {
                let has_only_scores = arguments
                    .from(2)
                    .step_by(2)
                    .all(|score| float(score).is_ok());
                usize::from(has_only_scores && arguments.len().is_multiple_of(2))
            }
            "xadd" => usize::from(adds_newest_entry(arguments)),
            _ => 0,
        };
        let is_valid_key = (1..=KEY_BYTES_MAX).contains(&arguments.get(1)?.len());
        (count > 0 && is_valid_key).then_some(Self::new(command.group, count))
    }
}

/// Whether it is `XADD key [MAXLEN [~ | =] count] * field value...`, with a count above 0.
fn adds_newest_entry(arguments: RespArguments<'_>) -> bool {
    let word = |at: usize| arguments.get(at).unwrap_or_default();
    let mut id_at = 2;
    if is(word(2), "maxlen") {
        id_at = if matches!(word(3), b"~" | b"=") { 5 } else { 4 };
        if !integer(word(id_at - 1)).is_ok_and(|count| count > 0) {
            return false;
        }
    }
    let rest = arguments.len().saturating_sub(id_at + 1);
    word(id_at) == b"*" && rest > 0 && rest.is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use kelp_wire::{RespLimits, RespParser, RespStep};

    use super::*;

    /// Runs writes and pops of one element in group 1; `|` starts the next group. Returns a `+` for
    /// each pop that cannot block, and a `-` for each other.
    fn supplied(lines: &str) -> String {
        let (mut supplies, mut group, mut marks) = (PushedElements::default(), 1, String::new());
        for line in lines.split("; ") {
            let (input, mut parser) = (format!("{line}\r\n"), RespParser::new(RespLimits::NODE));
            let Ok(RespStep::Command { arguments, .. }) = parser.parse(input.as_bytes()) else {
                panic!("{line}");
            };
            let Some(command) = Command::find(arguments.get(0).unwrap()) else {
                group += 1;
                continue;
            };
            let mut keys = arguments.from(1).map(|key| Footprint::of_key(0, key));
            if command.has(kelp_redis::table::Flag::Blocking) {
                let is_supplied = supplies.take(Some(group), keys, Elements::new(command.group, 1));
                marks.push(if is_supplied { '+' } else { '-' });
            } else {
                let key = keys.next().unwrap_or(Footprint::Everything);
                supplies.note_write(Some(group), key, Elements::of(command, arguments));
            }
        }
        marks
    }

    #[test]
    fn only_a_push_that_must_succeed_and_is_not_undone_supplies_a_pop() {
        for (lines, expected) in [
            (
                "rpush q a b; lpush q c; blpop q; brpop q; blpop q; blpop q",
                "+++-",
            ),
            ("rpush q a; hset h f v; blpop other q; blpop q", "+-"),
            ("rpush q a; |; blpop q", "-"),
            ("rpush q a; ltrim q 1 0; blpop q", "-"),
            ("rpush q a; flushdb; blpop q", "-"),
            ("rpush q a; bzpopmin q; blpop q", "--"),
            ("rpushx q a; blpop q", "-"),
            ("zadd z 1 a 2 a; zadd z 3 a; bzpopmin z; bzpopmin z", "+-"),
            ("zadd z xx 1 a; bzpopmin z; zadd z nan a; bzpopmin z", "--"),
            ("zadd z 1 a 2; bzpopmin z", "-"),
            (
                "xadd s * f v; xreadgroup s; xadd s maxlen ~ 9 * f v; xreadgroup s",
                "++",
            ),
            (
                "xadd s maxlen 0 * f v; xreadgroup s; xadd s 1-1 f v; xreadgroup s",
                "--",
            ),
            (
                "xadd s * f v g; xreadgroup s; xadd s nomkstream * f v; xreadgroup s",
                "--",
            ),
        ] {
            assert_eq!(supplied(lines), expected, "{lines}");
        }
    }
}
