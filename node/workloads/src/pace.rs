//! The pauses of a client, which sends in bursts.

use std::time::Duration;

use crate::env::Env;

/// Maximum operations per burst. Bursts make clients contend.
const BURST_MAX: u64 = 16;

/// Longest pause between two operations of a burst.
const PAUSE_MAX: Duration = Duration::from_millis(15);

/// Range of the pause between unsynchronised bursts; gives a few operations per second.
const REST: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];

/// Maximum jitter of a synchronised burst.
const LATE_MAX: Duration = Duration::from_millis(30);

pub(crate) struct Pace {
    /// Bursts begin at multiples of this, so that many clients begin together.
    beat: Option<Duration>,
    burst_left: u64,
}

impl Pace {
    pub(crate) fn new(beat: Option<Duration>) -> Self {
        Self {
            beat,
            burst_left: 0,
        }
    }

    /// Call it after a refusal, because an immediate retry would be refused too.
    pub(crate) fn end_burst(&mut self) {
        self.burst_left = 0;
    }

    /// Waits between two operations. Returns false once it must stop.
    pub(crate) async fn pause(&mut self, env: &Env) -> bool {
        let pause = if let Some(left) = self.burst_left.checked_sub(1) {
            self.burst_left = left;
            env.rng().duration(Duration::ZERO, PAUSE_MAX)
        } else {
            self.burst_left = env.rng().below(BURST_MAX);
            self.rest(env)
        };
        env.rest_unless_stopped(pause).await
    }

    /// The time until its next burst.
    fn rest(&self, env: &Env) -> Duration {
        let Some(beat) = self.beat else {
            let [low, high] = REST;
            return env.rng().duration(low, high) / env.speed_up();
        };
        let beat = beat / env.speed_up();
        let beat = u64::try_from(beat.as_nanos()).unwrap_or(u64::MAX).max(1);
        let until = beat - env.now().as_nanos() % beat;
        Duration::from_nanos(until) + env.rng().duration(Duration::ZERO, LATE_MAX)
    }
}
