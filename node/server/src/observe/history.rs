//! The node's recent past for the console: 15 minutes of samples, and the last events.
//!
//! ```text
//! counters --sampler, each second--> SampleRing --.
//! Raft, heartbeats, alarms ----------> EventLog --+--> RecentReport --> the serving node
//! ```
//!
//! Requests do no work for it: the sampler reads the counters of the metrics.

mod events;
mod quantile;
mod report;
mod ring;
mod sampler;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_admin::status_report::StatusReport;

use super::Observer;
use crate::replica::Replica;
use events::{CONFIRMATION_MS, EventLog, Facts};
use sampler::Reading;

pub use events::{EVENT_COUNT_MAX, Event};
pub use report::{DiskFigures, RecentReport, RecentRequest};
pub use ring::{SampleRing, Samples};
pub use sampler::SERIES;

/// A sample is taken this long after the full second, so that a timer's rounding cannot repeat one.
const SAMPLE_DELAY_MS: u64 = 5;

/// The sampler runs each second, so the process was paused if it has not for this long.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// The samples and events of this node.
pub struct History {
    observer: Observer,
    samples: Mutex<SampleRing>,
    events: Mutex<EventLog>,
}

impl History {
    pub(crate) fn new(observer: Observer) -> Arc<Self> {
        Arc::new(Self {
            observer,
            samples: Mutex::default(),
            events: Mutex::default(),
        })
    }

    /// Takes a sample each second, and looks for events then and at each change in Raft.
    pub(crate) async fn record(self: Arc<Self>, replica: Arc<Replica>) {
        let sources = &self.observer.inner.sources;
        let mut changes = replica.raft.status_watch();
        let mut last: Option<Reading> = None;
        let mut began = sources.now();
        loop {
            let began_before = std::mem::replace(&mut began, sources.now());
            let reading = Reading::of(&self.observer);
            if began.saturating_duration_since(began_before) >= PAUSE_MIN {
                lock(&self.events).note_pause(reading.wall_ms);
            }
            let facts = Facts::of(
                &reading,
                sources.quarantined(),
                foreign_nodes(&replica),
                replica.leadership.is_lost(),
            );
            lock(&self.events).observe(facts, reading.wall_ms);
            let mut pause_ms = 1_000 - reading.wall_ms % 1_000 + SAMPLE_DELAY_MS;
            if lock(&self.events).has_suspicion(reading.wall_ms) {
                pause_ms = pause_ms.min(CONFIRMATION_MS + SAMPLE_DELAY_MS);
            }
            match &last {
                Some(last) if last.second() == reading.second() => {}
                Some(before) => {
                    lock(&self.samples).put(reading.second(), &reading.since(before));
                    last = Some(reading);
                }
                None => last = Some(reading),
            }
            let elapsed = sources.now().saturating_duration_since(began);
            tracing::trace!(elapsed_ns = elapsed.as_nanos(), "counters sampled");
            tokio::select! {
                biased;
                result = changes.changed() => if result.is_err() { return },
                () = tokio::time::sleep(Duration::from_millis(pause_ms)) => {}
            }
        }
    }

    /// The report with the samples and events of the last `seconds`.
    pub fn report(&self, seconds: u32, status: StatusReport) -> RecentReport {
        let sources = &self.observer.inner.sources;
        let now_ms = sources.wall().get();
        let after = (now_ms / 1_000).saturating_sub(seconds.into());
        let (storage, raft) = (sources.storage(), sources.raft());
        let disk = DiskFigures {
            log_bytes: raft.snapshots.log_bytes,
            tables: storage.level_tables.iter().sum(),
            table_bytes: storage.level_bytes.iter().sum(),
            compaction_debt_bytes: storage.compaction_debt_bytes,
            free_bytes: sources.disk_free(),
            full: status.disk_full,
        };
        // The sampler starts no walk over the state, so a node that nobody watches makes none.
        drop(sources.data());
        let samples = lock(&self.samples).after(after, &SERIES);
        RecentReport {
            now_ms,
            status,
            disk,
            samples,
            events: lock(&self.events).after(after),
        }
    }
}

/// The nodes that the map assigns to another shard, also to one that is only planned.
fn foreign_nodes(replica: &Replica) -> BTreeSet<u16> {
    let (own, state) = (replica.raft.group(), replica.shards.state());
    let mut foreign = BTreeSet::new();
    for (group, shard) in &state.map.shards {
        let planned = shard
            .split
            .iter()
            .map(|split| (&split.child, &split.members));
        for (group, members) in planned.chain([(group, &shard.members)]) {
            if *group != own {
                foreign.extend(members.keys().map(|node| node.get()));
            }
        }
    }
    foreign
}
