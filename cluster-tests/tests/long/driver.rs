//! The program under test, and clients of its nodes.

use std::panic::Location;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use kelp_admin::status_report::StatusReport;
use kelp_client::Client;
use kelp_test_kit::{DevCluster, Kelp, PROGRAM_VARIABLE, eventually_within, kelp_program};

/// Tests that run at once, whatever the number of test threads. Unoptimised nodes are bound by the
/// processor, so more are not faster, and starved nodes hold elections that the tests do not expect.
fn running_max() -> usize {
    match std::env::var_os(PROGRAM_VARIABLE) {
        None => 2,
        Some(_) => 4,
    }
}

/// Only a hang takes so long.
const HANG: Duration = Duration::from_mins(1);

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// Counts a test as running until its thread ends.
struct Slot;

impl Slot {
    fn take() -> Self {
        let running = RUNNING.lock().expect("counting does not panic");
        let running = ENDED.wait_while(running, |running| *running >= running_max());
        *running.expect("counting does not panic") += 1;
        Self
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *RUNNING.lock().expect("counting does not panic") -= 1;
        ENDED.notify_one();
    }
}

/// Waits until the calling test may run, see [`running_max`]. A second call returns at once.
pub(crate) fn wait_for_slot() {
    thread_local!(static SLOT: Slot = Slot::take());
    SLOT.with(|_| {});
}

/// The program of this build, in a new folder. Waits until the calling test may run.
pub(crate) fn program() -> Kelp {
    wait_for_slot();
    Kelp::new(kelp_program().expect("it was built before"))
}

/// The flags of a node whose three ports begin at `port`.
pub(crate) fn listeners(port: u16) -> String {
    let (peer, http) = (port + 1, port + 2);
    format!("--client 127.0.0.1:{port} --peer 127.0.0.1:{peer} --http 127.0.0.1:{http}")
}

/// The client addresses of all nodes, as `--endpoints` takes them.
pub(crate) fn endpoints(cluster: &DevCluster) -> String {
    let nodes = cluster.nodes().expect("it runs").into_iter();
    nodes.map(|node| node.client).collect::<Vec<_>>().join(",")
}

/// A client of one node, with a timeout that only a hang reaches.
pub(crate) fn client_of(endpoint: &str) -> Client {
    let builder = Client::builder().endpoints([endpoint]);
    let client = builder.timeout(HANG).build();
    client.expect("the address is valid")
}

/// Waits for a status report of a node that satisfies the predicate.
///
/// A failure names the line of the caller, which an `async fn` cannot, and the last report.
#[track_caller]
pub(crate) fn report_when(
    endpoint: &str,
    holds: impl Fn(&StatusReport) -> bool,
) -> impl Future<Output = StatusReport> {
    let (client, caller) = (client_of(endpoint), Location::caller());
    Box::pin(async move {
        let mut last = None;
        let found = eventually_within(2 * HANG, async || {
            let report = last.insert(client.status().await).as_ref().ok()?;
            Some(StatusReport::decode(report.as_bytes()).expect("it is valid")).filter(&holds)
        });
        let found = tokio::time::timeout(HANG, found).await;
        found.unwrap_or_else(|_| panic!("{caller}: not in time; the last report: {last:?}"))
    })
}
