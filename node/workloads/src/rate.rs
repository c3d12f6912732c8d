//! The limit on the calls per second of all clients together.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::lock;

/// A client makes about 6 calls per second. With 8, the load stays a little below the limit.
const CALLS_PER_CLIENT_MAX: u32 = 8;

/// Beyond this factor the pauses within bursts dominate.
const SPEED_UP_MAX: u32 = 50;

/// Unused time counts for this long, so that a burst is not spread out at once.
const CREDIT_MAX: Duration = Duration::from_millis(200);

pub(crate) struct Rate {
    interval: Duration,
    /// The divisor of the pauses between bursts, by which the load approaches the limit.
    pub(crate) speed_up: u32,
    state: Mutex<State>,
}

struct State {
    /// When the next call may begin.
    next: Instant,
    /// Turns that were given out and not used yet.
    turns: u32,
}

impl Rate {
    pub(crate) fn new(calls_per_second: u32, client_count: usize) -> Self {
        let clients = u32::try_from(client_count).unwrap_or(u32::MAX).max(1);
        Self {
            interval: Duration::from_secs(1) / calls_per_second.max(1),
            speed_up: (calls_per_second / clients / CALLS_PER_CLIENT_MAX).clamp(1, SPEED_UP_MAX),
            state: Mutex::new(State {
                next: Instant::now(),
                turns: 0,
            }),
        }
    }

    /// When the caller may begin a call.
    pub(crate) fn take_turn(&self) -> Instant {
        let mut state = lock(&self.state);
        state.turns = state.turns.saturating_add(1);
        self.advance(&mut state)
    }

    /// Counts a call. One that had no turn delays later ones.
    pub(crate) fn count_call(&self) {
        let mut state = lock(&self.state);
        match state.turns.checked_sub(1) {
            Some(left) => state.turns = left,
            None => drop(self.advance(&mut state)),
        }
    }

    fn advance(&self, state: &mut State) -> Instant {
        let oldest = Instant::now().checked_sub(CREDIT_MAX);
        let turn = oldest.map_or(state.next, |oldest| oldest.max(state.next));
        state.next = turn + self.interval;
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_without_a_turn_count_too() {
        let (rate, begun) = (Rate::new(100, 1), Instant::now());
        for _ in 0..101 {
            tokio::time::sleep_until(rate.take_turn()).await;
            rate.count_call();
            rate.count_call();
        }
        assert_eq!(begun.elapsed(), Duration::from_secs(2));
    }
}
