//! Makes all replicas hash their whole state, range by range, once per scrub interval.
//!
//! The leader proposes one entry per range, and the next after it has hashed that range and the
//! rate limit allows it. So it paces all replicas, and none pins a state for longer than one range.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_state::{HashPass, Operation, ReplyStatus, StampMillis};
use tokio::time::{sleep, timeout};

use crate::replica::Replica;
use crate::replica::proposer::outbox::WriteOutcome;

/// Bytes of one range: some milliseconds of work for each replica.
const RANGE_BYTES: u32 = 4 << 20;

/// Poll interval, and the delay of a cluster's first pass, unless passes are more frequent.
const POLL_INTERVAL: Duration = Duration::from_mins(1);

/// Timeout for committing one entry, and for hashing its range locally.
const DEADLINE: Duration = Duration::from_secs(30);

/// The leader's position in the pass.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    /// This node just became leader; the previous one may have been in the middle of a pass.
    Unknown,
    /// The next range begins here.
    At(Bytes),
    Done,
}

/// Starts a pass after each `interval`, and reads at most `bytes_per_second`, until the node stops.
pub(crate) async fn pass(replica: Arc<Replica>, interval: Option<Duration>, bytes_per_second: u64) {
    let Some(interval) = interval else {
        return;
    };
    let pace = u64::from(RANGE_BYTES) * 1_000 / bytes_per_second.max(1);
    let pace = Duration::from_millis(pace);
    let mut progress = Progress::Unknown;
    loop {
        sleep(match progress {
            Progress::At(_) => pace,
            _ => POLL_INTERVAL.min(interval),
        })
        .await;
        if !replica.leads() {
            progress = Progress::Unknown;
            continue;
        }
        let view = replica.raft.state().view();
        let last = match view.hash_pass() {
            Ok(last) => last,
            Err(error) => {
                tracing::error!(%error, "cannot read the progress of the hash pass");
                continue;
            }
        };
        let now = replica.raft.now_stamp();
        if let Some(from) = due(&progress, last, now, interval)
            && let Some(next) = hash_range(&replica, from).await
        {
            progress = next.map_or(Progress::Done, Progress::At);
        }
    }
}

/// Where the next range begins, if one is due.
fn due(
    progress: &Progress,
    last: Option<HashPass>,
    now: StampMillis,
    interval: Duration,
) -> Option<Bytes> {
    let Some(last) = last else {
        return Some(Bytes::new());
    };
    let age = Duration::from_millis(now.get().saturating_sub(last.clock.get()));
    match progress {
        Progress::At(next) => Some(next.clone()),
        _ if age >= interval => Some(Bytes::new()),
        // Hash the range again: only its result shows where the next one begins.
        Progress::Unknown if !last.from.is_empty() => Some(last.from),
        Progress::Unknown | Progress::Done => None,
    }
}

/// Makes all replicas hash a range. Returns the start of the next, if any, or `None` to retry.
async fn hash_range(replica: &Replica, from: Bytes) -> Option<Option<Bytes>> {
    let mut hashes = replica.raft.range_hashes();
    let before = hashes.borrow().back().map(|found| found.index);
    let operation = Operation::HashAt {
        bytes_max: RANGE_BYTES,
        from,
    };
    match replica.execute(&operation, DEADLINE).await {
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Ok => {}
        _ => return None,
    }
    let newer = hashes.wait_for(|done| done.back().map(|found| found.index) > before);
    let done = timeout(DEADLINE, newer).await.ok()?.ok()?;
    Some(done.back()?.next.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    #[test]
    fn a_pass_begins_daily_and_continues_under_the_next_leader() {
        let now = StampMillis::new(100 * 24 * 3_600_000);
        let pass = |hours: u64, from: &'static [u8]| {
            Some(HashPass {
                clock: StampMillis::new(now.get() - hours * 3_600_000),
                from: Bytes::from_static(from),
            })
        };
        let due = |progress: &Progress, last| due(progress, last, now, DAY);
        let start = Some(Bytes::new());
        assert_eq!(due(&Progress::Unknown, None), start);
        assert_eq!(due(&Progress::Unknown, pass(24, b"k")), start);
        assert_eq!(due(&Progress::Done, pass(24, b"k")), start);
        assert_eq!(due(&Progress::Done, pass(23, b"k")), None);
        assert_eq!(due(&Progress::Unknown, pass(23, b"")), None);
        let middle = Some(Bytes::from_static(b"k"));
        assert_eq!(due(&Progress::Unknown, pass(23, b"k")), middle);
        let next = Bytes::from_static(b"n");
        assert_eq!(due(&Progress::At(next.clone()), pass(0, b"k")), Some(next));
    }
}
