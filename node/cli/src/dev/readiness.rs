//! Waits until a cluster serves: every node answers and follows the leader of its shard.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::status_report::{ReportedRole, StatusReport};
use kelp_client::Client;
use kelp_command::Failure;
use tokio::time::sleep;

use crate::base::ClientArgs;

const POLL: Duration = Duration::from_millis(50);
/// A node that needs longer than this to answer is not ready.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of one node. It shows the node's own certificate, which is an administrator also after
/// `kelp auth enable`.
pub(crate) fn client(endpoint: &str, certs: &Path) -> Result<Client, Failure> {
    let target = ClientArgs::resolve_bundle(endpoint.to_owned(), certs.to_owned())?;
    target.within(ANSWER_TIMEOUT).client()
}

/// Waits until the nodes of all `clients` follow one leader in each shard. Returns the leaders.
pub(crate) async fn wait(clients: Vec<Client>) -> Vec<u16> {
    loop {
        let reports = join_all(clients.iter().map(status)).await;
        let reports: Option<Vec<_>> = reports.into_iter().collect();
        if let Some(leaders) =
            reports.and_then(|all| all.iter().map(|own| common_leader(own, &all)).collect())
        {
            return leaders;
        }
        sleep(POLL).await;
    }
}

async fn status(client: &Client) -> Option<StatusReport> {
    let json = client.status().await.ok()?;
    StatusReport::decode(json.as_bytes()).ok()
}

/// The leader that a node and all members of its shard name, if the leader itself agrees.
fn common_leader(own: &StatusReport, reports: &[StatusReport]) -> Option<u16> {
    let leader = own.leader?;
    let is_member =
        |report: &&StatusReport| own.members.iter().any(|member| member.id == report.node);
    let follows = |report: &StatusReport| {
        report.leader == Some(leader)
            && (report.node == leader) == (report.role == ReportedRole::Leader)
    };
    reports
        .iter()
        .filter(is_member)
        .all(follows)
        .then_some(leader)
}
