//! Records a history.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use super::call::{Call, CallId, End, Mark, Moment, NemesisMark, Outcome, ProcessId};
use super::note::Note;
use super::operation::{Operation, Reply};

/// A history, possibly still being recorded. Clones share their state.
///
/// Invariants:
/// - Events are numbered without gaps, in recording order.
/// - A call has at most one end, which follows its start.
#[derive(Clone, Debug, Default)]
pub struct History {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A client started a call.
    Began {
        at: Moment,
        process: ProcessId,
        node: Option<NodeId>,
        operation: Operation,
    },
    /// A client learned how a call ended.
    Ended {
        at: Moment,
        call: CallId,
        outcome: Outcome,
    },
    /// A fault marker.
    Marked(NemesisMark),
    /// A fact about the run.
    Noted(Moment, Note),
}

/// Where the recorder keeps an event.
#[derive(Clone, Copy)]
enum Place<'a> {
    Began(&'a Call),
    Ended(CallId, &'a End),
    Marked(&'a NemesisMark),
    Noted(&'a (Moment, Note)),
}

impl Place<'_> {
    fn at(self) -> Moment {
        match self {
            Self::Began(call) => call.began,
            Self::Ended(_, end) => end.at,
            Self::Marked(mark) => mark.at,
            Self::Noted((at, _)) => *at,
        }
    }

    fn event(self) -> Event {
        let at = self.at();
        match self {
            Self::Began(call) => Event::Began {
                at,
                process: call.process,
                node: call.node,
                operation: call.operation.clone(),
            },
            Self::Ended(call, end) => Event::Ended {
                at,
                call,
                outcome: end.outcome.clone(),
            },
            Self::Marked(mark) => Event::Marked(mark.clone()),
            Self::Noted((_, note)) => Event::Noted(at, note.clone()),
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    calls: Vec<Call>,
    marks: Vec<NemesisMark>,
    notes: Vec<(Moment, Note)>,
    events: u64,
}

impl History {
    /// An empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a request; call before sending it. `node` is the node it is pinned to, if any.
    pub fn invoke(
        &self,
        now: Monotonic,
        process: ProcessId,
        node: Option<NodeId>,
        operation: Operation,
    ) -> CallId {
        let mut inner = self.lock();
        let id = CallId::new(inner.calls.len());
        let call = Call {
            id,
            process,
            node,
            operation,
            began: inner.next(now),
            end: None,
        };
        inner.calls.push(call);
        id
    }

    /// Records a reply.
    ///
    /// # Panics
    /// If the reply does not match the request; see also [`finish`](Self::finish).
    pub fn ok(&self, call: CallId, now: Monotonic, reply: Reply) {
        self.finish(call, now, Outcome::Ok(reply));
    }

    /// Records that a call definitely was not executed and will not be.
    pub fn fail(&self, call: CallId, now: Monotonic, reason: impl Into<String>) {
        self.finish(call, now, Outcome::Fail(reason.into()));
    }

    /// Records that a call's outcome is unknown.
    pub fn info(&self, call: CallId, now: Monotonic, reason: impl Into<String>) {
        self.finish(call, now, Outcome::Info(reason.into()));
    }

    /// Records a call's outcome.
    ///
    /// # Panics
    /// If the call does not exist or has already ended, or the reply does not match the request.
    pub fn finish(&self, call: CallId, now: Monotonic, outcome: Outcome) {
        let mut inner = self.lock();
        let at = inner.next(now);
        let call = &mut inner.calls[call.get()];
        assert!(call.end.is_none(), "call {} ends twice", call.id);
        if let Outcome::Ok(reply) = &outcome {
            let fits = call.operation.is_answered_by(&reply.seen);
            assert!(
                fits,
                "{:?} answers no {}",
                reply.seen,
                call.operation.kind()
            );
        }
        call.end = Some(End { at, outcome });
    }

    /// Records a fault marker.
    pub fn nemesis(&self, now: Monotonic, text: impl Into<String>, mark: Mark) {
        let mut inner = self.lock();
        let at = inner.next(now);
        inner.marks.push(NemesisMark {
            at,
            text: text.into(),
            mark,
        });
    }

    /// Records a fact about the run.
    pub fn note(&self, now: Monotonic, note: Note) {
        let mut inner = self.lock();
        let at = inner.next(now);
        inner.notes.push((at, note));
    }

    /// All notes so far, in order.
    pub fn notes(&self) -> Vec<Note> {
        let notes = &self.lock().notes;
        notes.iter().map(|(_, note)| note.clone()).collect()
    }

    /// All calls so far, in start order.
    pub fn calls(&self) -> Vec<Call> {
        self.lock().calls.clone()
    }

    /// Passes all calls to `inspect` without copying them.
    pub fn with_calls<T>(&self, inspect: impl FnOnce(&[Call]) -> T) -> T {
        inspect(&self.lock().calls)
    }

    /// All marks so far, in order.
    pub fn marks(&self) -> Vec<NemesisMark> {
        self.lock().marks.clone()
    }

    /// Passes all events to `visit` in their order, until it fails.
    pub(super) fn try_for_each_event<E>(
        &self,
        visit: impl FnMut(Event) -> Result<(), E>,
    ) -> Result<(), E> {
        let inner = self.lock();
        let mut places: Vec<_> = inner.marks.iter().map(Place::Marked).collect();
        places.extend(inner.notes.iter().map(Place::Noted));
        for call in &inner.calls {
            places.push(Place::Began(call));
            places.extend(call.end.iter().map(|end| Place::Ended(call.id, end)));
        }
        places.sort_unstable_by_key(|place| place.at().event);
        places.into_iter().map(Place::event).try_for_each(visit)
    }

    /// Records a parsed event; fails if it is inconsistent with earlier ones.
    pub(super) fn replay(&self, event: Event) -> Result<(), &'static str> {
        match event {
            Event::Began {
                at,
                process,
                node,
                operation,
            } => {
                self.invoke(at.time, process, node, operation);
            }
            Event::Ended { at, call, outcome } => {
                {
                    let inner = self.lock();
                    let begun = inner.calls.get(call.get()).ok_or("there is no such call")?;
                    if begun.end.is_some() {
                        return Err("the call has ended before");
                    }
                    if let Outcome::Ok(reply) = &outcome
                        && !begun.operation.is_answered_by(&reply.seen)
                    {
                        return Err("the answer does not fit the question");
                    }
                }
                self.finish(call, at.time, outcome);
            }
            Event::Marked(mark) => self.nemesis(mark.at.time, mark.text, mark.mark),
            Event::Noted(at, note) => self.note(at.time, note),
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn next(&mut self, time: Monotonic) -> Moment {
        let event = self.events;
        self.events += 1;
        Moment { event, time }
    }
}
