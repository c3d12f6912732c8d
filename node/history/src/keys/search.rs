//! The linearization search of Wing and Gong, with Lowe's memoization.
//!
//! Start and end events form a list in real-time order. Any call that starts before the first end
//! may be linearized next. If its reply is possible, both its events are unlinked and the search
//! restarts at the head. Reaching an end event means that its call was not linearized in time, so
//! the search backtracks. Each state (set of linearized calls, value) is visited only once.
//!
//! Calls of unknown outcome have no end in the list. The order is complete when all ends are gone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::project::KeyCall;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) outcome: Outcome,
    /// Choices that were tried.
    pub(super) steps: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Linearizable,
    Stuck(Stuck),
    /// There were more steps than allowed.
    GivenUp,
}

/// The longest linearization found, and why it cannot be extended. Calls are given by index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stuck {
    pub(super) order: Vec<usize>,
    /// The key's value after `order`.
    pub(super) value: Option<Bytes>,
    /// The call whose end comes before anything that could follow.
    pub(super) refused: usize,
    /// The calls that real time allows next, but whose replies do not match.
    pub(super) pending: Vec<usize>,
}

/// Searches for an order of all calls with an end.
pub(super) fn search(calls: &[KeyCall], steps_max: u64) -> Found {
    let mut search = Search::new(calls);
    let outcome = search.run(steps_max);
    Found {
        outcome,
        steps: search.steps,
    }
}

/// The sentinel node before the first event.
const HEAD: usize = 0;

/// An event of the list: a call begins or ends.
#[derive(Clone, Copy, Debug)]
struct Node {
    call: usize,
    is_end: bool,
    before: usize,
    after: usize,
}

struct Search<'a> {
    calls: &'a [KeyCall],
    /// A circular list; the first node is the sentinel.
    nodes: Vec<Node>,
    /// Where each call begins and ends in the list.
    begins: Vec<usize>,
    ends: Vec<Option<usize>>,
    ends_left: usize,
    values: Values,
    value: u32,
    taken: Vec<u64>,
    /// Calls in their order, and the value before each.
    order: Vec<(usize, u32)>,
    /// Hashes of the visited states. At 128 bits, collisions are negligible.
    tried: BTreeSet<u128>,
    steps: u64,
}

impl<'a> Search<'a> {
    fn new(calls: &'a [KeyCall]) -> Self {
        let mut events: Vec<(u64, usize, bool)> = Vec::new();
        for (place, call) in calls.iter().enumerate() {
            events.push((call.began, place, false));
            events.extend(call.ended.map(|ended| (ended, place, true)));
        }
        events.sort_unstable();
        let mut begins = vec![HEAD; calls.len()];
        let mut ends = vec![None; calls.len()];
        let last = events.len();
        let mut nodes = vec![Node {
            call: usize::MAX,
            is_end: false,
            before: last,
            after: if last == 0 { HEAD } else { 1 },
        }];
        for (_, call, is_end) in &events {
            let node = nodes.len();
            if *is_end {
                ends[*call] = Some(node);
            } else {
                begins[*call] = node;
            }
            nodes.push(Node {
                call: *call,
                is_end: *is_end,
                before: node - 1,
                after: if node == last { HEAD } else { node + 1 },
            });
        }
        Self {
            calls,
            nodes,
            begins,
            ends_left: ends.iter().flatten().count(),
            ends,
            values: Values::default(),
            value: Values::NOTHING,
            taken: vec![0; calls.len().div_ceil(64)],
            order: Vec::new(),
            tried: BTreeSet::new(),
            steps: 0,
        }
    }

    fn run(&mut self, steps_max: u64) -> Outcome {
        let mut stuck: Option<Stuck> = None;
        let mut at = self.nodes[HEAD].after;
        while self.ends_left > 0 {
            let node = self.nodes[at];
            if !node.is_end {
                self.steps += 1;
                if self.steps > steps_max {
                    return Outcome::GivenUp;
                }
                at = if self.take(node.call) {
                    self.nodes[HEAD].after
                } else {
                    node.after
                };
                continue;
            }
            if stuck
                .as_ref()
                .is_none_or(|stuck| self.order.len() > stuck.order.len())
            {
                stuck = Some(self.stuck_at(node.call));
            }
            match self.undo() {
                Some(call) => at = self.nodes[self.begins[call]].after,
                None => return Outcome::Stuck(stuck.unwrap_or_default()),
            }
        }
        Outcome::Linearizable
    }

    /// Linearizes `call` next, if its reply is possible and the resulting state is new.
    fn take(&mut self, call: usize) -> bool {
        let before = self.values.get(self.value);
        let Ok(after) = self.calls[call].step.run(before) else {
            return false;
        };
        let after = self.values.number(after);
        self.flip(call);
        if !self.tried.insert(self.fingerprint(after)) {
            self.flip(call);
            return false;
        }
        self.order.push((call, self.value));
        self.value = after;
        self.unlink(self.begins[call]);
        if let Some(end) = self.ends[call] {
            self.unlink(end);
            self.ends_left -= 1;
        }
        true
    }

    /// Puts the last call of the order back.
    fn undo(&mut self) -> Option<usize> {
        let (call, value) = self.order.pop()?;
        self.value = value;
        self.flip(call);
        if let Some(end) = self.ends[call] {
            self.link(end);
            self.ends_left += 1;
        }
        self.link(self.begins[call]);
        Some(call)
    }

    fn flip(&mut self, call: usize) {
        self.taken[call / 64] ^= 1 << (call % 64);
    }

    fn fingerprint(&self, value: u32) -> u128 {
        let mut hasher = Xxh3::new();
        hasher.update(&value.to_le_bytes());
        for word in &self.taken {
            hasher.update(&word.to_le_bytes());
        }
        hasher.digest128()
    }

    fn unlink(&mut self, node: usize) {
        let Node { before, after, .. } = self.nodes[node];
        self.nodes[before].after = after;
        self.nodes[after].before = before;
    }

    /// Puts back the node that was taken out last.
    fn link(&mut self, node: usize) {
        let Node { before, after, .. } = self.nodes[node];
        self.nodes[before].after = node;
        self.nodes[after].before = node;
    }

    fn stuck_at(&self, refused: usize) -> Stuck {
        let mut pending = Vec::new();
        let mut at = self.nodes[HEAD].after;
        while at != HEAD && !self.nodes[at].is_end {
            pending.push(self.nodes[at].call);
            at = self.nodes[at].after;
        }
        Stuck {
            order: self.order.iter().map(|(call, _)| *call).collect(),
            value: self.values.get(self.value).cloned(),
            refused,
            pending,
        }
    }
}

/// Interns the values of a key as numbers.
#[derive(Debug)]
struct Values {
    values: Vec<Option<Bytes>>,
    numbers: BTreeMap<Option<Bytes>, u32>,
}

impl Default for Values {
    fn default() -> Self {
        Self {
            values: vec![None],
            numbers: BTreeMap::from([(None, Self::NOTHING)]),
        }
    }
}

impl Values {
    /// The number of a key without a value.
    const NOTHING: u32 = 0;

    fn get(&self, number: u32) -> Option<&Bytes> {
        let place = usize::try_from(number).expect("a u32 fits a usize");
        self.values[place].as_ref()
    }

    fn number(&mut self, value: Option<Bytes>) -> u32 {
        if let Some(number) = self.numbers.get(&value) {
            return *number;
        }
        let number = u32::try_from(self.values.len()).expect("steps are fewer than 2^32");
        self.values.push(value.clone());
        self.numbers.insert(value, number);
        number
    }
}
