//! A follower's question about the backups. Format: docs/formats/peer.md, part 3.

use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{NODE_KIND_FIRST, PeerBus, PeerClass, SendPermit};
use kelp_seams::WallMillis;
use kelp_state::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::{Backups, ReportedBackups};
use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const BACKUPS: u8 = NODE_KIND_FIRST + 12;

const ENVELOPE: Envelope = Envelope::new(BACKUPS, "message about backups");

const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// A request for a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// It has no effect while one is being taken.
    UnlessRunning = 1,
    /// It follows the one that is being taken.
    AfterRunning = 2,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answer {
    /// `None` from a node without a schedule.
    pub(super) progress: Option<ReportedBackups>,
    pub(super) was_running: bool,
}

impl Backups {
    /// Answers a peer. A node that no longer leads begins the generation when it leads again.
    pub(crate) fn answer_peer(&self, body: &[u8], now: WallMillis) -> Result<Bytes, MessageError> {
        let start = match body {
            [0] => None,
            [1] => Some(Start::UnlessRunning),
            [2] => Some(Start::AfterRunning),
            _ => return Err(ENVELOPE.malformed()),
        };
        let answer = Answer {
            was_running: start.is_some_and(|start| self.request(start)),
            progress: self.report(now),
        };
        let json = serde_json::to_vec(&answer).expect("numbers and texts always encode");
        Ok(ENVELOPE.reply(now, json.into()))
    }
}

/// `None` if the leader does not answer.
pub(super) async fn ask(
    bus: &dyn PeerBus,
    group: GroupId,
    leader: NodeId,
    start: Option<Start>,
) -> Option<Answer> {
    let body = vec![start.map_or(0, |start| start as u8)];
    let (request, class) = (ENVELOPE.request(group, body.into()), PeerClass::Forward);
    let permit = SendPermit::default();
    let called = bus.call_permitted(leader, class, request, ANSWER_TIME_MAX, permit.clone());
    let called = called.await;
    permit.withdraw();
    decode_reply(called.ok()?)
}

fn decode_reply(reply: Bytes) -> Option<Answer> {
    serde_json::from_slice(&ENVELOPE.reply_body(reply).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_schedule_says_so_and_refuses_other_bodies() {
        let (backups, now) = (Backups::default(), WallMillis::new(7));
        let reply = backups.answer_peer(&[0], now).unwrap();
        assert!(reply.ends_with(br#"{"progress":null,"was_running":false}"#));
        assert_eq!(decode_reply(reply).unwrap().progress, None);
        for body in [&[][..], &[3], &[0, 0]] {
            assert!(backups.answer_peer(body, now).is_err());
        }
    }
}
