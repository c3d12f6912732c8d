//! Assigns sequence numbers to a lane's writes, so that a retried write is applied once.
//!
//! The floor of a session is its lowest sequence number in flight. The cluster keeps the replies
//! from the floor up and refuses numbers too far above it, so a write may wait for an older one.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kelp_wire::{Session, SessionId};
use tokio::sync::Notify;

use crate::error::ClientError;

/// How many sequence numbers the cluster accepts, counting from the floor.
const WINDOW: u64 = 1_024;

/// The session of a lane, opened by its first write.
#[derive(Default)]
pub(super) struct LaneSession {
    state: Mutex<State>,
    /// Notified when a write finishes, and when opening a session succeeds or fails.
    ended: Notify,
}

#[derive(Default)]
struct State {
    session: Option<SessionId>,
    opening: Opening,
    /// Why the session is not open yet.
    delay: Option<String>,
    last: u64,
    /// The sequence numbers in flight.
    open: BTreeSet<u64>,
}

/// Progress of opening the next session.
#[derive(Default)]
enum Opening {
    #[default]
    NotBegun,
    InFlight,
    Failed(ClientError),
}

/// The result of requesting a sequence number.
pub(super) enum Next<'a> {
    Number(Numbered<'a>),
    /// There is no session: the caller must open one.
    OpenSession,
}

impl State {
    fn floor(&self) -> u64 {
        self.open.first().copied().unwrap_or(self.last + 1)
    }
}

/// A write's sequence number, which is in flight until this is dropped.
pub(super) struct Numbered<'a> {
    lane: &'a LaneSession,
    session: SessionId,
    sequence: u64,
}

impl LaneSession {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the result of the open requested by [`Next::OpenSession`].
    pub(super) fn opened(&self, result: Result<SessionId, ClientError>) {
        *self.lock() = match result {
            Ok(session) => State {
                session: Some(session),
                ..State::default()
            },
            Err(error) => State {
                opening: Opening::Failed(error),
                ..State::default()
            },
        };
        self.ended.notify_waiters();
    }

    /// An attempt to open the session has failed, and another follows.
    pub(super) fn delayed(&self, reason: &str) {
        self.lock().delay = Some(reason.to_owned());
    }

    /// Why the session is not open yet, if known.
    pub(super) fn delay(&self) -> Option<String> {
        self.lock().delay.clone()
    }

    /// Returns the next sequence number, once a session is open and its window is not full.
    ///
    /// # Errors
    /// The session that this write waited for could not be opened.
    pub(super) async fn next(&self) -> Result<Next<'_>, ClientError> {
        let mut has_waited = false;
        loop {
            let ended = self.ended.notified();
            {
                let mut state = self.lock();
                match (state.session, &state.opening) {
                    (Some(session), _) if state.last + 1 - state.floor() < WINDOW => {
                        state.last += 1;
                        let sequence = state.last;
                        state.open.insert(sequence);
                        return Ok(Next::Number(Numbered {
                            lane: self,
                            session,
                            sequence,
                        }));
                    }
                    (Some(_), _) | (None, Opening::InFlight) => {}
                    (None, Opening::Failed(error)) if has_waited => return Err(error.clone()),
                    (None, _) => {
                        state.opening = Opening::InFlight;
                        return Ok(Next::OpenSession);
                    }
                }
            }
            ended.await;
            has_waited = true;
        }
    }
}

impl Numbered<'_> {
    /// The session option to send with the request.
    pub(super) fn option(&self) -> Session {
        let state = self.lane.lock();
        let floor = if state.session == Some(self.session) {
            state.floor().min(self.sequence)
        } else {
            self.sequence
        };
        Session {
            session: self.session,
            sequence: self.sequence,
            floor,
        }
    }

    /// Discards the session after the cluster reported it as expired.
    pub(super) fn expired(&self) {
        let mut state = self.lane.lock();
        if state.session == Some(self.session) {
            *state = State::default();
        }
    }
}

impl Drop for Numbered<'_> {
    fn drop(&mut self) {
        let mut state = self.lane.lock();
        if state.session == Some(self.session) {
            state.open.remove(&self.sequence);
        }
        drop(state);
        self.lane.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn with_session(session: u64) -> LaneSession {
        let lane = LaneSession::default();
        lane.opened(Ok(SessionId::new(session)));
        lane
    }

    async fn next(lane: &LaneSession) -> Numbered<'_> {
        match lane.next().await {
            Ok(Next::Number(number)) => number,
            _ => panic!("there is a session"),
        }
    }

    #[tokio::test]
    async fn the_floor_is_the_lowest_number_that_is_waited_for() {
        let lane = with_session(7);
        let [first, second] = [next(&lane).await, next(&lane).await];
        let numbers = |write: &Numbered<'_>| (write.option().sequence, write.option().floor);
        assert_eq!((numbers(&first), numbers(&second)), ((1, 1), (2, 1)));
        drop(first);
        assert_eq!(numbers(&second), (2, 2));
        drop(second);
        assert_eq!(numbers(&next(&lane).await), (3, 3));
    }

    #[tokio::test]
    async fn a_write_waits_while_an_old_one_holds_the_floor_down() {
        let lane = with_session(7);
        let oldest = next(&lane).await;
        for _ in 1..WINDOW {
            drop(next(&lane).await);
        }
        let mut waiting = Box::pin(next(&lane));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(oldest);
        assert_eq!(waiting.await.sequence, WINDOW + 1);
    }

    #[tokio::test]
    async fn one_write_has_the_session_opened_and_the_others_wait_for_it() {
        let lane = LaneSession::default();
        assert!(matches!(lane.next().await, Ok(Next::OpenSession)));
        let failure = ClientError::OutcomeUnknown {
            reason: "as scripted".to_owned(),
        };
        for result in [Err(failure.clone()), Ok(SessionId::new(7))] {
            let mut waiting = Box::pin(lane.next());
            assert!(waiting.as_mut().now_or_never().is_none());
            lane.opened(result.clone());
            match (waiting.await, result) {
                (Ok(Next::Number(_)), Ok(_)) => {}
                (Err(reported), Err(error)) => assert_eq!(reported, error),
                _ => panic!("a write is told what became of the session"),
            }
            // After a failure the next one tries again.
            let next = lane.next().await;
            assert!(matches!(next, Ok(Next::OpenSession | Next::Number(_))));
        }
    }

    #[tokio::test]
    async fn a_write_without_a_number_can_say_why_its_session_is_not_open() {
        let lane = LaneSession::default();
        assert!(matches!(lane.next().await, Ok(Next::OpenSession)));
        assert_eq!(lane.delay(), None);
        lane.delayed("n1 is missing");
        assert_eq!(lane.delay().as_deref(), Some("n1 is missing"));
        lane.opened(Ok(SessionId::new(7)));
        assert_eq!(lane.delay(), None);
    }

    #[tokio::test]
    async fn writes_of_a_session_that_is_gone_do_not_touch_the_next_one() {
        let lane = with_session(7);
        let old = next(&lane).await;
        old.expired();
        assert!(matches!(lane.next().await, Ok(Next::OpenSession)));
        lane.opened(Ok(SessionId::new(8)));
        let new = next(&lane).await;
        old.expired();
        drop(old);
        assert_eq!(new.option().floor, 1);
        assert_eq!(next(&lane).await.sequence, 2);
    }
}
