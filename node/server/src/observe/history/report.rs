//! The report `recent`, which the node that serves a console gets from the other members.
//!
//! Format: docs/formats/peer.md. Readers ignore fields and series that they do not know.

use kelp_admin::status_report::StatusReport;
use serde::{Deserialize, Serialize};

use super::{Event, Samples};

/// Asks a peer for its report. It travels like a membership change, which an older node refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentRequest {
    /// How far back samples and events are wanted. A duration, because clocks differ.
    pub recent_seconds: u32,
}

impl RecentRequest {
    pub fn encode(self) -> String {
        serde_json::to_string(&self).expect("a number always encodes")
    }

    /// Reads the JSON text; `None` if it is something else.
    pub fn decode(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

/// Everything that the console shows of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentReport {
    /// The node's clock, which the times of its samples and events follow.
    pub now_ms: u64,
    pub status: StatusReport,
    pub disk: DiskFigures,
    pub samples: Samples,
    pub events: Vec<Event>,
}

impl RecentReport {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts always encode")
    }
}

/// What a node has on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFigures {
    pub log_bytes: u64,
    pub tables: u64,
    pub table_bytes: u64,
    pub compaction_debt_bytes: u64,
    pub free_bytes: Option<u64>,
    pub full: bool,
}
