//! `kelp kube found`: signals the nodes once none of them has a log, and ends when one has.

use futures_util::future::join_all;
use kelp_admin::config::members::MemberSettings;
use kelp_command::{Exit, Failure, terminal};
use kelp_server::process::founding::{FoundingSignal, PORT_DISTANCE, WaitingNode};
use kelp_state::NodeId;
use tokio::time::Instant;

use super::{Pod, RETRY_PAUSE, Waiting};
use crate::cluster::status::query_status;

enum Seen {
    Waiting(Box<WaitingNode>),
    /// It was signalled before.
    RunningEmpty,
    HasLog,
    Silent(String),
}

pub(super) async fn run(pod: &Pod) -> Result<Exit, Failure> {
    let signal = FoundingSignal::new(&pod.settings.certs)?;
    let mut waiting = Waiting::default();
    loop {
        let members = pod.members().iter();
        let seen = join_all(members.map(|member| look_at(pod, &signal, member))).await;
        let (mut nodes, mut silent) = (Vec::new(), Vec::new());
        for seen in seen {
            match seen {
                Seen::HasLog => {
                    terminal::message("the cluster exists");
                    return Ok(Exit::Done);
                }
                Seen::Waiting(node) => nodes.push(node),
                Seen::RunningEmpty => {}
                Seen::Silent(cause) => silent.push(cause),
            }
        }
        let cause = if silent.is_empty() {
            // A node that misses its signal gets it in the next round.
            join_all(nodes.into_iter().map(|node| node.signal())).await;
            "all nodes are empty, and get the signal to start".to_owned()
        } else {
            format!("waiting for {}", silent.join("; "))
        };
        waiting.pause(cause).await;
    }
}

async fn look_at(pod: &Pod, signal: &FoundingSignal, member: &MemberSettings) -> Seen {
    let (host, port) = member.peer.rsplit_once(':').unwrap_or_default();
    let port = port.parse::<u32>().unwrap_or_default() + u32::from(PORT_DISTANCE);
    let node = NodeId::new(member.id);
    let cause = match signal.find(node, &format!("{host}:{port}")).await {
        Ok(node) => return Seen::Waiting(Box::new(node)),
        Err(cause) => cause,
    };
    let deadline = Instant::now() + 2 * RETRY_PAUSE;
    match query_status(&pod.target, &member.client, deadline).await {
        // A restored node has a state before it has a log.
        Ok(status) if status.last_log.or(status.applied).is_some() => Seen::HasLog,
        Ok(_) => Seen::RunningEmpty,
        Err(_) => Seen::Silent(format!("node {node} at {host}: {cause}")),
    }
}
