//! This node's sessions in other shards. A lane borrows one to give its writes numbers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_state::{
    Command, CommandHead, CommandIdentity, GroupId, Operation, ReplyStatus, SessionId,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::Outbound;
use super::log::{COMMAND_COUNT_MAX, RemoteLog};
use crate::ports::connections::PortContext;

/// A session keeps the replies of its last pipeline. It is closed after this time, or up to twice that.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// The sessions that are not in use, by shard, with the last used one at the back. They are at most
/// twice as many as the connections that have written at once.
#[derive(Default)]
pub(super) struct Sessions(Mutex<BTreeMap<GroupId, VecDeque<Idle>>>);

struct Idle {
    session: SessionId,
    next: u64,
    since: Instant,
}

/// A borrowed session. The next borrower raises its floor, so keep it until each needed reply is known.
pub(crate) struct Lease {
    relay: Arc<Outbound>,
    shard: GroupId,
    session: SessionId,
    next: u64,
    has_expired: bool,
}

impl Lease {
    /// Takes an idle session of `shard`, or opens one and a spare one by `end`. The error is the cause.
    pub(crate) async fn of(
        port: &PortContext,
        relay: &Arc<Outbound>,
        shard: GroupId,
        end: Instant,
    ) -> Result<Self, String> {
        let lease = |session, next| Self {
            relay: Arc::clone(relay),
            shard,
            session,
            next,
            has_expired: false,
        };
        if let Some(idle) = relay.sessions.of_shard(shard, VecDeque::pop_back) {
            return Ok(lease(idle.session, idle.next));
        }
        let failed = || format!("shard {shard} takes no write now");
        let opening = async {
            let open = for_nodes(&Operation::OpenSession);
            let mut log = RemoteLog::send(port, relay, shard, &[open.clone(), open]).await?;
            let opened = [log.reply().await, log.reply().await].map(|reply| {
                let reply = reply.filter(|reply| reply.status == ReplyStatus::Ok)?;
                Some(lease(SessionId::new(reply.revision.get()), 1))
            });
            opened.into_iter().flatten().next().ok_or_else(failed)
        };
        timeout_at(end, Box::pin(opening))
            .await
            .map_err(|_| failed())?
    }

    /// The first of `count` new numbers. It is their floor, so the shard forgets all earlier replies.
    pub(crate) fn take(&mut self, count: usize) -> CommandIdentity {
        assert!(count <= COMMAND_COUNT_MAX, "apply refuses so many numbers");
        let first = self.next;
        self.next += count as u64;
        CommandIdentity {
            session: self.session,
            sequence: first,
            floor: first,
        }
    }

    /// The shard has forgotten this session, and so probably the idle ones too.
    pub(crate) fn note_expired(&mut self) {
        self.has_expired = true;
        self.relay.sessions.of_shard(self.shard, VecDeque::clear);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if !self.has_expired {
            let idle = Idle {
                session: self.session,
                next: self.next,
                since: Instant::now(),
            };
            self.relay
                .sessions
                .of_shard(self.shard, |all| all.push_back(idle));
        }
    }
}

impl Sessions {
    fn of_shard<T>(&self, shard: GroupId, change: impl FnOnce(&mut VecDeque<Idle>) -> T) -> T {
        change(lock(&self.0).entry(shard).or_default())
    }
}

/// Closes the sessions that stay unused. It never ends.
pub(crate) async fn close_unused(port: Arc<PortContext>, relay: Arc<Outbound>) {
    loop {
        sleep(IDLE_TIME_MAX).await;
        close_idle(&port, &relay, IDLE_TIME_MAX).await;
    }
}

/// Closes the sessions that were idle for `time`. If that fails, their shard evicts them in the end.
pub(crate) async fn close_idle(port: &PortContext, relay: &Arc<Outbound>, time: Duration) {
    let shards: Vec<_> = lock(&relay.sessions.0).keys().copied().collect();
    let close = |shard| async move {
        let commands: Vec<_> = relay.sessions.of_shard(shard, |all| {
            let count = all.partition_point(|idle| idle.since.elapsed() >= time);
            let idle = all.drain(..count).map(|idle| idle.session);
            idle.map(|session| for_nodes(&Operation::CloseSession { session }))
                .collect()
        });
        for commands in commands.chunks(COMMAND_COUNT_MAX) {
            if let Ok(mut log) = RemoteLog::send(port, relay, shard, commands).await {
                while log.reply().await.is_some() {}
            }
        }
    };
    join_all(shards.into_iter().map(close)).await;
}

fn for_nodes(operation: &Operation) -> Command {
    Command {
        flags: CommandHead::NUMBERED,
        ..operation.command(0)
    }
}
