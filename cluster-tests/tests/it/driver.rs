//! The program under test, and clients of its nodes.

use std::time::Duration;

use kelp_client::Client;
use kelp_server::status_report::StatusReport;
use kelp_test_kit::{Kelp, eventually, kelp_program};

/// The program of this build, in a new folder.
pub(crate) fn program() -> Kelp {
    Kelp::new(kelp_program().expect("it was built before"))
}

/// A client of one node, with a timeout that only a hang reaches.
pub(crate) fn client_of(endpoint: &str) -> Client {
    let builder = Client::builder().endpoints([endpoint]);
    let client = builder.timeout(Duration::from_mins(1)).build();
    client.expect("the address is valid")
}

/// Waits for a status report of a node that satisfies the predicate.
pub(crate) async fn report_when(
    endpoint: &str,
    holds: impl Fn(&StatusReport) -> bool,
) -> StatusReport {
    let client = client_of(endpoint);
    eventually(async || {
        let report = client.status().await.ok()?;
        Some(StatusReport::decode(report.as_bytes()).expect("it is valid")).filter(&holds)
    })
    .await
}
