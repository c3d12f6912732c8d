//! SLOWLOG and LATENCY. A duration runs from a command's arrival to its reply.
//!
//! All commands are slow when the node is overloaded, and most entries are never read. So an entry
//! is kept as plain values, and becomes a reply only in SLOWLOG GET.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is};
use kelp_redis::route::SlowCommand;

use crate::ports::connections::{KeyStart, VisibleKeys};
use crate::ports::failure::{Failure, Result};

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
    /// With their ids, the newest first.
    entries: VecDeque<(u64, SlowEntry)>,
    /// Unix seconds and milliseconds, the oldest first.
    spikes: VecDeque<[u64; 2]>,
    worst_millis: u64,
}

/// A slow command. It shares no memory with the connection's input.
pub(super) struct SlowEntry {
    pub(super) unix_seconds: u64,
    pub(super) took: Duration,
    /// Its name in the table.
    pub(super) name: &'static str,
    /// Empty if it has none.
    pub(super) key: KeyStart,
    /// The whole command, if it was observed.
    pub(super) words: Option<Shortened>,
    pub(super) address: SocketAddr,
    pub(super) client_name: String,
}

/// A bounded copy of a command.
pub(super) struct Shortened {
    /// For each kept argument its whole length, then its start.
    kept: Vec<u8>,
    dropped_count: usize,
}

impl SlowCommands {
    pub(super) fn add(&self, entry: SlowEntry, count_max: u64) {
        let mut state = lock(&self.0);
        let id = state.next_id;
        state.next_id += 1;
        state.entries.push_front((id, entry));
        state
            .entries
            .truncate(usize::try_from(count_max).unwrap_or(usize::MAX));
    }

    pub(super) fn add_spike(&self, unix_seconds: u64, took: Duration) {
        let mut state = lock(&self.0);
        let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        state.worst_millis = state.worst_millis.max(millis);
        match state.spikes.back_mut() {
            Some([second, worst]) if *second == unix_seconds => *worst = millis.max(*worst),
            _ => state.spikes.push_back([unix_seconds, millis]),
        }
        if state.spikes.len() > SPIKE_COUNT_MAX {
            state.spikes.pop_front();
        }
    }

    pub(super) fn answer(
        &self,
        command: SlowCommand,
        arguments: &[Bytes],
        visible: &VisibleKeys,
    ) -> Result<Reply> {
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
                let count = count.ok_or(Failure::of(
                    "ERR count should be greater than or equal to -1",
                ))?;
                Reply::Array(
                    entries
                        .iter()
                        .take(usize::try_from(count).unwrap_or(usize::MAX))
                        .map(|(id, entry)| entry.reply(*id, visible))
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

impl SlowEntry {
    /// Any argument may be a key or a value, so only a reader of all keys gets them.
    fn reply(&self, id: u64, visible: &VisibleKeys) -> Reply {
        let words = match &self.words {
            Some(command) if visible.has_all() => command.words(),
            _ => {
                let key = Some(self.key.as_bytes());
                let key = key.filter(|key| !key.is_empty() && visible.has(key));
                let name = self.name.split('|').map(Bytes::from);
                name.chain(key.map(Bytes::copy_from_slice)).collect()
            }
        };
        Reply::Array(vec![
            Reply::count(id),
            Reply::count(self.unix_seconds),
            Reply::count(self.took.as_micros()),
            Reply::bulks(words),
            Reply::bulk(self.address.to_string()),
            Reply::bulk(self.client_name.clone()),
        ])
    }
}

impl Shortened {
    pub(super) fn of(arguments: &[Bytes]) -> Self {
        let kept_count = if arguments.len() > ARGUMENT_COUNT_MAX {
            ARGUMENT_COUNT_MAX - 1
        } else {
            arguments.len()
        };
        let lengths = arguments[..kept_count].iter().map(Bytes::len);
        let bytes = lengths.map(|length| size_of::<usize>() + length.min(ARGUMENT_BYTES_MAX));
        let mut kept = Vec::with_capacity(bytes.sum());
        for argument in &arguments[..kept_count] {
            kept.extend_from_slice(&argument.len().to_ne_bytes());
            kept.extend_from_slice(&argument[..argument.len().min(ARGUMENT_BYTES_MAX)]);
        }
        Self {
            kept,
            dropped_count: arguments.len() - kept_count,
        }
    }

    /// The words as Redis shows them.
    fn words(&self) -> Vec<Bytes> {
        let (mut words, mut rest) = (Vec::new(), &self.kept[..]);
        while let Some((length, after)) = rest.split_first_chunk() {
            let length = usize::from_ne_bytes(*length);
            let (start, after) = after.split_at(length.min(ARGUMENT_BYTES_MAX));
            let mut word = start.to_vec();
            if length > start.len() {
                word.extend(format!("... ({} more bytes)", length - start.len()).bytes());
            }
            words.push(word.into());
            rest = after;
        }
        if self.dropped_count > 0 {
            words.push(format!("... ({} more arguments)", self.dropped_count).into());
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_command_is_cut_as_in_redis_and_keeps_nothing_of_its_input() {
        let long = Bytes::from(vec![b'v'; 1 << 20]);
        let mut arguments = vec!["sadd".into(), Bytes::new(), long.slice(..128), long.clone()];
        arguments.resize(40, "m".into());
        let command = Shortened::of(&arguments);
        drop(arguments);
        assert!(long.is_unique() && command.kept.capacity() < 1 << 10);
        let (words, start) = (command.words(), "v".repeat(128));
        let cut = format!("{start}... (1048448 more bytes)");
        assert_eq!(words[..5], ["sadd", "", &start, &cut, "m"]);
        assert_eq!(words[30..], ["m", "... (9 more arguments)"]);
    }
}
