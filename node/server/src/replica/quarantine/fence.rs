//! Takes a node with a corrupt disk out of service.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{Boot, BusError, GroupId, Member, NodeId, PeerBus, PeerClass, Raft};
use kelp_seams::Clock;
use kelp_storage::{Damage, Database, Quarantine};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::notice::{self, Notice};
use super::replacement_text;

/// Total timeout to stop Raft, notify members and write the marker, even if disk or network hang.
const END_TIME_MAX: Duration = Duration::from_secs(2);

/// Timeout for notifying a member. If it fails, another member relays the notice.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before a member that cannot be reached is tried again.
const NOTIFY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct FenceParts {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) group: GroupId,
    pub(crate) raft: Raft,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Watches the node's database for corruption.
pub(crate) struct Fence {
    found: watch::Receiver<Option<Arc<Damage>>>,
    marked: watch::Receiver<bool>,
    ended: watch::Sender<bool>,
}

impl Fence {
    pub(crate) fn new(database: &Database) -> Self {
        let (found_sender, found) = watch::channel(None);
        let (marked_sender, marked) = watch::channel(false);
        let found_sender = move |damage: &Damage| {
            found_sender.send_replace(Some(Arc::new(damage.clone())));
        };
        database.on_damage(Box::new(found_sender));
        database.on_quarantined(Box::new(move |_| {
            marked_sender.send_replace(true);
        }));
        Self {
            found,
            marked,
            ended: watch::Sender::new(false),
        }
    }

    pub(crate) fn damage(&self) -> Option<Arc<Damage>> {
        self.found.borrow().clone()
    }

    /// Waits for corruption, then stops Raft. Leadership is not transferred, because that would use
    /// the untrusted log; the other members hold an election.
    pub(crate) async fn run(&self, parts: FenceParts) {
        wait_for_event(&self.found, Option::is_some).await;
        let Some(damage) = self.damage() else {
            return;
        };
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
                wait_for_event(&self.marked, |is| *is)
            )
        };
        if timeout(END_TIME_MAX, end).await.is_err() {
            tracing::warn!("timed out reporting or recording the quarantine");
        }
        self.ended.send_replace(true);
    }

    /// Resolves with the exit reason when the quarantine steps have finished.
    pub(crate) async fn ended(&self) -> String {
        wait_for_event(&self.ended.subscribe(), |is| *is).await;
        let damage = self.damage().map(|damage| damage.to_string());
        format!("its data cannot be trusted: {}", damage.unwrap_or_default())
    }
}

/// Waits for a condition; forever if the sender was dropped with a closed database.
async fn wait_for_event<T>(event: &watch::Receiver<T>, is: impl FnMut(&T) -> bool) {
    let mut event = event.clone();
    if event.wait_for(is).await.is_err() {
        std::future::pending::<()>().await;
    }
}

async fn notify_all(parts: &FenceParts, damage: &Damage, members: &BTreeMap<NodeId, Member>) {
    let notice = Notice {
        node: parts.node,
        boot: parts.boot,
        quarantine: Quarantine::new(damage, parts.clock.wall()),
    };
    let request = notice::encode_request(parts.group, &notice);
    let others = members.keys().filter(|member| **member != parts.node);
    let notified = others.map(|member| {
        let call = || {
            let bus = &parts.bus;
            bus.call(*member, PeerClass::Control, request.clone(), NOTIFY_TIMEOUT)
        };
        notify(*member, call)
    });
    join_all(notified).await;
}

/// Retries until the member replies or the timeout expires.
async fn notify<Answer>(member: NodeId, call: impl Fn() -> Answer)
where
    Answer: Future<Output = Result<bytes::Bytes, BusError>>,
{
    let until = Instant::now() + NOTIFY_TIMEOUT;
    loop {
        match call().await {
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
