//! What a run records beside its calls, so that its verdict follows from the history alone.

use serde::{Deserialize, Serialize};

use super::refused::Anomaly;

/// A fact about a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Note {
    /// What is tested. It is the first event.
    Run {
        /// A description of the servers.
        target: String,
        /// The names of the workloads.
        workloads: Vec<String>,
        /// The seed of requests and faults.
        seed: u64,
    },
    /// A fault that has ended.
    Fault {
        /// Its kind, such as `kill`.
        kind: String,
        /// Its description.
        text: String,
        /// When it began, in nanoseconds since the start of the run.
        from: u64,
        /// When it ended.
        to: u64,
        /// What the servers showed of it; `None` if nothing.
        effect: Option<String>,
    },
    /// Something wrong or doubtful that was seen during the run, and that its calls do not show.
    Finding {
        /// The workload or the part of the run that saw it.
        source: String,
        /// Its kind.
        anomaly: Anomaly,
        /// A readable explanation.
        reason: String,
    },
    /// Something that the run does not test, as a sentence.
    Untested(String),
}
