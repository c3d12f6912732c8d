//! The result and statistics of a run.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Failure, Trace};

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Its statistics.
    pub report: Report,
    /// Its failure, if any.
    pub failure: Option<Failure>,
}

/// The statistics of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The hash of the trace: equal runs have equal ones.
    pub digest: u64,
    /// Notes in the trace.
    pub notes: u64,
    /// Simulated duration, in milliseconds.
    pub virtual_ms: u64,
    /// Nodes of the cluster.
    pub nodes: u16,
    /// Operations that were begun, acknowledged, surely not executed, and of unknown outcome.
    pub operations: [u64; 4],
    /// Operations acknowledged during the fault phase; `None` if there was no such phase.
    pub under_faults: Option<u64>,
    /// How often each kind of fault struck.
    pub faults: BTreeMap<String, u64>,
    /// Other counters, by name.
    pub counters: BTreeMap<String, u64>,
    /// How often the run reached each rare situation.
    pub facts: BTreeMap<String, u64>,
    /// How often each workload ran: once or not at all.
    pub workloads: BTreeMap<String, u64>,
    /// The history of operations, as lines of JSON; not part of printed reports.
    #[serde(skip)]
    pub history: String,
}

impl Report {
    /// An empty report, for a run that was aborted.
    pub fn none(seed: u64, trace: &Trace) -> Self {
        Self {
            seed,
            digest: trace.digest(),
            notes: trace.count(),
            ..Self::default()
        }
    }

    /// All counts with their names, for a table.
    pub fn rows(&self) -> Vec<(String, u64)> {
        let mut rows = vec![(format!("clusters of {}", self.nodes), 1)];
        let named = ["begun", "acknowledged", "refused", "unknown"];
        let operations = named.iter().zip(self.operations);
        rows.extend(operations.map(|(name, count)| (format!("operations {name}"), count)));
        let groups = [
            ("fault", &self.faults),
            ("count", &self.counters),
            ("fact", &self.facts),
            ("workload", &self.workloads),
        ];
        for (group, counts) in groups {
            let counts = counts.iter();
            rows.extend(counts.map(|(name, count)| (format!("{group} {name}"), *count)));
        }
        rows
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [begun, acknowledged, refused, unknown] = self.operations;
        write!(
            formatter,
            "seed {}: {} nodes, {:.1} virtual s, {begun} operations ({acknowledged} acknowledged, \
             {refused} refused, {unknown} unknown), ",
            self.seed,
            self.nodes,
            std::time::Duration::from_millis(self.virtual_ms).as_secs_f64(),
        )?;
        for (kind, count) in &self.faults {
            write!(formatter, "{kind} {count}, ")?;
        }
        write!(
            formatter,
            "digest {:016x} of {} notes",
            self.digest, self.notes
        )
    }
}
