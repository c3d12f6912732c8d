//! Deletes the rows of the expiry index whose keys or deadlines are gone (docs/adr/0092).
//!
//! After writes, the leader checks a sample of the index. It walks the index only while much of it
//! is obsolete, so a deleted row costs a few lookups at any size of the data.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_redis::Span;
use kelp_redis::expiry_index::obsolete::IndexView;
use kelp_seams::Executor;
use kelp_state::{EXACT_FEATURES, IndexSample, StateError, StateView};

use crate::replica::{Replica, maintenance};

/// The pause between checks.
const PERIOD: Duration = Duration::from_secs(1);
/// A check pauses this many times as long as it has read, because records can be large.
const PAUSE_FACTOR: u32 = 50;
/// The rows of a check. It finds the obsolete share with a standard error of 4%.
const CHECKED_ROWS_MAX: usize = 128;

/// A walk starts when this fraction of the index is obsolete,
const INDEX_DIVISOR: u64 = 4;
/// and at least this fraction of the data, whose records the walk reads,
const DATA_DIVISOR: u64 = 100;
/// and at least a block of a table.
const OBSOLETE_BYTES_MIN: u64 = 4 << 10;

/// The commands of a round share a commit, so that the walk keeps up with busy writers.
const ROUND_STEPS_MAX: usize = 16;
/// A round ends after reading for this long, because apply repeats those reads while writes wait.
const ROUND_TIME_MAX: Duration = Duration::from_millis(20);

/// Runs until the node stops.
pub(super) async fn run(replica: &Replica, executor: &dyn Executor) {
    // What the last check has seen, if it has found no work.
    let mut checked = None;
    loop {
        replica.raft.ticks().next(PERIOD).await;
        if !replica.leads() || replica.raft.features() < EXACT_FEATURES {
            checked = None;
            continue;
        }
        // Before the view, which then has these writes.
        let write_count = replica.raft.write_volume().count;
        let sample = replica.raft.counts().sample_expiry_index(CHECKED_ROWS_MAX);
        let seen = Some((write_count, sample.bytes));
        if seen == checked || !is_worth_a_walk(&sample, sample.bytes) {
            continue;
        }
        let (view, started) = (replica.raft.state().view(), replica.clock.monotonic());
        let check = move || read_index(&view, |index| spans_to_walk(index, &sample));
        match maintenance::read(executor, check).await {
            Some(Some(spans)) => {
                for span in spans {
                    walk(replica, executor, span).await;
                }
            }
            Some(None) => {
                checked = seen;
                let elapsed = replica.clock.monotonic().saturating_duration_since(started);
                tokio::time::sleep(elapsed * PAUSE_FACTOR).await;
            }
            None => {}
        }
    }
}

fn is_worth_a_walk(sample: &IndexSample, obsolete_bytes: u64) -> bool {
    let shares = (sample.bytes / INDEX_DIVISOR).max(sample.data_bytes / DATA_DIVISOR);
    obsolete_bytes >= shares.max(OBSOLETE_BYTES_MIN)
}

fn spans_to_walk(
    index: &IndexView<'_>,
    sample: &IndexSample,
) -> kelp_redis::Result<Option<[Span; 2]>> {
    let (mut obsolete, mut all) = (0, 0);
    for (row, weight) in &sample.rows {
        all += u128::from(*weight);
        obsolete += u128::from(*weight) * u128::from(index.is_obsolete(row)?);
    }
    let bytes = u128::from(sample.bytes) * obsolete / all.max(1);
    let bytes = u64::try_from(bytes).expect("a share is at most the whole");
    Ok(is_worth_a_walk(sample, bytes).then(|| index.distant_spans()))
}

/// `None` if it has ended early. The next check then finds the rest.
async fn walk(replica: &Replica, executor: &dyn Executor, mut rest: Span) -> Option<()> {
    while !rest.is_empty() {
        replica.leads().then_some(())?;
        let (mut proposals, end) = (Vec::new(), replica.clock.monotonic() + ROUND_TIME_MAX);
        while !rest.is_empty()
            && proposals.len() < ROUND_STEPS_MAX
            && replica.clock.monotonic() < end
        {
            let view = replica.raft.state().view();
            let step = move || Ok((read_index(&view, |index| index.step(&mut rest))?, rest));
            let command;
            (command, rest) = maintenance::read(executor, step).await?;
            proposals.extend(command.map(|command| maintenance::propose(replica, command)));
        }
        for reply in join_all(proposals).await {
            reply?;
        }
    }
    Some(())
}

fn read_index<T>(
    view: &StateView,
    read: impl FnOnce(&IndexView<'_>) -> kelp_redis::Result<T>,
) -> Result<T, StateError> {
    let time = view.time()?;
    view.redis(0)?.read(|store| {
        read(&IndexView {
            store,
            clock: time.clock.get(),
            unix_offset: time.unix_offset,
        })
    })
}
