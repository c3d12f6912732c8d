//! Waits until a cluster serves: a leader is elected and every node answers and follows it.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_client::Client;
use kelp_command::Failure;
use kelp_server::observe::status_report::{ReportedRole, StatusReport};
use tokio::time::sleep;

use crate::base::tls_files::tls_of_bundle;

const POLL: Duration = Duration::from_millis(50);
/// A node that needs longer than this to answer is not ready.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of one node. It shows the node's own certificate, which is an administrator also after
/// `kelp auth enable`.
pub(crate) fn client(endpoint: &str, certs: &Path) -> Result<Client, Failure> {
    let builder = Client::builder()
        .endpoints([endpoint])
        .timeout(ANSWER_TIMEOUT);
    Ok(builder.tls(tls_of_bundle(certs)?).build()?)
}

/// Waits until the nodes of all `clients` follow one leader, and returns its id.
pub(crate) async fn wait(clients: Vec<Client>) -> u16 {
    loop {
        let reports = join_all(clients.iter().map(status)).await;
        if let Some(leader) = common_leader(&reports) {
            return leader;
        }
        sleep(POLL).await;
    }
}

async fn status(client: &Client) -> Option<StatusReport> {
    let json = client.status().await.ok()?;
    StatusReport::decode(json.as_bytes()).ok()
}

/// The leader that all nodes name, if each of them answers and the leader itself agrees.
fn common_leader(reports: &[Option<StatusReport>]) -> Option<u16> {
    let leader = reports.first()?.as_ref()?.leader?;
    let follows = |report: &Option<StatusReport>| {
        report.as_ref().is_some_and(|report| {
            report.leader == Some(leader)
                && (report.node == leader) == (report.role == ReportedRole::Leader)
        })
    };
    reports.iter().all(follows).then_some(leader)
}
