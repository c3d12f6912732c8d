//! Records clock offsets in the log.
//!
//! The leader records the offset of Unix time from the replicated clock when wall clocks change;
//! each node records how it derives that clock from its own. Both are rare. See docs/adr/0020.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::Operation;

use super::outbox::WriteOutcome;
use crate::replica::Replica;

/// Maximum delay, plus one write, until absolute deadlines follow a clock correction.
const PERIOD: Duration = Duration::from_millis(250);

/// Commit timeout of a note, which is then computed again.
const DEADLINE: Duration = Duration::from_secs(5);

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>) {
    loop {
        replica.raft.ticks().next(PERIOD).await;
        let notes = match replica.raft.clock_notes() {
            Ok(notes) => notes,
            Err(error) => {
                tracing::error!(%error, "cannot read the clock state");
                continue;
            }
        };
        for note in notes {
            let before = replica.raft.now().unix_offset;
            let outcome = replica.execute(&note, DEADLINE).await;
            if let (Operation::SetUnixOffset { millis }, WriteOutcome::Done { .. }) =
                (&note, outcome)
            {
                let by_ms = millis.saturating_sub(before);
                tracing::info!(
                    by_ms,
                    "the wall clocks were set: dates follow them, times to live stay as they are"
                );
            }
        }
    }
}
