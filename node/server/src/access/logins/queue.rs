//! The order and the rate at which login attempts are checked. It has no clock, thread or hash.
//!
//! Sources take turns. A source with [`FAILURES_MAX`] failures has one attempt a second. An attempt
//! stays queued when its client leaves, so closing the connection does not give a free guess.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use kelp_seams::Monotonic;

use crate::base::source::source_of;

/// The failures after which a source is slowed. A person who mistypes has fewer.
const FAILURES_MAX: usize = 10;

/// The pause of a slowed source after each failure.
const PAUSE: Duration = Duration::from_secs(1);

/// A source starts again from zero after this time without a failure. Waiting for that allows fewer
/// guesses than one a second.
const FAILURES_KEPT: Duration = Duration::from_mins(1);

/// The most attempts of all sources: more than the connections that may wait for their login.
const QUEUED_MAX: usize = 4_096;

/// The most attempts of a slowed source. Later ones would wait longer than any client does.
const SLOWED_QUEUED_MAX: usize = 16;

/// The most known sources, about a megabyte. Beyond it, the oldest failures are forgotten.
const SOURCES_MAX: usize = 8_192;

const _: () = assert!(QUEUED_MAX < SOURCES_MAX);

/// Who asks for a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::access) enum Source {
    /// An IPv4 address, or the /64 of an IPv6 address, since one host can use all of it.
    Host(IpAddr),
    /// The changes of users.
    Changes,
}

impl Source {
    pub(in crate::access) fn of(address: IpAddr) -> Self {
        Self::Host(source_of(address))
    }
}

/// The attempts that wait. One that is refused for lack of space is dropped.
///
/// Invariants:
/// - `turns` lists each source with attempts once, and `count` is the number of their attempts.
///   Asserted in `finish`.
/// - Only [`LoginQueue::finish`] removes the attempt that [`LoginQueue::next`] has returned.
///   Test: `a_source_that_fills_the_queue_keeps_no_other_out`.
///   Test: `attempts_that_find_no_space_count_as_guesses`.
pub(super) struct LoginQueue<T> {
    sources: BTreeMap<Source, SourceState<T>>,
    turns: VecDeque<Source>,
    count: usize,
}

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Turn<'a, T> {
    /// Check this attempt, then call [`LoginQueue::finish`].
    Check(Source, &'a T),
    /// All sources with attempts pause, the first until this time.
    Wait(Monotonic),
    Idle,
}

struct SourceState<T> {
    attempts: VecDeque<T>,
    failure_count: usize,
    failed_at: Monotonic,
}

impl<T> LoginQueue<T> {
    pub(super) fn new() -> Self {
        Self {
            sources: BTreeMap::new(),
            turns: VecDeque::new(),
            count: 0,
        }
    }

    /// Whether the source has used up its guesses. Queued attempts count, since they may all fail.
    pub(super) fn is_over_limit(&self, source: Source, now: Monotonic) -> bool {
        let state = self.sources.get(&source);
        state.is_some_and(|state| state.is_over_limit(now))
    }

    /// The attempts of a source, with the one that is being checked.
    pub(super) fn attempts(&self, source: Source) -> impl Iterator<Item = &T> {
        let state = self.sources.get(&source);
        state.into_iter().flat_map(|state| &state.attempts)
    }

    /// Adds an attempt. A full queue drops the newest attempt of the source that has the most, so
    /// that no source can keep the others out.
    pub(super) fn push(&mut self, source: Source, attempt: T, now: Monotonic) {
        if self.sources.len() >= SOURCES_MAX && !self.sources.contains_key(&source) {
            self.forget_oldest();
        }
        let state = self.sources.entry(source).or_insert_with(|| SourceState {
            attempts: VecDeque::new(),
            failure_count: 0,
            failed_at: now,
        });
        if state.attempts.is_empty() {
            self.turns.push_back(source);
        }
        state.attempts.push_back(attempt);
        self.count += 1;
        self.shorten_if_slowed(source, now);
        if self.count > QUEUED_MAX {
            // Among equals this finds the last. With one attempt each, that is the new one.
            let length = |source: &Source| self.sources[source].attempts.len();
            let longest = self.turns.iter().copied().max_by_key(length);
            self.drop_newest(longest.expect("the queue is full"), now);
        }
    }

    pub(super) fn next(&self, now: Monotonic) -> Turn<'_, T> {
        let mut first_end = None::<Monotonic>;
        for source in &self.turns {
            let state = &self.sources[source];
            let end = state.failed_at + PAUSE;
            if !state.is_slowed(now) || end <= now {
                return Turn::Check(*source, &state.attempts[0]);
            }
            first_end = Some(first_end.map_or(end, |first| first.min(end)));
        }
        first_end.map_or(Turn::Idle, Turn::Wait)
    }

    /// Removes the attempt that was checked. A success clears no failure: a client with one valid
    /// password could otherwise guess those of other users.
    pub(super) fn finish(&mut self, source: Source, has_failed: bool, now: Monotonic) -> T {
        let state = self.sources.get_mut(&source).expect("it had its turn");
        let attempt = state.attempts.pop_front().expect("it had its turn");
        self.count -= 1;
        if has_failed {
            state.fail(now);
        }
        let turn_count = self.turns.len();
        self.turns.retain(|other| *other != source);
        assert_eq!(turn_count, self.turns.len() + 1, "a source has one turn");
        if !state.attempts.is_empty() {
            self.turns.push_back(source);
            self.shorten_if_slowed(source, now);
        } else if state.failures(now) == 0 {
            self.sources.remove(&source);
        }
        assert_eq!(
            self.turns.is_empty(),
            self.count == 0,
            "{} attempts are counted",
            self.count
        );
        attempt
    }

    fn shorten_if_slowed(&mut self, source: Source, now: Monotonic) {
        let state = self.sources.get_mut(&source).expect("it has attempts");
        if state.is_slowed(now) {
            self.count -= state.attempts.len().saturating_sub(SLOWED_QUEUED_MAX);
            state.attempts.truncate(SLOWED_QUEUED_MAX);
        }
    }

    fn drop_newest(&mut self, source: Source, now: Monotonic) {
        let state = self.sources.get_mut(&source).expect("it has attempts");
        state.attempts.pop_back();
        self.count -= 1;
        // The attempt was compared with the quick passwords, so it has been a guess.
        if !state.is_over_limit(now) {
            state.fail(now);
        }
        if state.attempts.is_empty() {
            self.turns.retain(|other| *other != source);
        }
    }

    fn forget_oldest(&mut self) {
        let sources = self.sources.iter();
        let idle = sources.filter(|(_, state)| state.attempts.is_empty());
        if let Some((&source, _)) = idle.min_by_key(|(_, state)| state.failed_at) {
            self.sources.remove(&source);
        }
    }
}

impl<T> SourceState<T> {
    fn failures(&self, now: Monotonic) -> usize {
        if now < self.failed_at + FAILURES_KEPT {
            self.failure_count
        } else {
            0
        }
    }

    fn fail(&mut self, now: Monotonic) {
        self.failure_count = FAILURES_MAX.min(self.failures(now) + 1);
        self.failed_at = now;
    }

    fn is_slowed(&self, now: Monotonic) -> bool {
        self.failures(now) >= FAILURES_MAX
    }

    fn is_over_limit(&self, now: Monotonic) -> bool {
        self.failures(now) + self.attempts.len() >= FAILURES_MAX
    }
}

#[cfg(test)]
mod tests;
