//! Generates histories from a seed.
//!
//! The simulated store is correct. A call takes effect at one instant between its start and end; if
//! the client gave up, possibly later or never; if the store refused it, never. Few keys and values
//! make many calls look alike, which forces the checkers to search.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_history::{CallId, Condition, History, Operation, ProcessId, Reply, Seen};
use kelp_seams::{Monotonic, Rng, SeededRng};

use crate::model::execute;

/// The most clients that wait at once.
const CLIENTS_MAX: u64 = 5;

/// The most and the fewest calls.
const CALLS_MIN: u64 = 4;
const CALLS_MAX: u64 = 40;

#[derive(Clone, Debug)]
enum Event {
    Begin(u32, Operation),
    Answer(usize, Seen),
    Refuse(usize),
    GiveUp(usize),
}

/// A call that has not ended, or that has no answer and may still take effect.
struct Open {
    call: usize,
    operation: Operation,
    answer: Option<Seen>,
    is_given_up: bool,
}

/// A generated sequence of events.
pub struct Scenario {
    rng: SeededRng,
    keys: u64,
    unknown_permille: u64,
    held: BTreeMap<Bytes, Bytes>,
    open: Vec<Open>,
    events: Vec<Event>,
    calls: usize,
    clients: u32,
}

impl Scenario {
    /// Generates the events for `seed`.
    pub fn of(seed: u64) -> Self {
        let rng = SeededRng::new(seed);
        let mut scenario = Self {
            keys: 1 + rng.next_u64() % 2,
            unknown_permille: [0, 100, 300][pick(&rng, 3)],
            rng,
            held: BTreeMap::new(),
            open: Vec::new(),
            events: Vec::new(),
            calls: 0,
            clients: 0,
        };
        let clients = 1 + scenario.below(CLIENTS_MAX);
        let calls = CALLS_MIN + scenario.below(CALLS_MAX - CALLS_MIN + 1);
        while scenario.events.len() < usize::try_from(calls * 2).expect("few calls") {
            scenario.step(clients);
        }
        scenario
    }

    /// Corrupts one reply; false if there is none.
    #[must_use]
    pub fn corrupt(&mut self) -> bool {
        let has_result =
            |event: &Event| matches!(event, Event::Answer(_, seen) if *seen != Seen::Done);
        let places: Vec<usize> = (0..self.events.len())
            .filter(|place| has_result(&self.events[*place]))
            .collect();
        if places.is_empty() {
            return false;
        }
        let place = places[pick(&self.rng, places.len())];
        let other = self.value();
        let up = self.below(2) == 0;
        if let Event::Answer(_, seen) = &mut self.events[place] {
            *seen = match seen {
                Seen::Value(Some(held)) if up || *held == other => Seen::Value(None),
                Seen::Value(_) => Seen::Value(Some(other)),
                Seen::Applied(applied) => Seen::Applied(!*applied),
                Seen::Deleted(count) => Seen::Deleted(1 - *count),
                Seen::Number(number) => Seen::Number(*number + if up { 1 } else { -1 }),
                Seen::Done
                | Seen::Values(_)
                | Seen::Records { .. }
                | Seen::Transacted(_)
                | Seen::Redis(_) => {
                    unreachable!("no scenario holds such an answer here")
                }
            };
        }
        true
    }

    /// The history that the clients observed.
    pub fn history(&self) -> History {
        let history = History::new();
        let mut calls: Vec<CallId> = Vec::new();
        for (event, nanos) in self.events.iter().zip(0..) {
            let now = Monotonic::from_nanos(nanos);
            match event {
                Event::Begin(client, operation) => {
                    let client = ProcessId::new(*client);
                    calls.push(history.invoke(now, client, None, operation.clone()));
                }
                Event::Answer(call, seen) => {
                    history.ok(calls[*call], now, Reply::new(seen.clone()));
                }
                Event::Refuse(call) => history.fail(calls[*call], now, "refused"),
                Event::GiveUp(call) => history.info(calls[*call], now, "no answer"),
            }
        }
        history
    }

    /// Takes one random step.
    fn step(&mut self, clients: u64) {
        let waiting = self.open.iter().filter(|open| !open.is_given_up).count() as u64;
        let place = match self.open.len() {
            0 => None,
            count => Some(pick(&self.rng, count)),
        };
        match (self.below(3), place) {
            (0, _) if waiting < clients => self.begin(),
            (1, Some(place)) => self.take_effect(place),
            (2, Some(place)) => self.end(place),
            _ => {}
        }
    }

    fn begin(&mut self) {
        let operation = self.operation();
        self.clients += 1;
        self.events
            .push(Event::Begin(self.clients, operation.clone()));
        self.open.push(Open {
            call: self.calls,
            operation,
            answer: None,
            is_given_up: false,
        });
        self.calls += 1;
    }

    fn take_effect(&mut self, place: usize) {
        let open = &mut self.open[place];
        if open.answer.is_some() {
            return;
        }
        let key = open.operation.keys()[0].clone();
        let (answer, after) = execute(self.held.get(&key), &open.operation);
        open.answer = answer;
        match after {
            Some(value) => self.held.insert(key, value),
            None => self.held.remove(&key),
        };
        if self.open[place].is_given_up {
            self.open.swap_remove(place);
        }
    }

    fn end(&mut self, place: usize) {
        if self.open[place].is_given_up {
            return;
        }
        let call = self.open[place].call;
        if self.below(1_000) < self.unknown_permille {
            self.events.push(Event::GiveUp(call));
            self.open[place].is_given_up = true;
            if self.open[place].answer.is_some() {
                self.open.swap_remove(place);
            }
        } else if let Some(answer) = self.open[place].answer.take() {
            self.events.push(Event::Answer(call, answer));
            self.open.swap_remove(place);
        } else if self.below(4) == 0 {
            self.events.push(Event::Refuse(call));
            self.open.swap_remove(place);
        }
    }

    fn operation(&mut self) -> Operation {
        let key = Bytes::from(format!("k{}", self.below(self.keys)));
        match self.below(20) {
            0..7 => Operation::Read { key },
            7..12 => Operation::Write {
                key,
                value: self.value(),
            },
            12..15 => Operation::Delete { key },
            15..18 => Operation::CompareAndSwap {
                key,
                condition: match self.below(4) {
                    0 => Condition::Exists,
                    1 => Condition::Absent,
                    _ => Condition::Value(self.value()),
                },
                value: (self.below(4) > 0).then(|| self.value()),
            },
            18 => Operation::Increment {
                key,
                delta: if self.below(2) == 0 { 1 } else { -1 },
            },
            _ => Operation::Append {
                key,
                value: self.value(),
            },
        }
    }

    fn value(&self) -> Bytes {
        self.below(4).to_string().into()
    }

    fn below(&self, bound: u64) -> u64 {
        self.rng.next_u64() % bound
    }
}

fn pick(rng: &SeededRng, count: usize) -> usize {
    let count = u64::try_from(count).expect("a count fits 64 bits");
    usize::try_from(rng.next_u64() % count).expect("it is below a count")
}
