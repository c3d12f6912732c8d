//! Records a history.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use super::call::{Call, CallId, End, Mark, Moment, NemesisMark, Outcome, ProcessId};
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
}

impl Event {
    pub(super) fn at(&self) -> Moment {
        match self {
            Self::Began { at, .. } | Self::Ended { at, .. } => *at,
            Self::Marked(mark) => mark.at,
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    calls: Vec<Call>,
    marks: Vec<NemesisMark>,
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

    /// All events in their order.
    pub(super) fn events(&self) -> Vec<Event> {
        let inner = self.lock();
        let mut events: Vec<Event> = inner.marks.iter().cloned().map(Event::Marked).collect();
        for call in &inner.calls {
            events.push(Event::Began {
                at: call.began,
                process: call.process,
                node: call.node,
                operation: call.operation.clone(),
            });
            events.extend(call.end.iter().map(|end| Event::Ended {
                at: end.at,
                call: call.id,
                outcome: end.outcome.clone(),
            }));
        }
        events.sort_by_key(Event::at);
        events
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
