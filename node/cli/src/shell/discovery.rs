//! The shell's first contact: checks the login, and adds the other members to the endpoints, so
//! that the shell continues when the node that it was given fails.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::status_report::StatusReport;
use kelp_client::ClientError;
use kelp_command::Failure;
use kelp_command::refusal::is_denial;
use kelp_state::ClusterId;

use crate::base::connection::Target;

/// How long a member may delay the start, unless `--timeout` says otherwise.
const MEMBER_TIME_MAX: Duration = Duration::from_secs(2);

/// Returns `target` with the members that this host can reach and log in to.
pub(super) async fn connect(target: &Target, adds_members: bool) -> Result<Target, Failure> {
    let mut target = target.clone();
    let json = match target.client()?.status().await {
        Ok(json) => json,
        // The login is valid, but this user may not see the members.
        Err(ClientError::Refused { message, .. }) if is_denial(&message) => return Ok(target),
        Err(error) => return Err(Failure::from(&error)),
    };
    if !adds_members {
        return Ok(target);
    }
    let not_understood = || Failure::refused("a node sent what is not understood");
    let report = StatusReport::decode(json.as_bytes()).map_err(|_| not_understood())?;
    let cluster = report
        .cluster_id
        .parse::<ClusterId>()
        .map_err(|_| not_understood())?;
    // The user has not named these addresses, so another cluster must never answer there.
    target.cluster = Some(cluster);
    let probe = if target.is_timeout_given {
        target.clone()
    } else {
        target.within(MEMBER_TIME_MAX)
    };
    let others = report.members.into_iter();
    let others = others
        .filter(|member| member.id != report.node && !probe.endpoints.contains(&member.client))
        .map(async |member| {
            let is_reached = probe.connect(&member.client).await.is_ok();
            is_reached.then_some(member.client)
        });
    let reached = join_all(others).await;
    target.endpoints.extend(reached.into_iter().flatten());
    Ok(target)
}
