//! Node reports. Any node relays a request to a node that the operator cannot reach.
//!
//! ```text
//! kelp status --client port--> any node --peer link--> the node that the operator does not reach
//! ```
//!
//! The request is sent as `members`, also between nodes. An older node rejects it as an invalid
//! membership change and keeps the connection.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::history::RecentRequest;

/// The kind of report. Each equals the reply to the client request of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportKind {
    /// The node's view of itself and the cluster, as JSON.
    Status,
    /// Its metrics, in the Prometheus text format.
    Metrics,
    /// Its most recent slow requests, as JSON.
    SlowLog,
}

/// A request for one member's report. Other members forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportRequest {
    /// The requested report.
    pub report: ReportKind,
    /// The id of the target node.
    pub node: u16,
}

impl ReportRequest {
    /// The JSON text.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("names and numbers always encode")
    }

    /// Reads the JSON text; `None` if it is something else.
    pub(crate) fn decode(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

/// An entry of the report [`ReportKind::SlowLog`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SlowRequest<Key = String> {
    /// The report omits it.
    #[serde(default)]
    pub node: u16,
    pub ago_ms: u64,
    pub took_ms: u64,
    pub operation: String,
    pub status: String,
    pub request_bytes: u64,
    /// The start of the key, escaped. It is optional for a reader that may hide it.
    pub key: Key,
    /// The client that sent it.
    pub client: String,
}

impl<Key: DeserializeOwned> SlowRequest<Key> {
    /// Reads the report of `node`.
    pub fn decode_all(node: u16, report: &str) -> serde_json::Result<Vec<Self>> {
        let mut requests: Vec<Self> = serde_json::from_str(report)?;
        for request in &mut requests {
            request.node = node;
        }
        Ok(requests)
    }
}

/// Produces the reports of this node.
pub trait Reports: Send + Sync + 'static {
    fn report(&self, kind: ReportKind) -> String;
    /// The report for the console of another node.
    fn recent(&self, request: RecentRequest) -> String;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_reads_back_and_is_no_change_of_members() {
        let question = ReportRequest {
            report: ReportKind::SlowLog,
            node: 3,
        };
        assert_eq!(question.encode(), r#"{"report":"slow_log","node":3}"#);
        assert_eq!(
            ReportRequest::decode(question.encode().as_bytes()),
            Some(question)
        );
        let change = br#"{"change":{"remove":{"id":3}}}"#;
        assert_eq!(ReportRequest::decode(change), None);
    }
}
