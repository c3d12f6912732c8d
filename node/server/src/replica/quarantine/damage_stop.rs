//! Takes a node with a corrupt disk out of service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass};
use kelp_state::{Member, NodeId};
use kelp_storage::{Damage, Database, Quarantine};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::notice::{self, Notice};
use super::{QuarantineParts, replacement_text};
use crate::base::events::wait_until_set;

/// Total timeout to stop Raft, notify members and write the marker, even if disk or network hang.
const END_TIME_MAX: Duration = Duration::from_secs(2);

/// Timeout for notifying a member. If it fails, another member relays the notice.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before a member that cannot be reached is tried again.
const NOTIFY_PAUSE: Duration = Duration::from_millis(100);

/// Watches the node's database for corruption.
pub(crate) struct DamageStop {
    found: watch::Receiver<Option<Arc<Damage>>>,
    marked: watch::Receiver<Option<()>>,
    /// Set when the steps of the quarantine have finished.
    ended: watch::Sender<Option<Arc<Damage>>>,
}

impl DamageStop {
    pub(crate) fn new(database: &Database) -> Self {
        let (found_sender, found) = watch::channel(None);
        let (marked_sender, marked) = watch::channel(None);
        let found_sender = move |damage: &Damage| {
            found_sender.send_replace(Some(Arc::new(damage.clone())));
        };
        database.on_damage(Box::new(found_sender));
        database.on_quarantined(Box::new(move |_| {
            marked_sender.send_replace(Some(()));
        }));
        Self {
            found,
            marked,
            ended: watch::Sender::new(None),
        }
    }

    pub(crate) fn damage(&self) -> Option<Arc<Damage>> {
        self.found.borrow().clone()
    }

    /// Waits for corruption, then stops Raft. Leadership is not transferred, because that would use
    /// the untrusted log; the other members hold an election.
    pub(crate) async fn run(&self, parts: QuarantineParts) {
        let damage = wait_until_set(&self.found).await;
        tracing::error!(
            %damage,
            "this node is quarantined and ends: {}",
            replacement_text(damage.kind)
        );
        let members = parts.raft.status().members;
        let end = async {
            let notified = notify_all(&parts, &damage, &members);
            tokio::join!(
                parts.raft.shutdown(),
                notified,
                wait_until_set(&self.marked)
            )
        };
        if timeout(END_TIME_MAX, end).await.is_err() {
            tracing::warn!("timed out reporting or recording the quarantine");
        }
        self.ended.send_replace(Some(damage));
    }

    /// Resolves with the exit reason when the quarantine steps have finished.
    pub(crate) async fn ended(&self) -> String {
        let damage = wait_until_set(&self.ended.subscribe()).await;
        format!("its data cannot be trusted: {damage}")
    }
}

async fn notify_all(parts: &QuarantineParts, damage: &Damage, members: &BTreeMap<NodeId, Member>) {
    let notice = Notice {
        node: parts.node,
        boot: parts.boot,
        quarantine: Quarantine::new(damage, parts.clock.wall()),
    };
    let request = notice::encode_request(parts.group, &notice);
    let others = members.keys().filter(|member| **member != parts.node);
    join_all(others.map(|member| notify(&*parts.bus, *member, &request))).await;
}

/// Retries until the member replies or the timeout expires.
async fn notify(bus: &dyn PeerBus, member: NodeId, request: &Bytes) {
    let until = Instant::now() + NOTIFY_TIMEOUT;
    loop {
        let call = bus.call(member, PeerClass::Control, request.clone(), NOTIFY_TIMEOUT);
        match call.await {
            Ok(_) => return,
            Err(error) if Instant::now() + NOTIFY_PAUSE >= until => {
                tracing::warn!(%member, %error, "a member was not told of the quarantine");
                return;
            }
            Err(_) => sleep(NOTIFY_PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests;
