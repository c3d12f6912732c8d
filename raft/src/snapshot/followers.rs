//! Tracks the followers' log positions and decides which of them need a snapshot.
//!
//! openraft does not purge entries that a replication stream may still read, and a stream to a
//! connected follower never ends, so one slow follower would pin the entire log. Retention
//! therefore sets the first entry to keep. A stream that needs an earlier one ends with an error;
//! openraft then purges, finds the entry missing and sends a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use kelp_seams::{Clock, Monotonic, mutant};
use kelp_state::{LogIndex, NodeId};

use crate::base::lock::Lock;

/// The log is not kept for a follower that is silent this long. Exceeds typical cloud disk stalls.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The followers that this replica sends entries to while it leads.
pub(crate) struct Followers {
    clock: Arc<dyn Clock>,
    state: Lock<State>,
}

struct State {
    positions: BTreeMap<NodeId, Position>,
    /// Those whose last append has timed out.
    stalled: BTreeSet<NodeId>,
    /// Streams that wait for a reply.
    streams: BTreeMap<NodeId, Waker>,
    /// The first entry that streams may still send.
    kept_from: LogIndex,
}

#[derive(Clone, Copy)]
struct Position {
    /// The first entry that the follower lacks.
    next: LogIndex,
    heard: Monotonic,
}

impl Followers {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            state: Lock::new(State {
                positions: BTreeMap::new(),
                stalled: BTreeSet::new(),
                streams: BTreeMap::new(),
                kept_from: LogIndex::new(0),
            }),
        }
    }

    /// Notes that `follower` has acknowledged all entries before `next`.
    pub(crate) fn acknowledged(&self, follower: NodeId, next: LogIndex) {
        let heard = self.clock.monotonic();
        let position = Position { next, heard };
        let mut state = self.state.lock();
        state.positions.insert(follower, position);
        state.stalled.remove(&follower);
    }

    /// Notes that an append to `follower` has timed out.
    pub(crate) fn timed_out(&self, follower: NodeId) {
        self.state.lock().stalled.insert(follower);
    }

    /// Notes that `follower` gets no appends for now, because it gets a snapshot.
    pub(crate) fn gets_snapshot(&self, follower: NodeId) {
        self.state.lock().stalled.remove(&follower);
    }

    /// The followers that take no entries, although they may answer heartbeats.
    pub(crate) fn stalled(&self) -> BTreeSet<NodeId> {
        self.state.lock().stalled.clone()
    }

    /// Notes that the connection to `follower` is gone.
    pub(crate) fn disconnected(&self, follower: NodeId) {
        self.state.lock().positions.remove(&follower);
    }

    /// The followers that answer, each with the first entry that it lacks.
    pub(crate) fn answering(&self) -> Vec<(NodeId, LogIndex)> {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        let answers =
            |position: &Position| now.saturating_duration_since(position.heard) < SILENCE_MAX;
        state.positions.retain(|_, position| answers(position));
        let positions = state.positions.iter();
        positions
            .map(|(node, position)| (*node, position.next))
            .collect()
    }

    /// Ends the streams to followers that lack an entry before `from`.
    pub(crate) fn keep_from(&self, from: LogIndex) {
        let streams = {
            let mut state = self.state.lock();
            if from <= state.kept_from {
                return;
            }
            state.kept_from = from;
            std::mem::take(&mut state.streams)
        };
        streams.into_values().for_each(Waker::wake);
    }

    /// Whether the stream to `follower` may continue at `next`. If so, registers `waker`.
    pub(crate) fn may_stream(&self, follower: NodeId, next: LogIndex, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        if next < state.kept_from && !mutant!("stream_to_the_slowest") {
            return false;
        }
        let known = state.streams.get(&follower);
        if known.is_none_or(|known| !known.will_wake(waker)) {
            state.streams.insert(follower, waker.clone());
        }
        true
    }
}

#[cfg(test)]
mod tests;
