//! Relays quarantine notices and detects when a member returns.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::PeerClass;
use kelp_state::NodeId;
use tokio::time::sleep;

use super::notice::{self, Notice};
use super::{Alarms, QuarantineParts};

/// Relay interval, which bounds the time to notice a return. Usually there is nothing to relay.
const INTERVAL: Duration = Duration::from_secs(5);

/// Time for a member to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Keeps sending each notice to all members. The quarantined one replies once it is back.
pub(crate) async fn pass_on(parts: QuarantineParts, alarms: Arc<Alarms>) {
    loop {
        sleep(INTERVAL).await;
        let raised = alarms.raised();
        if raised.is_empty() {
            continue;
        }
        let members = parts.raft.status().members;
        if !members.is_empty() {
            alarms.keep(|node| members.contains_key(&node));
        }
        for notice in raised {
            let others = members.keys().copied().filter(|node| *node != parts.node);
            join_all(others.map(|member| pass_to(&parts, &alarms, &notice, member))).await;
        }
    }
}

async fn pass_to(parts: &QuarantineParts, alarms: &Alarms, notice: &Notice, member: NodeId) {
    let request = notice::encode_request(parts.group, notice);
    let answer = parts
        .bus
        .call(member, PeerClass::Control, request, ANSWER_TIME_MAX)
        .await;
    // Errors are ignored: the quarantined member is normally down.
    if let Ok(Ok(boot)) = answer.map(notice::decode_reply)
        && member == notice.node
    {
        alarms.runs(member, boot);
    }
}
