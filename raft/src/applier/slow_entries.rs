//! Counts and logs the entries that take long to apply. All writes of the cluster wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::{Request, table};
use kelp_seams::{Clock, Monotonic};
use kelp_state::{Entry, LogIndex, OperationRef};

use crate::base::lock::Lock;

/// Most of the time that a Redis client gives a command, and about what the work budget allows.
const SLOW: Duration = Duration::from_secs(1);

pub(crate) struct SlowEntries {
    clock: Arc<dyn Clock>,
    state: Lock<State>,
}

#[derive(Default)]
struct State {
    /// When the running entry started.
    started: Option<Monotonic>,
    finished_count: u64,
}

impl SlowEntries {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            state: Lock::default(),
        }
    }

    /// Runs `apply`, which executes the log payload at `index`.
    pub(super) fn measure<T>(
        &self,
        index: LogIndex,
        payload: &Bytes,
        apply: impl FnOnce() -> T,
    ) -> T {
        self.state.lock().started = Some(self.clock.monotonic());
        let result = apply();
        let mut state = self.state.lock();
        let elapsed = self.elapsed(state.started.take());
        if elapsed >= SLOW {
            state.finished_count += 1;
            drop(state);
            let commands = describe(payload);
            tracing::warn!(%index, ?elapsed, commands, "an entry took long to apply");
        }
        result
    }

    /// The slow entries so far. One that still runs counts, because it may never end.
    pub(crate) fn count(&self) -> u64 {
        let state = self.state.lock();
        state.finished_count + u64::from(self.elapsed(state.started) >= SLOW)
    }

    fn elapsed(&self, started: Option<Monotonic>) -> Duration {
        started.map_or(Duration::ZERO, |started| {
            self.clock.monotonic().saturating_duration_since(started)
        })
    }
}

/// The names of an entry's commands with their numbers. They all come from tables of the program,
/// so the text is bounded and holds no data of users.
fn describe(payload: &Bytes) -> String {
    let sub_batches = Entry::decode(payload).map_or_else(|_| Vec::new(), |entry| entry.sub_batches);
    let mut counts = BTreeMap::<_, u64>::new();
    let mut count =
        |name: Option<&'static str>| *counts.entry(name.unwrap_or("unknown")).or_default() += 1;
    for sub_batch in &sub_batches {
        for command in sub_batch.commands().map_while(Result::ok) {
            if let Ok(OperationRef::Redis { request }) = OperationRef::decode(&command)
                && let Ok(request) = Request::decode(Bytes::copy_from_slice(request))
            {
                for arguments in &request.commands {
                    count(table::find(&arguments[0]).map(|spec| spec.name));
                }
            } else {
                count(command.head.opcode.name());
            }
        }
    }
    let parts: Vec<_> = counts
        .iter()
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use kelp_seams::ManualClock;

    use super::*;
    use kelp_state::Operation;
    use kelp_state::testing::redis::{entry_of, redis};

    #[test]
    fn a_slow_entry_counts_once_and_already_while_it_runs() {
        let clock = Arc::new(ManualClock::new());
        let slow = SlowEntries::new(clock.clone());
        let counts = [SLOW / 2, SLOW, SLOW / 2].map(|time| {
            let running = slow.measure(LogIndex::new(1), &Bytes::new(), || {
                clock.advance(time);
                slow.count()
            });
            clock.advance(SLOW);
            (running, slow.count())
        });
        assert_eq!(counts, [(0, 0), (1, 1), (1, 1)]);
    }

    #[test]
    fn the_description_names_commands_and_no_data() {
        let operations = [
            redis("EVAL secret 1 secret"),
            redis("eval secret 0"),
            redis("secret"),
            Operation::Delete {
                key: "secret".into(),
            },
        ];
        let description = describe(&entry_of(1, 1, &operations));
        assert_eq!(description, "1 delete, 2 eval, 1 unknown");
    }
}
