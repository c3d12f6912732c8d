//! SLOWLOG and LATENCY. A duration runs from a command's arrival to its reply.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::arguments::{integer, is};
use kelp_redis::route::SlowCommand;
use kelp_redis::{Error, Reply, Result};

use crate::base::lock::lock;

/// The limits of a kept command, as in Redis.
const ARGUMENT_COUNT_MAX: usize = 32;
const ARGUMENT_BYTES_MAX: usize = 128;
/// Seconds with a spike that are kept, as in Redis.
const SPIKE_COUNT_MAX: usize = 160;
/// The only latency event.
const EVENT: &str = "command";

#[derive(Default)]
pub(super) struct SlowCommands(Mutex<State>);

#[derive(Default)]
struct State {
    next_id: u64,
    /// The newest first.
    entries: VecDeque<Reply>,
    /// Unix seconds and milliseconds, the oldest first.
    spikes: VecDeque<[u64; 2]>,
    worst_millis: u64,
}

impl SlowCommands {
    /// `fields` are those of a SLOWLOG entry after its id.
    pub(super) fn add(&self, fields: [Reply; 5], count_max: u64) {
        let mut state = lock(&self.0);
        let entry = [Reply::count(state.next_id)]
            .into_iter()
            .chain(fields)
            .collect();
        state.next_id += 1;
        state.entries.push_front(Reply::Array(entry));
        state
            .entries
            .truncate(usize::try_from(count_max).unwrap_or(usize::MAX));
    }

    pub(super) fn add_spike(&self, unix_seconds: u64, took: Duration) {
        let (mut state, millis) = (
            lock(&self.0),
            u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
        );
        state.worst_millis = state.worst_millis.max(millis);
        match state.spikes.back_mut() {
            Some([second, worst]) if *second == unix_seconds => *worst = millis.max(*worst),
            _ => state.spikes.push_back([unix_seconds, millis]),
        }
        if state.spikes.len() > SPIKE_COUNT_MAX {
            state.spikes.pop_front();
        }
    }

    pub(super) fn answer(&self, command: SlowCommand, arguments: &[Bytes]) -> Result<Reply> {
        let State {
            entries,
            spikes,
            worst_millis,
            ..
        } = &mut *lock(&self.0);
        let is_meant = arguments.is_empty() || arguments.iter().any(|event| is(event, EVENT));
        Ok(match command {
            SlowCommand::LogGet => {
                let count = arguments
                    .first()
                    .map_or(Ok(10), |count| integer(count))
                    .ok()
                    .filter(|count| *count >= -1);
                let count =
                    count.ok_or(Error::of("ERR count should be greater than or equal to -1"))?;
                Reply::Array(
                    entries
                        .iter()
                        .take(usize::try_from(count).unwrap_or(usize::MAX))
                        .cloned()
                        .collect(),
                )
            }
            SlowCommand::LogLength => Reply::count(entries.len()),
            SlowCommand::LogReset => {
                entries.clear();
                Reply::ok()
            }
            SlowCommand::LatencyHistory => Reply::Array(
                spikes
                    .iter()
                    .filter(|_| is_meant)
                    .map(|spike| Reply::Array(spike.map(Reply::count).into()))
                    .collect(),
            ),
            SlowCommand::LatencyLatest => {
                let latest = spikes
                    .back()
                    .map(|[second, millis]| [*second, *millis, *worst_millis].map(Reply::count));
                Reply::Array(
                    latest
                        .into_iter()
                        .map(|numbers| {
                            Reply::Array([Reply::bulk(EVENT)].into_iter().chain(numbers).collect())
                        })
                        .collect(),
                )
            }
            SlowCommand::LatencyReset if !is_meant => Reply::Integer(0),
            SlowCommand::LatencyReset => {
                *worst_millis = 0;
                Reply::count(!std::mem::take(spikes).is_empty())
            }
            SlowCommand::LatencyDoctor => Reply::text(format!(
                "{} recent seconds had a reply over latency-monitor-threshold; the worst took {worst_millis} ms. `kelp doctor` checks the cluster.\n",
                spikes.len()
            )),
        })
    }
}

/// A bounded copy of a command.
pub(super) fn shortened(arguments: &[Bytes]) -> Vec<Bytes> {
    let kept = if arguments.len() > ARGUMENT_COUNT_MAX {
        ARGUMENT_COUNT_MAX - 1
    } else {
        arguments.len()
    };
    let copies = arguments[..kept].iter().map(|argument| {
        match argument.split_at_checked(ARGUMENT_BYTES_MAX) {
            Some((start, rest @ [_, ..])) => {
                [start, format!("... ({} more bytes)", rest.len()).as_bytes()]
                    .concat()
                    .into()
            }
            _ => Bytes::copy_from_slice(argument),
        }
    });
    let more = arguments.len() - kept;
    copies
        .chain((more > 0).then(|| format!("... ({more} more arguments)").into()))
        .collect()
}
