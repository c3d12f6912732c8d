//! The peer message with all that a node holds, and the task that repeats it.
//!
//! Format: docs/formats/peer.md.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::join_all;
use kelp_raft::{NODE_KIND_FIRST, PeerBus, PeerClass, SendPermit};
use kelp_seams::Clock;
use kelp_state::NodeId;

use super::Holds;
use crate::replica::Replica;
use crate::replica::envelope::{Envelope, MessageError};

/// The kind of the message.
pub(crate) const HOLDS: u8 = NODE_KIND_FIRST + 16;

const ENVELOPE: Envelope = Envelope::new(HOLDS, "notice of holds");

/// How often a notice is repeated.
const PERIOD: Duration = Duration::from_millis(250);

/// A notice is valid for this long, so a write outlasts the hold of a node that has failed.
pub(super) const LEASE: Duration = Duration::from_millis(1_500);

/// The keys of a message, which then has 512 KiB. Other nodes do not hold further ones.
const KEYS_MAX: usize = 65_536;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Notice {
    /// By their hashes. A collision only causes an unnecessary wait.
    pub(super) keys: BTreeSet<u64>,
    pub(super) holds_scripts: bool,
    /// The part of the data that the leader cannot evict, and for which no write must wait.
    pub(super) exempt_bytes: u64,
}

impl Notice {
    pub(super) fn encode(&self) -> Bytes {
        let mut body = vec![u8::from(self.holds_scripts)];
        body.put_u64(self.exempt_bytes);
        for key in self.keys.iter().take(KEYS_MAX) {
            body.put_u64(*key);
        }
        body.into()
    }

    pub(crate) fn decode(mut body: &[u8]) -> Option<Self> {
        let (flag, exempt_bytes) = (body.try_get_u8().ok()?, body.try_get_u64().ok()?);
        let (keys, rest) = body.as_chunks();
        (flag <= 1 && rest.is_empty() && keys.len() <= KEYS_MAX).then(|| Self {
            keys: keys.iter().copied().map(u64::from_be_bytes).collect(),
            holds_scripts: flag == 1,
            exempt_bytes,
        })
    }
}

impl Holds {
    pub(crate) fn answer_peer(
        &self,
        from: NodeId,
        body: &[u8],
        clock: &dyn Clock,
    ) -> Result<Bytes, MessageError> {
        let notice = Notice::decode(body).ok_or(ENVELOPE.malformed())?;
        self.receive(from, notice, clock.monotonic());
        Ok(ENVELOPE.reply(clock.wall(), Bytes::new()))
    }
}

/// Runs until the node stops. It sleeps while the node holds nothing.
pub(crate) async fn run(replica: Arc<Replica>, bus: Arc<dyn PeerBus>) {
    let (holds, mut was_empty) = (&replica.proposer.holds, true);
    loop {
        let notice = holds.own_notice();
        let is_empty = notice == Notice::default();
        if std::mem::replace(&mut was_empty, is_empty) && is_empty {
            holds.changed.notified().await;
            continue;
        }
        let request = ENVELOPE.request(replica.group, notice.encode());
        let status = replica.raft.status();
        let (mut permits, mut calls) = (Vec::new(), Vec::new());
        for node in status
            .members
            .into_keys()
            .filter(|node| *node != status.node)
        {
            let permit = SendPermit::default();
            permits.push(permit.clone());
            calls.push(bus.call_permitted(
                node,
                PeerClass::Forward,
                request.clone(),
                PERIOD,
                permit,
            ));
        }
        // A call that fails is made up for by the next round, or by the end of the lease.
        let round = async { tokio::join!(join_all(calls), tokio::time::sleep(PERIOD)) };
        let outdated = async {
            while holds.own_notice() == notice {
                holds.changed.notified().await;
            }
        };
        tokio::select! {
            biased;
            _ = round => {}
            () = outdated => {}
        }
        for permit in permits {
            permit.withdraw();
        }
    }
}
