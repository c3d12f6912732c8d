//! Gets the status of a member whose version has no reports between nodes, during an upgrade.
//!
//! Without it, the console would show such members as down, and the cluster as without a quorum.

use std::error::Error;

use kelp_admin::status_report::ReportedMember;
use kelp_client::{Connection, ConnectionOptions};
use kelp_server::security::tls::node_tls;
use kelp_state::NodeId;
use kelp_wire::Request;
use tokio::time::Instant;

use crate::api::Api;
use crate::api::rounds::ANSWER_TIME_MAX;

/// Asks the member's client port as `kelp status` does, with this node's certificate.
pub(super) async fn status(api: &Api, member: &ReportedMember) -> Result<String, Box<dyn Error>> {
    let material = &api.parts.node.access.certificates().material;
    let options = ConnectionOptions {
        tls: Some(node_tls(
            material,
            api.parts.node.cluster,
            Some(NodeId::new(member.id)),
        )?),
        ..ConnectionOptions::default()
    };
    let (transport, deadline) = (&*api.parts.transport, Instant::now() + ANSWER_TIME_MAX);
    let connection = Connection::open(transport, &member.client, &options, deadline).await?;
    let reply = connection.call(&Request::Status, deadline).await?;
    let text = String::from_utf8(reply.value.into())?;
    if reply.status.is_error() {
        return Err(text.into());
    }
    Ok(text)
}
